/* subscribing.c - see subscribing.h. */
#include "procs/gateway/api/subscribing.h"

#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/origin.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/streams/sse.h"
#include "procs/gateway/streams/websocket.h"

#define SUBSCRIBING_PING_MIN_MS 1000

static bool subscribing_check_origin(struct request *request)
{
    const struct config *config = &request->shared->process->config;
    const h2o_iovec_t host = request->http->input.authority;
    struct slice origin = http_header(request->http, "origin");
    if (origin.len == 0 ||
        origin_is_allowed(origin, slice_of(host.base, host.len), &config->sessions.allowed_origins))
        return true;
    request_refuse(request, REPLY_FORBIDDEN,
                   "this origin may not open a WebSocket; see sessions.allowedOrigins");
    return false;
}

bool subscribing_check_socket(struct request *request, const char *otherwise)
{
    switch (websocket_look(request->http)) {
    case WEBSOCKET_OFFERED:
        return subscribing_check_origin(request);
    case WEBSOCKET_MALFORMED:
        request_refuse(request, REPLY_BAD_REQUEST, "Sec-WebSocket-Key is missing or malformed");
        return false;
    default:
        request_refuse_about(request, REPLY_UPGRADE_REQUIRED,
                             "needs a WebSocket (version 13, HTTP/1.1); ", slice_text(otherwise),
                             "");
        request->reply.upgrade = WEBSOCKET_VERSION;
        return false;
    }
}

bool subscribing_parse_after(struct slice text, struct subscriber_params *params)
{
    struct position after;
    if (!position_parse(text, &after))
        return false;
    params->from_now = false;
    params->after = after.index;
    params->after_extra = after.extra;
    return true;
}

/* No interval is too long, because clients do not know sessions.pingInterval, which limits it. */
bool subscribing_take_ping(struct request *request, struct subscriber_params *params)
{
    const struct params_seconds wanted = {"ping", "", SUBSCRIBING_PING_MIN_MS, UINT64_MAX,
                                          REPLY_BAD_REQUEST};
    if (params_query_seconds(request, &wanted, &params->ping_ms))
        return true;
    request_refuse(request, REPLY_BAD_REQUEST, "'ping' must be a number of seconds, 1 or more");
    return false;
}

/* A browser that comes again names the last event that it had, whatever the address says. */
bool subscribing_take_last(struct request *request, bool is_of_events,
                           struct subscriber_params *params)
{
    struct slice text = http_header(request->http, "last-event-id");
    if (text.len == 0)
        return true;
    if (subscribing_parse_after(text, params) && (is_of_events || params->after_extra == 0))
        return true;
    request_refuse(request, REPLY_BAD_REQUEST, "Last-Event-ID must be the index of an event");
    return false;
}

void subscribing_open_stream(struct request *request, struct subscriber *subscriber)
{
    sse_open(request->http, subscriber,
             cors_origin(&request->shared->process->config, request->http, true));
}
