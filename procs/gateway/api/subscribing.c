/* subscribing.c - takes the parameters of a subscription, and passes its request to a transport. */
#include "procs/gateway/api/subscribing.h"

#include <stdio.h>

#include "base/error.h"
#include "base/model/topics.h"
#include "procs/gateway/http/await.h"
#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/request/admission.h"
#include "procs/gateway/request/answer.h"
#include "procs/gateway/request/hold.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/streams/sse.h"
#include "procs/gateway/streams/websocket.h"
#include "shm/pages/metrics.h"

#define SUBSCRIBING_PING_MIN_MS 1000
#define SUBSCRIBING_SECONDS_BYTES 24

static bool subscribing_check_origin(struct request *request)
{
    const struct config *config = &request->shared->process->config;
    const http_bytes_t host = request->http->input.authority;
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
    switch (websocket_check_offer(request->http)) {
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

bool subscribing_narrow_topic(struct request *request, const char *name, struct slice *topic)
{
    if (!topics_is_prefix(*topic))
        return params_check_reach(request, name, *topic);
    struct slice prefix = topics_text(*topic);
    if (!params_narrow(request, name, &prefix))
        return false;
    char *pattern = http_alloc(request->http, prefix.len + 1);
    memcpy(pattern, prefix.data, prefix.len);
    pattern[prefix.len] = '*';
    *topic = slice_of(pattern, prefix.len + 1);
    return true;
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

/* A browser that reconnects names its last event, which overrides the position in the query. */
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

/* ---- from a request to a subscriber ---- */

struct subscribing {  /* until the worker or the feed knows the subscriber */
    struct wait wait; /* without a deadline, because the subscriber has one */
    struct request *request;
    struct subscriber *subscriber;
};

/* A stale request does not wait for a leader. Its subscription may, and gets the same answer. */
static void subscribing_refuse_late(struct request *request)
{
    const struct reads *reads = request_reads(request->shared, PROC_STORAGE);
    if (request_refuse_if_not_member(request))
        return;
    if (reads_leader_is_known(reads))
        request_refuse(request, REPLY_NO_LEADER,
                       "this node could not begin the subscription in time; subscribe again");
    else
        request_refuse_no_leader(request, reads_obstacle(reads), "");
}

static void subscribing_refuse(struct request *request, int error)
{
    switch (error) {
    case E_BUSY:
        metrics_count_refusal(METRICS_BOUND_SUBSCRIBERS);
        request_refuse(request, REPLY_TOO_MANY_SESSIONS,
                       "this node has reached sessions.maxConnections; try another node");
        break;
    case E_QUOTA_EXCEEDED:
        metric_add(&metrics->quota_refused_subscribers_total, 1);
        request_refuse(request, REPLY_TOO_MANY_SESSIONS,
                       "the scope has reached its limit of subscribers on this node");
        break;
    case E_DENIED:
        metric_add(&metrics->token_refused_subscribers_total, 1);
        admission_give_back(request, 1);
        request_refuse(request, REPLY_TOO_MANY_SESSIONS,
                       "the token has reached its limit of subscribers on this node");
        break;
    case E_CLOSED:
        request_refuse(request, REPLY_NO_LEADER, "this process is shutting down; subscribe again");
        break;
    case E_TIMEOUT:
        subscribing_refuse_late(request);
        break;
    default:
        request_refuse_outcome(request, error);
        break;
    }
}

/* Older releases ignore `ping`. By this header a client knows that it can rely on its interval. */
static void subscribing_describe_pings(http_request_t *http, const struct subscriber *subscriber)
{
    char *text = http_alloc(http, SUBSCRIBING_SECONDS_BYTES);
    snprintf(text, SUBSCRIBING_SECONDS_BYTES, "%.15g",
             (double)subscriber_ping_interval_ms(subscriber) / 1000);
    http_add_header(http, "ping-interval", text);
}

static void subscribing_on_placed(void *arg, int error)
{
    struct subscribing *subscribing = arg;
    struct request *request = subscribing->request;
    const bool is_stream = request_is_for_stream(request);
    wait_end(&subscribing->wait);
    if (error != 0) {
        subscribing_refuse(request, error);
        response_send(request);
        return;
    }
    http_awaited(request->http, true);
    request_count(request, is_stream ? 200 : 101, 0);
    subscribing_describe_pings(request->http, subscribing->subscriber);
    if (is_stream) /* pages of another host may read it if they are allowed to subscribe */
        sse_open(request->http, subscribing->subscriber,
                 cors_origin(&request->shared->process->config, request->http, true));
    else
        websocket_open(request->http, subscribing->subscriber);
}

static void subscribing_cancel(void *arg)
{
    struct subscribing *subscribing = arg;
    wait_end(&subscribing->wait);
    subscriber_leave(subscribing->subscriber);
}

void subscribing_enter(struct request *request, enum proc worker, struct subscriber_params *params)
{
    static const struct wait_kind kind = {.cancel = subscribing_cancel};
    struct request_shared *shared = request->shared;
    if (request_refuse_if_not_member(request))
        return;
    struct subscribing *subscribing = http_alloc(request->http, sizeof(*subscribing));
    *subscribing = (struct subscribing){.request = request};
    params->is_stale = request->is_stale;
    params->scope = request->who.scope;
    params->token_hash = request->who.is_root ? NULL : request->token_hash;
    params->token_deadline_ms = request->claims.deadline_ms;
    params->deadline_ns = request->deadline_ns;
    params->traffic = shared->traffic;
    params->most_in_scope = request->who.most_subscribers;
    params->visitor = request->claims.visitor;
    params->most_of_visitor = request->claims.subscribers;
    params->placed = subscribing_on_placed;
    params->arg = subscribing;
    int error =
        subscriber_begin(request_subscribers(shared, worker), params, &subscribing->subscriber);
    if (error != 0) {
        subscribing_refuse(request, error);
        return;
    }
    wait_begin(&subscribing->wait, &kind, subscribing, shared->timers, TIMER_NEVER);
    request_await(request, &subscribing->wait);
    request_start_probes(shared, worker);
}
