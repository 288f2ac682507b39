/* base64.c - see base64.h. OpenSSL does not decode here: it accepts padding anywhere. */
#include "base/base64.h"

#include <limits.h>
#include <openssl/evp.h>

#include "base/error.h"

#define BASE64_DIGITS 64

static const char base64_alphabet[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

int base64_append(struct buf *out, struct slice bytes)
{
    size_t len = BASE64_LEN(bytes.len);
    uint8_t *to = len < INT_MAX ? buf_reserve(out, len + 1) : NULL; /* OpenSSL adds a NUL */
    if (to == NULL)
        return E_TOO_LARGE;
    out->len += (size_t)EVP_EncodeBlock(to, bytes.data, (int)bytes.len);
    return 0;
}

/* Turns 4 characters into 3 bytes. digits: the value of each character. */
static inline bool base64_decode_group(const uint8_t *digits, const uint8_t *at, uint8_t *to)
{
    unsigned a = digits[at[0]], b = digits[at[1]], c = digits[at[2]], d = digits[at[3]];
    to[0] = (uint8_t)(a << 2 | b >> 4);
    to[1] = (uint8_t)(b << 4 | c >> 2);
    to[2] = (uint8_t)(c << 6 | d);
    return (a | b | c | d) < BASE64_DIGITS;
}

bool base64_decode(struct slice text, uint8_t *to, size_t *len)
{
    uint8_t digits[UINT8_MAX + 1], last[4];
    *len = 0;
    if (text.len == 0 || text.len % 4 != 0)
        return text.len == 0;
    memset(digits, BASE64_DIGITS, sizeof(digits));
    for (uint8_t i = 0; i < BASE64_DIGITS; i++)
        digits[(uint8_t)base64_alphabet[i]] = i;

    const uint8_t *at = text.data, *end = at + text.len - sizeof(last);
    for (; at < end; at += 4, to += 3) {
        if (!base64_decode_group(digits, at, to))
            return false;
    }
    size_t padding = at[3] != '=' ? 0 : at[2] != '=' ? 1 : 2;
    memset(last, base64_alphabet[0], sizeof(last));
    memcpy(last, at, sizeof(last) - padding);
    *len = text.len / 4 * 3 - padding;
    return base64_decode_group(digits, last, to);
}

size_t base64_url_encode(struct slice bytes, char *to)
{
    const size_t len = BASE64_URL_LEN(bytes.len);
    EVP_EncodeBlock((unsigned char *)to, bytes.data, (int)bytes.len);
    for (size_t i = 0; i < len; i++) {
        if (to[i] == '+' || to[i] == '/')
            to[i] = to[i] == '+' ? '-' : '_';
    }
    to[len] = '\0';
    return len;
}

bool base64_url_decode(struct slice text, uint8_t *to, size_t *len)
{
    const uint8_t *from = text.data;
    size_t at = 0;
    for (; at < text.len; at++) {
        to[at] = from[at];
        if (from[at] == '-' || from[at] == '_')
            to[at] = from[at] == '-' ? '+' : '/';
    }
    while (at % 4 != 0)
        to[at++] = '=';
    return base64_decode(slice_of(to, at), to, len);
}
