/* url.c - query strings of requests. */
#include "insic/net/url.h"

#include <curl/curl.h>

#include "base/check.h"

void url_encode(struct buf *out, const char *text)
{
    char *encoded = curl_easy_escape(nullptr, text, 0);
    CHECK(encoded && buf_append_text(out, encoded) == 0);
    curl_free(encoded);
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
