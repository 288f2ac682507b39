/* body_value.c - see body.h: what a body says. */
#include "base/base64.h"
#include "procs/gateway/http/body.h"
#include "procs/gateway/http/body_string.h"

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
