/* body.c - see body.h: the grammar. What comes next depends on body->expected and the brackets that
 * are open, so parsing can stop after any byte between two tokens, or within a string. */
#include "procs/gateway/http/body.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "procs/gateway/http/body_names.h"
#include "procs/gateway/http/body_string.h"

enum body_expected {
    EXPECT_BODY, /* all of it */
    EXPECT_VALUE,
    EXPECT_VALUE_OR_END, /* after '[' */
    EXPECT_NAME,
    EXPECT_NAME_OR_END, /* after '{' */
    EXPECT_COLON,
    EXPECT_COMMA_OR_END, /* after a value */
    EXPECT_REST_OF_STRING,
    EXPECT_NOTHING
};

#define BODY_GROWTH 4

/* Some editors and clients of Windows put one before the text; it means nothing in UTF-8. */
static const char body_mark[] = {'\xef', '\xbb', '\xbf'};

/* A byte order mark, or a bracket with the other half of its character. */
static bool body_is_utf16(const char *text, size_t len)
{
    static const char starts[][2] = {{'\xff', '\xfe'}, {'\xfe', '\xff'}, {'{', '\0'}, {'\0', '{'}};
    for (size_t i = 0; len >= 2 && i < sizeof(starts) / sizeof(starts[0]); i++) {
        if (memcmp(text, starts[i], 2) == 0)
            return true;
    }
    return false;
}

void body_begin(struct body *body, h2o_mem_pool_t *pool, char *text, size_t len)
{
    memset(body, 0, offsetof(struct body, first));
    body->pool = pool;
    body->start = body->at = body->to = text;
    body->end = text + len;
    if (len >= sizeof(body_mark) && memcmp(text, body_mark, sizeof(body_mark)) == 0)
        body->at = body->to = text + sizeof(body_mark);
    if (body_is_utf16(text, len))
        body_fail(body, "UTF-16 instead of UTF-8");
    body->expected = EXPECT_BODY;
    body->values = body->first;
    body->room = BODY_VALUES_FIRST;
    body->most_marks = BODY_VALUES_MAX;
}

void body_keep_raw(struct body *body, const char *name, unsigned depth)
{
    body->kept_name = name;
    body->kept_depth = depth;
}

/* ---- values ---------------------------------------------------------------------------------- */

/* Whether what is read now stays as it was written: a value at raw_depth, and all that is in it. */
static bool body_is_raw(const struct body *body)
{
    return body->raw_depth != 0 &&
           (body->depth > body->raw_depth || (body->depth == body->raw_depth && !body->is_name));
}

static struct body_value *body_add(struct body *body, enum body_kind kind)
{
    if (body->count == body->room) {
        struct body_value *old = body->values;
        body->room *= BODY_GROWTH;
        body->values = h2o_mem_alloc_pool(body->pool, body->room * sizeof(*old));
        memcpy(body->values, old, body->count * sizeof(*old));
    }
    struct body_value *value = &body->values[body->count++];
    *value = (struct body_value){.kind = (uint8_t)kind, .span = 1};
    return value;
}

static void body_begin_value(struct body *body)
{
    if (body->depth != body->raw_depth)
        return;
    body->to = body->at;
    body_add(body, BODY_RAW)->text.data = body->to;
}

/* The text of the last value ends here. */
static void body_end_text(struct body *body)
{
    struct slice *text = &body->values[body->count - 1].text;
    text->len = (size_t)(body->to - (const char *)text->data);
}

static bool body_end_value(struct body *body)
{
    body->expected = body->depth > 0 ? EXPECT_COMMA_OR_END : EXPECT_NOTHING;
    if (body->raw_depth != 0 && body->depth == body->kept_depth) {
        body_end_text(body);
        body->raw_depth = 0;
    }
    return true;
}

/* ---- brackets, commas and colons ------------------------------------------------------------- */

static bool body_take_mark(struct body *body, enum body_expected next)
{
    body->expected = (uint8_t)next;
    if (body_is_raw(body)) {
        body_move(body, 1);
        return true;
    }
    body->at++;
    if (++body->marks <= body->most_marks)
        return true;
    body->is_too_much = true;
    return body_fail(body, "too many values");
}

static bool body_open(struct body *body, bool is_object)
{
    if (body->depth == LIMIT_JSON_DEPTH)
        return body_fail(body, "nested too deeply");
    if (!body_is_raw(body)) {
        body->open[body->depth] = body->count;
        body_add(body, is_object ? BODY_OBJECT : BODY_ARRAY);
    }
    if (!body_take_mark(body, is_object ? EXPECT_NAME_OR_END : EXPECT_VALUE_OR_END))
        return false;
    if (++body->depth == 2)
        body->place = 0;
    body->objects = body->objects << 1 | is_object;
    return true;
}

static bool body_is_in_object(const struct body *body)
{
    return (body->objects & 1) != 0;
}

static bool body_close(struct body *body)
{
    bool is_object = body_is_in_object(body);
    if (*body->at != (is_object ? '}' : ']'))
        return body_fail(body, "invalid syntax");
    body->depth--;
    body->objects >>= 1;
    if (body_is_raw(body)) {
        body_move(body, 1);
        return body_end_value(body);
    }
    struct body_value *value = &body->values[body->open[body->depth]];
    body->at++;
    value->span = body->count - body->open[body->depth];
    if (is_object && !body_names_differ(value))
        return body_fail(body, "duplicate name");
    return body_end_value(body);
}

/* ---- strings, numbers and words -------------------------------------------------------------- */

static bool body_begin_string(struct body *body)
{
    body->expected = EXPECT_REST_OF_STRING;
    if (body_is_raw(body)) {
        body_move(body, 1);
        return true;
    }
    body->to = ++body->at;
    body_add(body, BODY_STRING)->text.data = body->to;
    return true;
}

static bool body_go_on_in_string(struct body *body, const char *limit)
{
    bool is_raw = body_is_raw(body);
    if (!body_read_string(body, limit, is_raw))
        return body->wrong == NULL;
    if (!is_raw)
        body_end_text(body);
    if (!body->is_name)
        return body_end_value(body);
    body->expected = EXPECT_COLON;
    body->is_name = false;
    if (body->depth == body->kept_depth &&
        slice_equal(body->values[body->count - 1].text, slice_text(body->kept_name)))
        body->raw_depth = body->depth;
    return true;
}

static const char *body_skip_digits(const char *at, const char *end)
{
    while (at < end && *at >= '0' && *at <= '9')
        at++;
    return at;
}

/* The end of the number at body->at; NULL when it is not one. */
static const char *body_scan_number(const struct body *body, bool *is_integer)
{
    const char *end = body->end, *at = body->at + (*body->at == '-');
    const char *digits = at;
    at = at < end && *at == '0' ? at + 1 : body_skip_digits(at, end);
    if (at == digits)
        return NULL;
    *is_integer = true;
    if (at < end && *at == '.') {
        *is_integer = false;
        digits = ++at;
        at = body_skip_digits(at, end);
        if (at == digits)
            return NULL;
    }
    if (at < end && (*at == 'e' || *at == 'E')) {
        *is_integer = false;
        at++;
        at += at < end && (*at == '+' || *at == '-');
        digits = at;
        at = body_skip_digits(at, end);
        if (at == digits)
            return NULL;
    }
    return at;
}

/* Something stands after the number, so strtod ends there. */
static bool body_convert_number(struct body *body, struct slice text, bool is_integer)
{
    struct body_value *value = body_add(body, is_integer ? BODY_INTEGER : BODY_REAL);
    if (is_integer)
        return body_parse_integer(text, &value->integer);
    value->real = strtod(text.data, NULL);
    return isfinite(value->real);
}

static bool body_read_number(struct body *body)
{
    bool is_integer;
    const char *after = body_scan_number(body, &is_integer);
    if (after == NULL || after == body->end) {
        body->at = after == NULL ? body->at : body->end;
        return body_fail(body, "invalid syntax");
    }
    size_t len = (size_t)(after - body->at);
    if (body_is_raw(body)) {
        body_move(body, len);
        return body_end_value(body);
    }
    if (!body_convert_number(body, slice_of(body->at, len), is_integer))
        return body_fail(body, "number out of range");
    body->at += len;
    return body_end_value(body);
}

static bool body_read_word(struct body *body, const char *word, enum body_kind kind)
{
    size_t len = strlen(word);
    size_t left = (size_t)(body->end - body->at);
    if (memcmp(body->at, word, left < len ? left : len) != 0)
        return body_fail(body, "invalid syntax");
    if (left < len) {
        body->at = body->end;
        return body_fail(body, "");
    }
    if (body_is_raw(body)) {
        body_move(body, len);
        return body_end_value(body);
    }
    body_add(body, kind);
    body->at += len;
    return body_end_value(body);
}

/* ---- the grammar ----------------------------------------------------------------------------- */

static bool body_read_value(struct body *body)
{
    body_begin_value(body);
    switch (*body->at) {
    case '{':
        return body_open(body, true);
    case '[':
        return body_open(body, false);
    case '"':
        return body_begin_string(body);
    case 't':
        return body_read_word(body, "true", BODY_TRUE);
    case 'f':
        return body_read_word(body, "false", BODY_FALSE);
    case 'n':
        return body_read_word(body, "null", BODY_NULL);
    default:
        return body_read_number(body);
    }
}

static bool body_read_name(struct body *body)
{
    if (*body->at != '"')
        return body_fail(body, "invalid syntax");
    body->is_name = true;
    return body_begin_string(body);
}

static bool body_is_end(const struct body *body)
{
    return *body->at == '}' || *body->at == ']';
}

/* What stands at body->at, which is no blank. */
static bool body_read_token(struct body *body)
{
    switch ((enum body_expected)body->expected) {
    case EXPECT_BODY:
        return *body->at == '{' ? body_open(body, true)
                                : body_fail(body, "the body must be an object");
    case EXPECT_VALUE_OR_END:
        return body_is_end(body) ? body_close(body) : body_read_value(body);
    case EXPECT_VALUE:
        return body_read_value(body);
    case EXPECT_NAME_OR_END:
        return body_is_end(body) ? body_close(body) : body_read_name(body);
    case EXPECT_NAME:
        return body_read_name(body);
    case EXPECT_COLON:
        return *body->at == ':' ? body_take_mark(body, EXPECT_VALUE)
                                : body_fail(body, "invalid syntax");
    case EXPECT_COMMA_OR_END:
        if (*body->at != ',')
            return body_close(body);
        body->place += body->depth == 2;
        return body_take_mark(body, body_is_in_object(body) ? EXPECT_NAME : EXPECT_VALUE);
    default:
        return body_fail(body, "bytes after the end of the object");
    }
}

static void body_skip_blanks(struct body *body, const char *limit)
{
    while (body->at < limit &&
           (*body->at == ' ' || *body->at == '\n' || *body->at == '\r' || *body->at == '\t'))
        body->at++;
}

enum body_verdict body_parse(struct body *body, size_t bytes)
{
    const char *limit =
        bytes < (size_t)(body->end - body->at) ? body->at + bytes : (const char *)body->end;
    bool is_right = body->wrong == NULL;
    while (is_right && body->at < limit) {
        if (body->expected == EXPECT_REST_OF_STRING) {
            is_right = body_go_on_in_string(body, limit);
            continue;
        }
        body_skip_blanks(body, limit);
        is_right = body->at == limit || body_read_token(body);
    }
    if (is_right && body->at < body->end)
        return BODY_UNFINISHED;
    if (is_right && body->expected != EXPECT_NOTHING)
        is_right = body_fail(body, "");
    return is_right ? BODY_OK : body->is_too_much ? BODY_TOO_MANY_VALUES : BODY_MALFORMED;
}

void body_reason(const struct body *body, char out[BODY_REASON_BYTES])
{
    snprintf(out, BODY_REASON_BYTES, "the body is not a valid JSON object: %s at byte %zu",
             body->wrong, (size_t)(body->at - body->start));
}

bool body_is_wrong_in(const struct body *body, const char *name, unsigned *place)
{
    if (body->wrong == NULL || body->depth < 2)
        return false;
    const struct body_value *array = &body->values[body->open[1]];
    *place = body->place;
    return array->kind == BODY_ARRAY && slice_equal(array[-1].text, slice_text(name));
}
