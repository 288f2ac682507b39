/* parse.h - parses the body of a request: one JSON object, in place and in pieces.
 *
 * Strictly RFC 8259: one object and nothing after it, valid UTF-8, no lone surrogate, at most
 * LIMIT_JSON_DEPTH deep. A byte order mark before it is skipped.
 *
 * Numbers are converted and strings unescaped within the text, so a value costs a struct and no
 * copy. A name that comes twice in an object, a NUL in a name, a number beyond 64 bits and more
 * than BODY_VALUES_MAX values are refused, except in data that travels through (body_keep_raw).
 *
 * The text is overwritten meanwhile, and must last as long as what was taken from it. Memory comes
 * from the request's pool and goes with it: nothing has to be freed.
 */
#ifndef INSI_GATEWAY_JSON_PARSE_H
#define INSI_GATEWAY_JSON_PARSE_H

#include <stdbool.h>
#include <stdint.h>

#include <h2o.h>

#include "base/limits.h"
#include "base/slice.h"

#define BODY_VALUES_MAX 16384                /* brackets, commas and colons of one body */
#define BODY_VALUES_FIRST 16                 /* that need no allocation */
#define BODY_DECODE_BYTES ((size_t)48 << 10) /* the result of one piece of base64 */
#define BODY_REASON_BYTES 160

enum body_verdict {
    BODY_UNFINISHED, /* parse on */
    BODY_OK,
    BODY_MALFORMED,
    BODY_TOO_MANY_VALUES
};

enum body_kind {
    BODY_NULL,
    BODY_FALSE,
    BODY_TRUE,
    BODY_INTEGER,
    BODY_REAL,
    BODY_STRING,
    BODY_ARRAY,
    BODY_OBJECT,
    BODY_BYTES, /* a string of base64, after body_decode */
    BODY_RAW    /* any value, as text: body_keep_raw */
};

struct body_value {
    uint8_t kind;
    uint16_t pieces; /* that body_decode has done */
    uint32_t span;   /* itself and all that is in it: the next value is that far on */
    union {
        struct slice text;
        int64_t integer;
        double real;
    };
};

struct body {
    h2o_mem_pool_t *pool;
    char *start, *at, *end;
    char *to;          /* where the string or member that is being read goes: never beyond `at` */
    const char *wrong; /* NULL: nothing so far */
    uint8_t expected;  /* of parse.c: what comes next */
    bool is_name;      /* of the string that is being read */
    bool is_too_much;
    unsigned depth;   /* brackets that are open */
    uint64_t objects; /* which of them are objects: a bit each, the innermost lowest */
    uint32_t open[LIMIT_JSON_DEPTH]; /* their values */
    unsigned marks;                  /* so far */
    unsigned most_marks;             /* BODY_VALUES_MAX, unless the caller raises it */
    unsigned raw_depth;              /* values at this depth stay as written now; 0: none */
    unsigned kept_depth;             /* of body_keep_raw; 0: none */
    const char *kept_name;
    unsigned place;            /* of the item that is being read, within the second bracket */
    struct body_value *values; /* in the order of the text: names stand before what they name */
    uint32_t count, capacity;
    struct body_value first[BODY_VALUES_FIRST];
};

void body_begin(struct body *body, h2o_mem_pool_t *pool, char *text, size_t len);

/* After body_begin: members with this name, within `depth` brackets, stay as they were written,
 * without the blanks between their parts. Each is one value of the kind BODY_RAW. It may have any
 * number of values, and numbers of any size. */
void body_keep_raw(struct body *body, const char *name, unsigned depth);

/* Parses some `bytes` more of the text. */
enum body_verdict body_parse(struct body *body, size_t bytes);

/* What is wrong with a body that was refused, without repeating what the client sent. */
void body_reason(const struct body *body, char out[BODY_REASON_BYTES]);

/* Whether a body is wrong within the array `name` of the outermost object.
 * Then *place is that of the item, from 0. */
bool body_is_wrong_in(const struct body *body, const char *name, unsigned *place);

/* ---- what a body says; value may be NULL, which is nothing of anything ---- */

const struct body_value *body_root(const struct body *body);
const struct body_value *body_find(const struct body_value *object, const char *name);
unsigned body_count(const struct body_value *array); /* items */
static inline const struct body_value *body_first(const struct body_value *array)
{
    return array + 1;
}
static inline const struct body_value *body_next(const struct body_value *value)
{
    return value + value->span;
}

static inline bool body_is(const struct body_value *value, enum body_kind kind)
{
    return value != NULL && value->kind == kind;
}

/* False when it is not a string. */
bool body_text(const struct body_value *value, struct slice *out);

/* -?(0|[1-9][0-9]*) and within 64 bits. */
bool body_parse_integer(struct slice text, int64_t *out);

/* "-3" or -3: an integer of 64 bits in decimal, without sign '+', blanks or leading zeros. */
bool body_integer_text(const struct body_value *value, int64_t *out);

bool body_number(const struct body_value *value, double *out);

/* What the raw value of a member says, if it is a string, unescaped where it lies. */
bool body_raw_text(struct slice raw, struct slice *out);

/* ---- these two change a value, and its text where it lies ---- */

/* If the value is BODY_RAW and holds a string, it becomes a BODY_STRING. */
void body_unquote(const struct body_value *value);

/* Decodes the next piece of a BODY_STRING of base64. After the last piece the value is BODY_BYTES.
 * False: it is not base64. */
bool body_decode(const struct body_value *value);

#endif
