/* config_origin.c - which entries of sessions.allowedOrigins can match what a browser sends. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/config/config_table.h"

#define ORIGIN_EXAMPLE "https://app.example.org"

static bool origin_begins_with(const char *text, const char *const *beginnings)
{
    for (; *beginnings; beginnings++)
        if (strncasecmp(text, *beginnings, strlen(*beginnings)) == 0)
            return true;
    return false;
}

/* "app.example.org:81", or with a first part that is any name: "*.example.org". */
static bool origin_host_is_good(const char *host)
{
    if (strncmp(host, "*.", 2) == 0)
        host += 2;
    return *host && *host != ':' && !strpbrk(host, "/?#@,;*\\ \t");
}

static bool origin_is_good(const char *text)
{
    static const char *const web[] = {"http://", "https://", NULL};
    static const char *const sockets[] = {"ws://", "wss://", NULL};
    const char *mark = strstr(text, "://");
    if (strcmp(text, "*") == 0 || strcasecmp(text, "null") == 0)
        return true;
    if (!mark || mark == text || origin_begins_with(text, sockets))
        return false;
    return origin_host_is_good(mark + 3) || (!mark[3] && !origin_begins_with(text, web));
}

/* The suggested origin consists of the scheme and the host alone. */
static void origin_correct(char *out, size_t size, const char *text)
{
    static const char *const plain[] = {"http://", "ws://", "localhost", "127.", "[::1]", NULL};
    const char *mark = strstr(text, "://"), *host = mark ? mark + 3 : text;
    int len = (int)strcspn(host, "/?#,; \t");
    snprintf(out, size, "%s://%.*s", origin_begins_with(text, plain) ? "http" : "https", len, host);
    if (!origin_is_good(out))
        snprintf(out, size, ORIGIN_EXAMPLE);
}

bool config_check_origin(struct config_reader *reader, unsigned line, const char *path,
                         const char *text)
{
    char correct[256];
    if (origin_is_good(text))
        return true;
    origin_correct(correct, sizeof(correct), text);
    return !config_object(reader, line, path,
                          "'%.200s' matches no page: write scheme and host, such as %s%s", text,
                          correct, strchr(text, ',') ? ", and one item for each origin" : "");
}
