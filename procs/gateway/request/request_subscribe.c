/* request_subscribe.c - see request.h: a request that becomes a subscriber. */
#include <stdio.h>

#include "base/check.h"
#include "base/error.h"
#include "procs/gateway/request/request_private.h"
#include "procs/gateway/streams/websocket.h"
#include "shm/metrics.h"

#define REQUEST_SECONDS_BYTES 24

/* A stale request does not wait for a leader. Its subscription may, and gets the same answer. */
static void request_refuse_late_subscriber(struct request *request)
{
    const struct reads *reads = request_reads(request->shared, PROC_STORAGE);
    if (request_is_of_outcast(request))
        return;
    if (reads_leader_is_known(reads))
        request_refuse(request, REPLY_NO_LEADER,
                       "this node could not begin the subscription in time; subscribe again");
    else
        request_refuse_no_leader(request, reads_obstacle(reads), "");
}

static void request_refuse_subscriber(struct request *request, int error)
{
    const char *message;
    enum reply_error type;
    switch (error) {
    case E_BUSY:
        request_refuse(request, REPLY_TOO_MANY_SESSIONS,
                       "this node has reached sessions.maxConnections; try another node");
        break;
    case E_QUOTA_EXCEEDED:
        metric_add(&metrics->quota_refused_subscribers_total, 1);
        request_refuse(request, REPLY_TOO_MANY_SESSIONS,
                       "the scope has reached its limit of subscribers on this node");
        break;
    case E_CLOSED:
        request_refuse(request, REPLY_NO_LEADER, "this process is shutting down; subscribe again");
        break;
    case E_TIMEOUT:
        request_refuse_late_subscriber(request);
        break;
    default:
        type = reply_of_outcome(error, &message);
        request_refuse(request, type, message);
        break;
    }
}

/* Older releases ignore `ping`. By this header a client knows that it can rely on its interval. */
static void request_describe_pings(h2o_req_t *http, const struct subscriber *subscriber)
{
    char *text = h2o_mem_alloc_pool(&http->pool, REQUEST_SECONDS_BYTES);
    int len = snprintf(text, REQUEST_SECONDS_BYTES, "%.15g",
                       (double)subscriber_ping_interval_ms(subscriber) / 1000);
    h2o_add_header_by_str(&http->pool, &http->res.headers, H2O_STRLIT("ping-interval"), 0, NULL,
                          text, (size_t)len);
}

static void request_on_placed(void *arg, int error)
{
    struct request *request = arg;
    struct subscriber *subscriber = request->subscriber;
    request->subscriber = NULL;
    if (error != 0) {
        request_refuse_subscriber(request, error);
        request_send(request);
        return;
    }
    http_awaited(request->http, true);
    request_count(request, request_is_for_stream(request) ? 200 : 101, 0);
    request_describe_pings(request->http, subscriber);
    request->route->subscribed(request, subscriber);
}

bool request_is_for_stream(const struct request *request)
{
    return request->route != NULL && request->route->is_stream &&
           !websocket_is_wanted(request->http);
}

void request_subscribe(struct request *request, enum proc worker,
                       const struct subscriber_params *params)
{
    struct subscriber_params whole = *params;
    if (request_is_of_outcast(request))
        return;
    whole.is_stale = request->is_stale;
    whole.scope = request->who.scope;
    whole.token_hash = request->who.is_root ? NULL : request->token_hash;
    whole.deadline_ns = request->deadline_ns;
    whole.traffic = request->shared->traffic;
    whole.most_in_scope = request->who.most_subscribers;
    whole.placed = request_on_placed;
    whole.arg = request;
    request_hold(request);
    int error = subscriber_begin(request_subscribers(request->shared, worker), &whole,
                                 &request->subscriber);
    if (error != 0)
        request_refuse_subscriber(request, error);
}
