/* parse.c - the JSON parser. What comes next depends on body->expected and the brackets that are
 * open, so parsing can stop after any byte between two tokens, or within a string. */
#include "procs/gateway/json/parse.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/base64.h"
#include "base/slice_set.h"
#include "base/utf8.h"
#include "procs/gateway/json/scan.h"

#define BODY_HEX_DIGITS 4
#define BODY_UTF8_BYTES 4 /* of one character at most */

#define BODY_FEW_NAMES 8

#define BODY_GROWTH 4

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

/* Returns false. The first failure counts. */
static bool body_fail(struct body *body, const char *what)
{
    if (body->wrong == NULL)
        body->wrong = body->at >= body->end ? "ends too early" : what;
    return false;
}

/* Moves the next bytes of the text to body->to. */
static inline void body_move(struct body *body, size_t len)
{
    if (body->to != body->at)
        memmove(body->to, body->at, len);
    body->to += len;
    body->at += len;
}

/* ---- strings: escapes ---- */

static int body_hex_digit(char digit)
{
    if (digit >= '0' && digit <= '9')
        return digit - '0';
    if (digit >= 'a' && digit <= 'f')
        return digit - 'a' + 10;
    return digit >= 'A' && digit <= 'F' ? digit - 'A' + 10 : -1;
}

/* The number of a \uXXXX, and the place after it; NULL after a failure. */
static const char *body_scan_hex(struct body *body, const char *at, unsigned *out)
{
    *out = 0;
    if (body->end - at < 2 + BODY_HEX_DIGITS) {
        body->at = body->end;
        body_fail(body, "");
        return NULL;
    }
    for (unsigned i = 0; i < BODY_HEX_DIGITS; i++) {
        int digit = body_hex_digit(at[2 + i]);
        if (digit < 0) {
            body_fail(body, "invalid escape");
            return NULL;
        }
        *out = *out * 16 + (unsigned)digit;
    }
    return at + 2 + BODY_HEX_DIGITS;
}

static bool body_is_high(unsigned unit)
{
    return unit >= 0xd800 && unit < 0xdc00;
}

static bool body_is_low(unsigned unit)
{
    return unit >= 0xdc00 && unit < 0xe000;
}

/* The code point of a \uXXXX, or of two that belong together, and the place after it. */
static const char *body_scan_unicode(struct body *body, unsigned *out)
{
    unsigned low = 0;
    const char *at = body_scan_hex(body, body->at, out);
    if (at == NULL || !(body_is_high(*out) || body_is_low(*out)))
        return at;
    if (body_is_high(*out) && body->end - at >= 2 && at[0] == '\\' && at[1] == 'u') {
        at = body_scan_hex(body, at, &low);
        if (at == NULL)
            return NULL;
    }
    if (!body_is_low(low)) {
        body_fail(body, "lone surrogate");
        return NULL;
    }
    *out = 0x10000 + ((*out - 0xd800) << 10) + (low - 0xdc00);
    return at;
}

static unsigned body_put_utf8(char *to, unsigned point)
{
    if (point < 0x80) {
        to[0] = (char)point;
        return 1;
    }
    unsigned len = point < 0x800 ? 2 : point < 0x10000 ? 3 : 4;
    for (unsigned i = len - 1; i > 0; i--) {
        to[i] = (char)(0x80 | (point & 0x3f));
        point >>= 6;
    }
    static const uint8_t leads[] = {0, 0, 0xc0, 0xe0, 0xf0};
    to[0] = (char)(leads[len] | point);
    return len;
}

static bool body_read_unicode(struct body *body, bool is_raw)
{
    unsigned point;
    const char *after = body_scan_unicode(body, &point);
    if (after == NULL)
        return false;
    if (is_raw) {
        body_move(body, (size_t)(after - body->at));
        return true;
    }
    if (point == 0 && body->is_name)
        return body_fail(body, "NUL in a name");
    body->to += body_put_utf8(body->to, point);
    body->at += after - body->at;
    return true;
}

/* From the backslash. */
static bool body_read_escape(struct body *body, bool is_raw)
{
    static const char says[256] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                   ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};
    if (body->end - body->at < 2) {
        body->at = body->end;
        return body_fail(body, "");
    }
    if (body->at[1] == 'u')
        return body_read_unicode(body, is_raw);
    char byte = says[(uint8_t)body->at[1]];
    if (byte == '\0')
        return body_fail(body, "invalid escape");
    if (is_raw) {
        body_move(body, 2);
        return true;
    }
    *body->to++ = byte;
    body->at += 2;
    return true;
}

/* ---- strings: characters ---- */

/* Characters beyond ASCII come in rows. */
static bool body_read_foreign(struct body *body, const char *limit)
{
    const uint8_t *end = (const uint8_t *)body->end, *at = (const uint8_t *)body->at;
    while (at < (const uint8_t *)limit && *at >= 0x80) {
        size_t len = utf8_sequence(at, (size_t)(end - at));
        if (len == 0)
            return body_fail(body, "invalid UTF-8");
        at += len;
    }
    body_move(body, (size_t)((const char *)at - body->at));
    return true;
}

/* Reads from body->at, within a string, to its closing quote or to some place after `limit`. Writes
 * the text to body->to: unescaped, or with is_raw as it stands there, the quote included. True: the
 * quote was read. Otherwise there is more, or body->wrong says what is wrong. */
static bool body_read_string(struct body *body, const char *limit, bool is_raw)
{
    while (body->at < limit) {
        uint8_t byte = (uint8_t)*body->at;
        if (byte == '"') {
            if (is_raw)
                *body->to++ = '"';
            body->at++;
            return true;
        }
        if (byte < 0x20)
            return body_fail(body, "control character in a string");
        if (byte == '\\' ? !body_read_escape(body, is_raw)
                         : byte >= 0x80 && !body_read_foreign(body, limit))
            return false;
        if (byte < 0x80 && byte != '\\')
            body_move(body, json_ascii_run(body->at, (size_t)(limit - body->at)));
    }
    return false;
}

/* ---- duplicate names ---- */

/* The value is after its name, the next name after that. */
static const struct body_value *body_next_name(const struct body_value *name)
{
    return body_next(body_next(name));
}

static bool body_few_differ(const struct body_value *first, const struct body_value *end)
{
    for (const struct body_value *name = first; name < end; name = body_next_name(name)) {
        for (const struct body_value *other = first; other < name; other = body_next_name(other)) {
            if (slice_equal(name->text, other->text))
                return false;
        }
    }
    return true;
}

static bool body_many_differ(const struct body_value *first, const struct body_value *end,
                             unsigned count)
{
    struct slice_set names;
    bool differ = true;
    slice_set_init(&names, count);
    for (const struct body_value *name = first; name < end && differ; name = body_next_name(name))
        differ = slice_set_add(&names, name->text);
    slice_set_fini(&names);
    return differ;
}

/* Takes constant time for each name, however many there are and whoever chose them. */
static bool body_names_differ(const struct body_value *object)
{
    const struct body_value *first = body_first(object), *end = object + object->span;
    unsigned count = 0;
    for (const struct body_value *name = first; name < end; name = body_next_name(name))
        count++;
    return count <= BODY_FEW_NAMES ? body_few_differ(first, end)
                                   : body_many_differ(first, end, count);
}

/* ---- the beginning ---- */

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
    body->capacity = BODY_VALUES_FIRST;
    body->most_marks = BODY_VALUES_MAX;
}

void body_keep_raw(struct body *body, const char *name, unsigned depth)
{
    body->kept_name = name;
    body->kept_depth = depth;
}

/* ---- values ---- */

/* Whether what is read now stays as it was written: a value at raw_depth, and all that is in it. */
static bool body_is_raw(const struct body *body)
{
    return body->raw_depth != 0 &&
           (body->depth > body->raw_depth || (body->depth == body->raw_depth && !body->is_name));
}

static struct body_value *body_add(struct body *body, enum body_kind kind)
{
    if (body->count == body->capacity) {
        struct body_value *old = body->values;
        body->capacity *= BODY_GROWTH;
        body->values = h2o_mem_alloc_pool(body->pool, body->capacity * sizeof(*old));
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

/* ---- brackets, commas and colons ---- */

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

/* ---- strings, numbers and words ---- */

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

/* ---- the grammar ---- */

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

/* ---- what a body says ---- */

const struct body_value *body_root(const struct body *body)
{
    return body->values;
}

const struct body_value *body_find(const struct body_value *object, const char *name)
{
    if (!body_is(object, BODY_OBJECT))
        return NULL;
    struct slice wanted = slice_text(name);
    const struct body_value *end = object + object->span;
    for (const struct body_value *at = body_first(object); at < end;
         at = body_next(body_next(at))) {
        if (slice_equal(at->text, wanted))
            return body_next(at);
    }
    return NULL;
}

unsigned body_count(const struct body_value *array)
{
    unsigned count = 0;
    const struct body_value *end = array + array->span;
    for (const struct body_value *item = body_first(array); item < end; item = body_next(item))
        count++;
    return count;
}

bool body_text(const struct body_value *value, struct slice *out)
{
    if (!body_is(value, BODY_STRING))
        return false;
    *out = value->text;
    return true;
}

bool body_parse_integer(struct slice text, int64_t *out)
{
    const char *at = text.data;
    size_t len = text.len;
    bool is_negative = len > 0 && at[0] == '-';
    uint64_t limit = is_negative ? (uint64_t)INT64_MAX + 1 : (uint64_t)INT64_MAX;
    uint64_t number = 0;
    at += is_negative;
    len -= is_negative;
    if (len == 0 || (len > 1 && at[0] == '0'))
        return false;
    for (size_t i = 0; i < len; i++) {
        if (at[i] < '0' || at[i] > '9')
            return false;
        uint64_t digit = (uint64_t)(at[i] - '0');
        if (number > (limit - digit) / 10)
            return false;
        number = number * 10 + digit;
    }
    *out = is_negative ? (int64_t)(0 - number) : (int64_t)number;
    return true;
}

bool body_integer_text(const struct body_value *value, int64_t *out)
{
    struct slice text;
    if (body_is(value, BODY_INTEGER)) {
        *out = value->integer;
        return true;
    }
    return body_text(value, &text) && body_parse_integer(text, out);
}

bool body_number(const struct body_value *value, double *out)
{
    if (body_is(value, BODY_INTEGER))
        *out = (double)value->integer;
    else if (body_is(value, BODY_REAL))
        *out = value->real;
    else
        return false;
    return true;
}

bool body_raw_text(struct slice raw, struct slice *out)
{
    char *start = (char *)raw.data;
    if (raw.len == 0 || *start != '"')
        return false;
    struct body body = {.start = start, .at = start + 1, .to = start + 1, .end = start + raw.len};
    body_read_string(&body, body.end, false);
    *out = slice_of(start + 1, (size_t)(body.to - start - 1));
    return true;
}

void body_unquote(const struct body_value *value)
{
    struct body_value *own = (struct body_value *)value;
    if (body_is(own, BODY_RAW) && body_raw_text(own->text, &own->text))
        own->kind = BODY_STRING;
}

_Static_assert(LIMIT_COMMAND_BYTES / BODY_DECODE_BYTES < UINT16_MAX, "a value counts its pieces");

bool body_decode(const struct body_value *value)
{
    const size_t piece_len = BASE64_LEN(BODY_DECODE_BYTES);
    struct body_value *own = (struct body_value *)value;
    uint8_t *start = (uint8_t *)own->text.data;
    size_t from = own->pieces * piece_len, to = own->pieces * BODY_DECODE_BYTES, len;
    size_t left = own->text.len - from;
    if (!base64_decode(slice_of(start + from, left < piece_len ? left : piece_len), start + to,
                       &len))
        return false;
    own->pieces++;
    if (left > piece_len)
        return len == BODY_DECODE_BYTES; /* only the last piece may have padding */
    own->kind = BODY_BYTES;
    own->text.len = to + len;
    return true;
}
