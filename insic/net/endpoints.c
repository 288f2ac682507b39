/* endpoints.c - turns each insi:// URL into one of HTTP, which libcurl then checks. */
#include "insic/net/endpoints.h"

#include <curl/curl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "insic/text/print.h"

#define ENDPOINTS_API "/db/api/v1"
#define ENDPOINTS_DEFAULT_PORT ":8443"
/* Ignoring them would reach the keys of another site. */
#define ENDPOINTS_FOR_ADAPTERS                                                                     \
    "has a prefix or a database, which only Python's adapters take; remove it"
#define ENDPOINTS_SEPARATORS ",; \t\r\n"

static bool endpoints_begins(const char *text, const char *scheme)
{
    return strncasecmp(text, scheme, strlen(scheme)) == 0;
}

static bool endpoints_is_own(const char *url)
{
    return endpoints_begins(url, "insi://") || endpoints_begins(url, "insis://");
}

static bool endpoints_is_web(const char *url)
{
    return endpoints_begins(url, "http://") || endpoints_begins(url, "https://");
}

static bool endpoints_has_part(CURLU *url, CURLUPart part)
{
    char *text = nullptr;
    bool found = curl_url_get(url, part, &text, 0) == CURLUE_OK;
    curl_free(text);
    return found;
}

/* libcurl would take "http:///jobs", which an empty variable leaves, for the host "jobs". */
bool endpoints_is_http(const char *url, bool may_have_query)
{
    CURLU *parsed = curl_url();
    CHECK(parsed);
    const bool is_http = endpoints_is_web(url) && strspn(strchr(url, '/'), "/") == 2 &&
                         curl_url_set(parsed, CURLUPART_URL, url, 0) == CURLUE_OK &&
                         !endpoints_has_part(parsed, CURLUPART_USER) &&
                         (may_have_query || !endpoints_has_part(parsed, CURLUPART_QUERY)) &&
                         !endpoints_has_part(parsed, CURLUPART_FRAGMENT);
    curl_url_cleanup(parsed);
    return is_http;
}

/* The functions below return what is wrong with a URL, or nullptr. They may change its text. */

static const char *endpoints_add_http(struct endpoints *endpoints, const char *url)
{
    if (strchr(url, '@') || !endpoints_is_http(url, false))
        return "must be the URL of a server, such as http://127.0.0.1:8443 or insi://db1";
    if (endpoints->count == LIMIT_NODES)
        return "has more URLs than a cluster can have nodes";
    size_t len = strlen(url), api = strlen(ENDPOINTS_API);
    while (url[len - 1] == '/')
        len--;
    if (len > api && memcmp(url + len - api, ENDPOINTS_API, api) == 0)
        len -= api;
    while (url[len - 1] == '/')
        len--;
    endpoints->urls[endpoints->count] = strndup(url, len);
    CHECK(endpoints->urls[endpoints->count++]);
    return nullptr;
}

static void endpoints_keep_first(char **setting, const char *encoded)
{
    if (*setting || !encoded[0])
        return;
    char *text = curl_easy_unescape(nullptr, encoded, 0, nullptr);
    CHECK(text);
    *setting = mem_copy_string(text);
    curl_free(text);
}

static const char *endpoints_take_query(struct endpoints *endpoints, char *query)
{
    for (const char *parameter; (parameter = strsep(&query, "&")) != nullptr;) {
        if (strncmp(parameter, "ca=", strlen("ca=")) == 0)
            endpoints_keep_first(&endpoints->ca, parameter + strlen("ca="));
        else if (strncmp(parameter, "prefix=", strlen("prefix=")) == 0)
            return ENDPOINTS_FOR_ADAPTERS;
        else if (parameter[0])
            return "has a parameter other than ca";
    }
    return nullptr;
}

/* Ignoring a misplaced token would use INSI_API_KEY, and so perhaps another tenant's data. */
static const char *endpoints_add_own(struct endpoints *endpoints, char *url)
{
    const bool has_tls = endpoints_begins(url, "insis://");
    char *query = strchr(url, ':') + strlen("://"), *path = strsep(&query, "?");
    char *authority = strsep(&path, "/"), *sign = strrchr(authority, '@');
    const char *host = sign ? sign + 1 : authority;
    if ((sign && authority[0] != ':') || (path && path[strspn(path, "0123456789/")]) ||
        strpbrk(host, ENDPOINTS_SEPARATORS) || (!host[0] && has_tls))
        return "must have the form insi[s]://[:token@][host[:port]][?ca=file], with a URL for each "
               "node";
    if (path && path[strspn(path, "0/")])
        return ENDPOINTS_FOR_ADAPTERS;
    if (sign) {
        *sign = '\0';
        endpoints_keep_first(&endpoints->token, authority + 1);
    }
    const char *wrong = endpoints_take_query(endpoints, query);
    if (wrong || !host[0])
        return wrong;
    const char *bracket = strchr(host, ']');
    char *http;
    CHECK(asprintf(&http, "%s://%s%s", has_tls ? "https" : "http", host,
                   strchr(bracket ? bracket : host, ':') ? "" : ENDPOINTS_DEFAULT_PORT) > 0);
    wrong = endpoints_add_http(endpoints, http);
    free(http);
    return wrong;
}

/* A token may have the separators, so an insi:// URL ends only before the next URL. */
static size_t endpoints_measure(const char *text)
{
    size_t len = strcspn(text, ENDPOINTS_SEPARATORS);
    while (endpoints_is_own(text)) {
        const char *next = text + len + strspn(text + len, ENDPOINTS_SEPARATORS);
        if (!next[0] || endpoints_is_own(next) || endpoints_is_web(next))
            break;
        len = (size_t)(next - text) + strcspn(next, ENDPOINTS_SEPARATORS);
    }
    return len;
}

static const char *endpoints_add_all(struct endpoints *endpoints, const char *text)
{
    const char *wrong = nullptr;
    while (!wrong && *(text += strspn(text, ENDPOINTS_SEPARATORS))) {
        const size_t len = endpoints_measure(text);
        char *url = strndup(text, len);
        CHECK(url);
        wrong = endpoints_is_own(url) ? endpoints_add_own(endpoints, url)
                                      : endpoints_add_http(endpoints, url);
        free(url);
        text += len;
    }
    return wrong;
}

/* "insic test" cannot redirect a URL in a flag. With its token, it would change a real cluster. */
static bool endpoints_leave_test(const struct endpoints *endpoints, const char *of_test)
{
    const char *root = getenv("INSI_TEST_ROOT"), *allows = getenv("INSI_TEST_ANY_URL");
    if (!endpoints->token || !root || !root[0] || (allows && strcmp(allows, "1") == 0))
        return false;
    struct endpoints own = {};
    unsigned found = 0;
    (void)endpoints_add_all(&own, of_test);
    for (unsigned i = 0; i < endpoints->count; i++) {
        char numeric[sizeof("http://127.0.0.1:65535")] = "";
        bool is_own = false;
        if (endpoints_begins(endpoints->urls[i], "http://localhost:"))
            snprintf(numeric, sizeof(numeric), "http://127.0.0.1%s",
                     strrchr(endpoints->urls[i], ':'));
        for (unsigned j = 0; j < own.count; j++)
            is_own |=
                strcmp(own.urls[j], endpoints->urls[i]) == 0 || strcmp(own.urls[j], numeric) == 0;
        found += is_own;
    }
    endpoints_fini(&own);
    return found < endpoints->count;
}

int endpoints_parse(struct endpoints *endpoints, const char *text)
{
    const char *variable = getenv("INSI_ENDPOINT"), *fallback = variable ? variable : "";
    const char *origin = variable && text == variable ? "INSI_ENDPOINT" : "--endpoint";
    *endpoints = (struct endpoints){};
    const char *wrong = endpoints_add_all(endpoints, text);
    if (!wrong && endpoints->count == 0 && strstr(text, "://")) {
        origin = "INSI_ENDPOINT";
        wrong = endpoints_add_all(endpoints, fallback);
    }
    if (!wrong && endpoints->count == 0)
        wrong = "must be the URL of a server, such as http://127.0.0.1:8443";
    if (!wrong && endpoints_leave_test(endpoints, fallback))
        wrong = "has a token, so under 'insic test' it must name the test's node; write only "
                "insi://, or set INSI_TEST_ANY_URL=1 if the test may change that cluster";
    if (wrong)
        print_error("Error", "%s %s", origin, wrong);
    return wrong ? E_USAGE : 0;
}

void endpoints_fini(struct endpoints *endpoints)
{
    for (unsigned i = 0; i < endpoints->count; i++)
        free(endpoints->urls[i]);
    free(endpoints->token);
    free(endpoints->ca);
    *endpoints = (struct endpoints){};
}
