/* cors.c - see cors.h. */
#include "procs/gateway/http/cors.h"

#include <string.h>

#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/origin.h"

#define CORS_MAX_AGE "7200" /* seconds; browsers remember an answer no longer */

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
    h2o_add_header(&http->pool, &http->res.headers, H2O_TOKEN_VARY, NULL, H2O_STRLIT("origin"));
    if (methods == NULL) {
        cors_add(http, "access-control-expose-headers",
                 slice_text("accept-ranges, allow, content-range, etag, idempotency-replayed, "
                            "ping-interval, preference-applied, retry-after"));
        return;
    }
    struct slice headers = http_header(http, "access-control-request-headers");
    cors_add(http, "access-control-allow-methods", slice_text(methods));
    if (headers.len > 0)
        cors_add(http, "access-control-allow-headers", headers);
    cors_add(http, "access-control-max-age", slice_text(CORS_MAX_AGE));
}
