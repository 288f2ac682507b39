/* url.c - query strings of requests. */
#include "insic/net/url.h"

#include <string.h>

#include "base/check.h"

static bool url_is_unreserved(unsigned char byte)
{
    static const char plain[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~";
    return byte != '\0' && strchr(plain, byte) != NULL;
}

void url_encode(struct buf *out, const char *text)
{
    for (; *text; text++) {
        unsigned char byte = (unsigned char)*text;
        if (url_is_unreserved(byte))
            CHECK(buf_append_byte(out, byte) == 0);
        else
            CHECK(buf_printf(out, "%%%02X", byte) == 0);
    }
}

void url_add_text(struct buf *query, const char *name, const char *value)
{
    CHECK(buf_printf(query, "%c%s=", query->len ? '&' : '?', name) == 0);
    url_encode(query, value);
}

void url_add_number(struct buf *query, const char *name, unsigned long long value)
{
    CHECK(buf_printf(query, "%c%s=%llu", query->len ? '&' : '?', name, value) == 0);
}

char *url_query(const char *const *pairs)
{
    struct buf query;
    buf_init(&query, SIZE_MAX);
    for (; pairs[0]; pairs += 2)
        if (pairs[1])
            url_add_text(&query, pairs[0], pairs[1]);
    CHECK(buf_append_byte(&query, '\0') == 0);
    return (char *)query.data;
}
