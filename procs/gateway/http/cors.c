/* cors.c - compares origins with the lists of the configuration, and adds the headers of CORS. */
#include "procs/gateway/http/cors.h"

#include <string.h>
#include <strings.h>

#include "procs/gateway/http/http_request.h"

#define CORS_MAX_AGE "7200" /* seconds; browsers remember an answer no longer */

/* ---- origins ---- */

struct origin {
    struct slice scheme, authority; /* host[:port] */
};

static bool origin_same_text(struct slice a, struct slice b)
{
    return a.len == b.len && strncasecmp(a.data, b.data, a.len) == 0;
}

/* Parses "scheme://host[:port]". A path is not allowed. */
static bool origin_parse(struct slice text, struct origin *out)
{
    static const char mark[] = "://";
    const char *start = text.data;
    const char *at = memmem(text.data, text.len, mark, sizeof(mark) - 1);
    if (at == NULL || at == start)
        return false;
    out->scheme = slice_of(start, (size_t)(at - start));
    at += sizeof(mark) - 1;
    out->authority = slice_of(at, text.len - (size_t)(at - start));
    return out->authority.len > 0 && memchr(at, '/', out->authority.len) == NULL;
}

/* Removes the port if it is the default one of the scheme. */
static struct slice origin_strip_port(struct slice authority, struct slice scheme)
{
    bool is_secure = origin_same_text(scheme, slice_text("https")) ||
                     origin_same_text(scheme, slice_text("wss"));
    const struct slice port = slice_text(is_secure ? ":443" : ":80");
    const char *at = authority.data;
    if (authority.len > port.len && memcmp(at + authority.len - port.len, port.data, port.len) == 0)
        authority.len -= port.len;
    return authority;
}

static bool origin_same_host(const struct origin *origin, struct slice host)
{
    return origin_same_text(origin_strip_port(origin->authority, origin->scheme),
                            origin_strip_port(host, origin->scheme));
}

/* "*.example.org" allows every host below example.org, but not example.org itself. */
static bool origin_is_below(const struct origin *origin, struct slice listed)
{
    const char *pattern = listed.data;
    if (listed.len < 3 || pattern[0] != '*' || pattern[1] != '.')
        return false;
    struct slice host = origin_strip_port(origin->authority, origin->scheme);
    struct slice end = origin_strip_port(slice_of(pattern + 1, listed.len - 1), origin->scheme);
    return host.len > end.len &&
           origin_same_text(slice_of((const char *)host.data + host.len - end.len, end.len), end);
}

static bool origin_matches(struct slice text, struct slice entry)
{
    struct origin origin, listed;
    if (slice_equal(entry, slice_text("*")) || origin_same_text(text, entry))
        return true;
    return origin_parse(text, &origin) && origin_parse(entry, &listed) &&
           origin_same_text(origin.scheme, listed.scheme) &&
           (origin_same_host(&origin, listed.authority) ||
            origin_is_below(&origin, listed.authority));
}

bool origin_is_listed(struct slice origin, const struct config_origins *allowed)
{
    for (unsigned i = 0; i < allowed->count; i++) {
        if (origin_matches(origin, slice_text(allowed->texts[i])))
            return true;
    }
    return false;
}

bool origin_is_allowed(struct slice origin, struct slice host, const struct config_origins *allowed)
{
    struct origin parsed;
    if (allowed->count > 0)
        return origin_is_listed(origin, allowed);
    return host.len > 0 && origin_parse(origin, &parsed) && origin_same_host(&parsed, host);
}

/* ---- headers ---- */

struct slice cors_origin(const struct config *config, const h2o_req_t *http, bool is_stream)
{
    struct slice origin = http_header(http, "origin");
    if (origin.len > 0 &&
        (origin_is_listed(origin, &config->cors.allowed_origins) ||
         (is_stream && origin_is_listed(origin, &config->sessions.allowed_origins))))
        return origin;
    return slice_of(NULL, 0);
}

bool cors_is_preflight(const h2o_req_t *http)
{
    return h2o_memis(http->input.method.base, http->input.method.len, H2O_STRLIT("OPTIONS")) &&
           http_header(http, "access-control-request-method").len > 0;
}

static void cors_add(h2o_req_t *http, const char *name, struct slice value)
{
    h2o_add_header_by_str(&http->pool, &http->res.headers, name, strlen(name), 0, NULL, value.data,
                          value.len);
}

void cors_describe(h2o_req_t *http, struct slice origin, const char *methods)
{
    if (origin.len == 0)
        return;
    h2o_add_header(&http->pool, &http->res.headers, H2O_TOKEN_ACCESS_CONTROL_ALLOW_ORIGIN, NULL,
                   origin.data, origin.len);
    http_vary(http, "Origin");
    if (methods == NULL) {
        cors_add(http, "access-control-expose-headers",
                 slice_text("accept-ranges, allow, content-disposition, content-encoding, "
                            "content-range, etag, idempotency-replayed, insi-evict, insi-index, "
                            "insi-level, insi-ttl, ping-interval, preference-applied, "
                            "retry-after"));
        return;
    }
    struct slice headers = http_header(http, "access-control-request-headers");
    cors_add(http, "access-control-allow-methods", slice_text(methods));
    if (headers.len > 0)
        cors_add(http, "access-control-allow-headers", headers);
    cors_add(http, "access-control-max-age", slice_text(CORS_MAX_AGE));
}
