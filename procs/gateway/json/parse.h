/* parse.h - parses the body of a request: one JSON object, in place and in pieces.
 *
 * Strictly RFC 8259: one object and nothing after it, valid UTF-8, no lone surrogate, at most
 * LIMIT_JSON_DEPTH deep. A byte order mark before it is skipped.
 *
 * Numbers are converted and strings unescaped within the text, so a value costs a struct and no
 * copy. A name that comes twice in an object, a NUL in a name, a number beyond 64 bits and more
 * than JSON_VALUES_MAX values are refused, except in data that is passed on unchanged
 * (json_keep_raw).
 *
 * The text is overwritten meanwhile, and must last as long as what was taken from it. Memory comes
 * from the request's pool and is freed with it.
 */
#ifndef INSI_GATEWAY_JSON_PARSE_H
#define INSI_GATEWAY_JSON_PARSE_H

#include <stdint.h>

#include "base/limits.h"
#include "base/slice.h"
#include "procs/gateway/loop/evloop.h"

#define JSON_VALUES_MAX 16384                /* brackets, commas and colons of one body */
#define JSON_VALUES_FIRST 16                 /* values that need no allocation */
#define JSON_DECODE_BYTES ((size_t)48 << 10) /* the result of one piece of base64 */
#define JSON_REASON_BYTES 160

enum json_verdict {
    JSON_UNFINISHED, /* call json_parse again */
    JSON_OK,
    JSON_MALFORMED,
    JSON_TOO_MANY_VALUES
};

enum json_kind {
    JSON_KIND_NULL,
    JSON_KIND_FALSE,
    JSON_KIND_TRUE,
    JSON_KIND_INTEGER,
    JSON_KIND_REAL,
    JSON_KIND_STRING,
    JSON_KIND_ARRAY,
    JSON_KIND_OBJECT,
    JSON_KIND_BYTES, /* a string of base64, after json_decode */
    JSON_KIND_RAW    /* any value, as text: json_keep_raw */
};

struct json_value {
    uint8_t kind;
    uint16_t pieces; /* pieces that json_decode has finished */
    uint32_t span;   /* the number of values in it, including itself */
    union {
        struct slice text;
        int64_t integer;
        double real;
    };
};

struct json_parser {
    pool_t *pool;
    char *start, *at, *end;
    char *to;          /* where the current string or member is written; never beyond `at` */
    const char *wrong; /* the first error; NULL: none */
    uint8_t expected;  /* the tokens that may come next (parse.c) */
    bool is_name;      /* the current string is a member name */
    unsigned depth;    /* brackets that are open */
    uint64_t objects;  /* one bit per open bracket, set for an object; innermost lowest */
    uint32_t open[LIMIT_JSON_DEPTH]; /* their values */
    unsigned marks;                  /* brackets, commas and colons so far */
    unsigned most_marks;             /* JSON_VALUES_MAX, unless the caller raises it */
    unsigned raw_depth;              /* values at this depth stay as written now; 0: none */
    unsigned kept_depth;             /* depth given to json_keep_raw; 0: none */
    const char *kept_name;
    bool is_verbatim;          /* json_keep_verbatim */
    bool is_bare;              /* json_check: no bracket follows the value */
    unsigned place;            /* index of the current item within the second bracket */
    struct json_value *values; /* in the order of the text: each name precedes its value */
    uint32_t count, capacity;
    struct json_value first[JSON_VALUES_FIRST];
};

void json_parse_begin(struct json_parser *parser, pool_t *pool, char *text, size_t len);

/* After json_parse_begin: members with this name, within `depth` brackets, stay as they were
 * written, without the blanks between their parts. Each is one value of the kind JSON_KIND_RAW. It
 * may have any number of values, and numbers of any size. */
void json_keep_raw(struct json_parser *parser, const char *name, unsigned depth);

/* Like json_keep_raw, for a body that is parsed again later: it keeps its blanks, and may have a
 * lone surrogate. */
void json_keep_verbatim(struct json_parser *parser, const char *name, unsigned depth);

/* Parses about `bytes` more of the text. */
enum json_verdict json_parse(struct json_parser *parser, size_t bytes);

/* Whether a text is one JSON value of any kind, as json_keep_verbatim would accept it as a member
 * of a body. *bare is the value without the blanks around it. The text must be writable, but stays
 * as it is. */
bool json_check(struct slice text, struct slice *bare);

/* Describes why a body was refused, without quoting the client's text. */
void json_reason(const struct json_parser *parser, char out[JSON_REASON_BYTES]);

/* Whether a body is wrong within the array `name` of the outermost object.
 * Then *place is that of the item, from 0. */
bool json_is_wrong_in(const struct json_parser *parser, const char *name, unsigned *place);

/* ---- reading the parsed values; a NULL value is of no kind ---- */

const struct json_value *json_root(const struct json_parser *parser);
const struct json_value *json_find(const struct json_value *object, const char *name);
/* Like json_find, but a member that is null counts as missing. */
const struct json_value *json_find_nonnull(const struct json_value *object, const char *name);
unsigned json_count(const struct json_value *array); /* items */
static inline const struct json_value *json_first(const struct json_value *array)
{
    return array + 1;
}
static inline const struct json_value *json_next(const struct json_value *value)
{
    return value + value->span;
}

static inline bool json_is(const struct json_value *value, enum json_kind kind)
{
    return value != NULL && value->kind == kind;
}

/* False when it is not a string. */
bool json_text(const struct json_value *value, struct slice *out);

/* -?(0|[1-9][0-9]*) and within 64 bits. */
bool json_parse_integer(struct slice text, int64_t *out);

/* "-3" or -3: an integer of 64 bits in decimal, without sign '+', blanks or leading zeros. */
bool json_integer_text(const struct json_value *value, int64_t *out);

bool json_number(const struct json_value *value, double *out);

/* If the raw value of a member is a string, unescapes it in place. Otherwise false. */
bool json_raw_text(struct slice raw, struct slice *out);

/* ---- these two change a value, and its text in place ---- */

/* If the value is JSON_KIND_RAW and holds a string, it becomes a JSON_KIND_STRING. */
void json_unquote(const struct json_value *value);

/* Decodes the next piece of a JSON_KIND_STRING of base64. After the last piece the value is
 * JSON_KIND_BYTES. False: it is not base64. */
bool json_decode(const struct json_value *value);

#endif
