/* redirect.c - a URL may be one of a list, or a part of a command line or of JSON. */
#include "insic/text/redirect.h"

#include <ctype.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"

#define REDIRECT_ENDS " \t\r\n\"" /* no URL has these */

/* Returns the length of the scheme at the beginning of a text, with "://"; 0: it is not INSI's. */
static size_t redirect_measure_scheme(const char *text)
{
    static const char *const schemes[] = {"insi://", "insis://", NULL};
    for (const char *const *scheme = schemes; *scheme; scheme++)
        if (strncasecmp(text, *scheme, strlen(*scheme)) == 0)
            return strlen(*scheme);
    return 0;
}

/* Returns the length of token, host and port. Only a token may have the separators of a list. */
static size_t redirect_measure_authority(const char *text)
{
    const char *sign = memrchr(text, '@', strcspn(text, "/?#" REDIRECT_ENDS));
    const char *end = sign ? sign + 1 : text;
    if (*end == '[')
        end += strcspn(end, "]" REDIRECT_ENDS);
    if (*end == ']' && end > text)
        end++;
    return (size_t)(end - text) + strcspn(end, "/?#,;')]}\\" REDIRECT_ENDS);
}

/* Copies a query without "ca", whose file may be missing here. Returns what follows the query. */
static const char *redirect_copy_query(struct buf *out, const char *at)
{
    char separator = '?';
    for (char expected = '?'; *at == expected; expected = '&') {
        const char *parameter = at + 1;
        const int len = (int)strcspn(parameter, "&#,;'\\" REDIRECT_ENDS);
        if (strncmp(parameter, "ca=", strlen("ca=")) != 0) {
            CHECK(buf_printf(out, "%c%.*s", separator, len, parameter) == 0);
            separator = '&';
        }
        at = parameter + len;
    }
    return at;
}

char *redirect_urls(const char *text, const char *address)
{
    struct buf out;
    buf_init(&out, SIZE_MAX / 2);
    for (const char *at = text; *at;) {
        const bool begins_word = at == text || !isalnum((unsigned char)at[-1]);
        const size_t scheme = begins_word ? redirect_measure_scheme(at) : 0;
        const size_t authority = scheme > 0 ? redirect_measure_authority(at + scheme) : 0;
        if (authority == 0) {
            CHECK(buf_append(&out, at++, 1) == 0);
            continue;
        }
        const char *path = at + scheme + authority;
        const int len = *path == '/' ? (int)strspn(path, "/0123456789") : 0;
        CHECK(buf_printf(&out, "insi://%s%.*s", address, len, path) == 0);
        at = redirect_copy_query(&out, path + len);
    }
    CHECK(buf_append_byte(&out, '\0') == 0);
    const char *result = (const char *)out.data;
    char *copy = strcmp(result, text) != 0 ? mem_copy_string(result) : NULL;
    buf_fini(&out);
    return copy;
}
