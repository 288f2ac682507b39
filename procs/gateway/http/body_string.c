/* body_string.c - see body_string.h. */
#include "procs/gateway/http/body_string.h"

#include <string.h>

#include "procs/gateway/http/json.h"

#define BODY_HEX_DIGITS 4
#define BODY_UTF8_BYTES 4 /* of one character at most */

bool body_fail(struct body *body, const char *what)
{
    if (body->wrong == NULL)
        body->wrong = body->at >= body->end ? "ends too early" : what;
    return false;
}

/* ---- escapes --------------------------------------------------------------------------------- */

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

/* ---- all the rest ---------------------------------------------------------------------------- */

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

bool body_read_string(struct body *body, const char *limit, bool is_raw)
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
