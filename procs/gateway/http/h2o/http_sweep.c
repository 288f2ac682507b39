/* http_sweep.c - see http_sweep.h. h2o tells of every connection's present request; what it is
 * doing shows in its timestamps, which are of the wall clock. A clock that jumps may cost a slow
 * client its connection, or give it more time once.
 */
#include "procs/gateway/http/h2o/http_sweep.h"

#include <sys/socket.h>

#include "base/clock.h"
#include "procs/gateway/http/body_stream_private.h"
#include "procs/gateway/http/h2o/private.h"
#include "procs/gateway/http/http.h"
#include "procs/gateway/http/http_request.h"

static struct timeval http_now(struct http *http)
{
    return *h2o_get_timestamp(&http->context, NULL, NULL);
}

static uint64_t http_age_ms(struct http *http, struct timeval since)
{
    struct timeval now = http_now(http);
    int64_t age_ms =
        (now.tv_sec - since.tv_sec) * INT64_C(1000) + (now.tv_usec - since.tv_usec) / 1000;
    return age_ms > 0 ? (uint64_t)age_ms : 0;
}

/* A request of which so many bytes have come has not arrived in time. */
static bool http_is_late(struct http *http, const h2o_req_t *request, uint64_t bytes)
{
    return http_age_ms(http, request->timestamps.request_begin_at) > http_request_ms(bytes);
}

static bool http_is_not_taken(struct http *http, const h2o_req_t *request)
{
    if (request->timestamps.response_start_at.tv_sec == 0)
        return false; /* ours to answer, by its deadline */
    /* An answer whose length is not known is a stream, and may last. */
    uint64_t bytes = request->res.status != 304 ? request->res.content_length : 0;
    return bytes != SIZE_MAX &&
           http_age_ms(http, request->timestamps.response_start_at) > http_answer_ms(bytes);
}

static void http_shut(const h2o_req_t *request, int how)
{
    shutdown(h2o_socket_get_fd(http_socket_of(request)), how);
}

/* Since the last answer, or for too long without any request. h2o's own timeout goes on while the
 * next request arrives. */
static bool http_is_idle_too_long(struct http *http, const h2o_req_t *request)
{
    const h2o_socket_t *socket = http_socket_of(request);
    struct http_connection *connection = socket->on_close.data;
    uint64_t now_ns = clock_boot_ns();
    if (socket->bytes_written == 0)
        return http_age_ms(http, request->conn->connected_at) > HTTP_REQUEST_MS;
    if (connection->idle_written == socket->bytes_written)
        return now_ns - connection->idle_since_ns >
               http->process->config.limits.idle_timeout_ms * NS_PER_MS;
    connection->idle_written = socket->bytes_written;
    connection->idle_since_ns = now_ns;
    return false;
}

static int http1_sweep(h2o_req_t *request, void *arg)
{
    if (request->timestamps.request_begin_at.tv_sec == 0) {
        if (http_is_idle_too_long(arg, request))
            http_shut(request, SHUT_RDWR);
        return 0;
    }
    body_stream_sweep(request);
    if (request->processed_at.at.tv_sec == 0
            ? http_is_late(arg, request, http_socket_of(request)->input->size)
            : http_is_not_taken(arg, request))
        http_shut(request, SHUT_RDWR);
    return 0;
}

void http_sweep(struct http *http)
{
    http->config.http1.callbacks.foreach_request(&http->context, http1_sweep, http);
}

static int http1_let_go(h2o_req_t *request, void *arg)
{
    (void)arg;
    /* What has arrived meanwhile is still read and answered. */
    if (request->timestamps.request_begin_at.tv_sec == 0)
        http_shut(request, SHUT_RD);
    return 0;
}

void http_let_go(struct http *http)
{
    http->config.http1.callbacks.foreach_request(&http->context, http1_let_go, http);
}
