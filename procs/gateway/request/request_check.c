/* request_check.c - see request.h: refuses what is wrong with a request whoever sends it, and
 * answers preflights. */
#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/h2o/framing.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/request/request_private.h"
#include "procs/gateway/request/unknown_fields.h"

static bool request_headers_fit(const h2o_req_t *http)
{
    size_t bytes = http->input.method.len + http->input.path.len;
    for (size_t i = 0; i < http->headers.size; i++)
        bytes += http->headers.entries[i].name->len + http->headers.entries[i].value.len + 4;
    return bytes <= LIMIT_HEADER_BYTES;
}

/* Returns what is wrong with the query, or NULL. */
static const char *request_parse_query(struct request *request)
{
    h2o_req_t *http = request->http;
    struct slice text = slice_of(NULL, 0);
    if (http->input.query_at != SIZE_MAX)
        text = slice_of(http->input.path.base + http->input.query_at + 1,
                        http->input.path.len - http->input.query_at - 1);
    return query_parse(&request->query, text, h2o_mem_alloc_pool(&http->pool, text.len + 1));
}

/* For the calls that take no query: refuses a condition in it, and in a strict request anything. */
static bool request_check_unused_query(struct request *request)
{
    if (request->http->input.query_at == SIZE_MAX)
        return true;
    const char *wrong = request_parse_query(request);
    if (wrong == NULL)
        return unknown_fields_check_query(request);
    if (request->is_strict)
        request_refuse(request, REPLY_BAD_REQUEST, wrong);
    return !request->is_strict;
}

static bool request_take_query(struct request *request)
{
    struct slice consistency;
    const char *wrong = request_parse_query(request);
    if (wrong == NULL && query_find(&request->query, "consistency", &consistency)) {
        request->is_stale = slice_equal(consistency, slice_text("stale"));
        if (!request->is_stale && !slice_equal(consistency, slice_text("linearizable")))
            wrong = "'consistency' must be 'linearizable' or 'stale'";
    }
    if (wrong == NULL)
        return unknown_fields_check_query(request);
    request_refuse(request, REPLY_BAD_REQUEST, wrong);
    return false;
}

/* A write that ignored these headers would drop a condition. */
static bool request_check_tags(struct request *request)
{
    if (route_conditions(request->route)->takes_tags || !route_writes_data(request->route) ||
        !http_has_tags(request->http))
        return true;
    request_refuse(
        request, REPLY_BAD_REQUEST,
        "this call takes no If-Match or If-None-Match: only /set, /delete and /blobs/<key> do");
    return false;
}

/* Tells a browser what pages of this origin may send to a path with these methods. */
static void request_answer_preflight(struct request *request, const char *methods)
{
    buf_append_text(request_answer(request), "{}");
    request_reply(request);
    request->reply.methods = methods;
}

bool request_check(struct request *request, const char *allow)
{
    const struct config *config = &request->shared->process->config;
    if (!http_framing_is_clear(request->http)) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       "more than one Content-Length or Transfer-Encoding header");
        request->reply.closes = true;
    } else if (request->route == NULL && allow != NULL && cors_is_preflight(request->http) &&
               cors_origin(config, request->http, false).len > 0) {
        request_answer_preflight(request, allow);
    } else if (request->route == NULL && allow != NULL) {
        request_refuse(request, REPLY_METHOD_NOT_ALLOWED,
                       "method not allowed; see the Allow header");
        request->reply.allow = allow;
    } else if (request->route == NULL) {
        request_refuse(request, REPLY_NOT_FOUND_PATH, "no such path");
    } else if (!request_headers_fit(request->http)) {
        request_refuse(request, REPLY_BAD_REQUEST, HTTP_HEAD_TOO_LONG);
    } else if (request->http->entity.len >
               config->limits.max_body_bytes *
                   (route_has(request->route, ROUTE_TWO_VALUES) ? 2 : 1)) {
        request_refuse(request, REPLY_PAYLOAD_TOO_LARGE, HTTP_BODY_TOO_LARGE);
    } else if (request->route->kind == ROUTE_SUBSCRIBE && !request_take_query(request)) {
        return false; /* it may hold the token */
    } else if (request_needs_token(request) && !request_has_token(request)) {
        request_refuse_token(request);
    } else if (request->route->kind == ROUTE_READ) {
        return request_take_query(request);
    } else {
        return request->route->kind == ROUTE_SUBSCRIBE ||
               (request_check_unused_query(request) && request_check_tags(request) &&
                request_take_key(request));
    }
    return false;
}
