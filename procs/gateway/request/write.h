/* write.h - a write call as its row in api/routes.c describes it: the command, the JSON fields
 * that fill it, and those of the answer. A call that needs more has a handler, which may use the
 * parts.
 */
#ifndef INSI_GATEWAY_WRITE_H
#define INSI_GATEWAY_WRITE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct buf;
struct command;
struct inflight_outcome;
struct request;
struct request_shared;
struct route;

/* What the JSON field holds, and the type of its place in struct command. */
enum write_kind {
    WRITE_KEY,     /* a string of 1 to LIMIT_KEY_BYTES bytes without NUL: a slice */
    WRITE_STRING,  /* any string of at most limits.maxValue bytes: a slice */
    WRITE_VALUE,   /* the same, or any bytes with "encoding": a slice */
    WRITE_INTEGER, /* a JSON integer of 64 bits, or a string of its digits: int64_t */
    WRITE_FLAG,    /* true or false: bool */
    WRITE_SECONDS, /* a number from `least` to `most` ms, fractions allowed: uint64_t, in ms */
    WRITE_COUNT,   /* a JSON integer from `least` to `most`: uint64_t */
    WRITE_TTL,     /* above 0, at most cache.maxTTL, else cache.defaultTTL: uint64_t, in ms */
};

struct write_field {
    const char *name; /* NULL: there are no more */
    enum write_kind kind;
    size_t place;     /* in struct command */
    bool is_optional; /* may be missing: `otherwise`, or an empty slice */
    int64_t otherwise;
    uint64_t most, least;
    bool is_added; /* after the call was released, so near misses stay ignored (unknown_fields.h) */
};

enum write_result {
    WRITE_SAYS_INDEX,  /* of the log */
    WRITE_SAYS_KEY,    /* of the command */
    WRITE_SAYS_NUMBER, /* the detail of the result, which is a number in decimal */
    WRITE_SAYS_TEXT    /* the detail as a value (json_put_value) */
};

struct write_answer_field {
    const char *name; /* NULL: there are no more */
    enum write_result says;
};

#define WRITE_FIELDS_MAX 8 /* with the NULL at the end */

/* Takes the command out of the body, with the token's scope. False: an answer was built, or the
 * handler is called again (params_body). */
bool write_take(struct request *request, struct command *command);

/* The same for the fields of this row, from a body that was parsed and checked. */
bool write_take_fields(struct request *request, const struct route *route, struct command *command);

/* Gives it to the log, for the worker of the row; or says that it is too large. */
void write_propose(struct request *request, const struct command *command);

void write_call(struct request *request); /* both */

/* What cache and queues may take: as much as this node's operator allows, or as there is room for
 * on the member that has least. */
uint64_t write_cache_limit(const struct request_shared *shared);

/* Adds "index" to an open object, except for a call: its transaction has one index for all. */
void write_say_index(const struct request *request, struct buf *out, uint64_t index);

/* Builds the answer to a write that was applied: {"index":N} if the row names no fields. */
void write_answer(struct request *request, const struct inflight_outcome *outcome);

#endif
