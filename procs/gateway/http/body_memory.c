/* body_memory.c - adds up the buffers of all requests, and refuses those that do not fit. */
#include "procs/gateway/http/body_memory.h"

#include <stdio.h>
#include <sys/param.h>
#include <sys/socket.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/model/share.h"
#include "base/os/duty_cycle.h"
#include "base/os/failpoint.h"
#include "procs/gateway/http/h2o_private.h"
#include "procs/gateway/http/http2.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/reply.h"
#include "shm/pages/metrics.h"

#define BODY_MEMORY_MS 10 /* minimum interval between two checks */
/* The longest pause of the duty cycle. A check also takes long when the process is preempted. */
#define BODY_MEMORY_PAUSE_NS NS_PER_S
#define BODY_MEMORY_SMALL_BYTES (64u << 10)
#define BODY_MEMORY_PARTS 200 /* the duty cycle of the checks */

/* ---- refusing ---- */

static void body_memory_on_refused(h2o_socket_t *socket, const char *error)
{
    const struct http_connection *connection = socket->on_close.data;
    if (error == NULL)
        http_linger(connection->http, socket, 1);
    connection->read(socket, "refused"); /* h2o closes it */
}

/* h2o has not finished reading the request and cannot answer it, so this writes the answer. */
static void body_memory_refuse(struct http *http, h2o_req_t *request)
{
    static const char head[] =
        "HTTP/1.1 429 Too Many Requests\r\nContent-Type: application/json\r\n"
        "Vary: Authorization\r\nRetry-After: 1\r\nConnection: close\r\nContent-Length: %zu\r\n\r\n";
    h2o_socket_t *socket = http_socket_of(request);
    struct buf *answer = http->answer;
    char text[sizeof(head) + 20];
    metrics_count_refusal(METRICS_BOUND_BODIES);
    buf_clear(answer);
    reply_error_body(answer, REPLY_RATE_LIMITED, HTTP_TOO_MANY_BODIES, slice_of(NULL, 0), "");
    int len = snprintf(text, sizeof(text), head, answer->len);
    h2o_iovec_t bytes[] = {h2o_strdup(&request->pool, text, (size_t)len),
                           h2o_strdup(&request->pool, (char *)answer->data, answer->len)};
    h2o_socket_read_stop(socket);
    h2o_socket_write(socket, bytes, 2, body_memory_on_refused);
}

/* ---- checking ---- */

struct body_memory_sum {
    struct http *http;
    uint64_t bytes, max_bytes, refused;
    uint64_t reserved; /* bytes of the buffers of large bodies, arrived or not */
};

static bool body_memory_admits(struct body_memory_sum *sum, const h2o_req_t *request,
                               uint64_t bytes)
{
    struct share share = share_of(sum->max_bytes);
    share.little = BODY_MEMORY_SMALL_BYTES - 1; /* per body, because its scope is not known */
    bool is_arriving = request->processed_at.at.tv_sec == 0 && bytes > 0;
    sum->bytes += bytes;
    if (!is_arriving || share_admits(share, sum->bytes, bytes))
        return true;
    sum->bytes -= bytes;
    sum->refused++;
    return false;
}

static void body_memory_reserve(struct body_memory_sum *sum, h2o_socket_t *socket)
{
    const h2o_buffer_t *input = socket->input;
    if (input->size < BODY_MEMORY_SMALL_BYTES)
        return;
    size_t length = http_framing_length(input->bytes, input->size);
    bool is_wanted = length > input->capacity &&
                     length <= sum->http->config.max_request_entity_size &&
                     sum->reserved + length <= sum->max_bytes;
    sum->reserved += is_wanted ? length : input->capacity;
    if (is_wanted)
        h2o_buffer_reserve(&socket->input, length - input->size);
}

static int body_memory_add_http1(h2o_req_t *request, void *arg)
{
    struct body_memory_sum *sum = arg;
    h2o_socket_t *socket = http_socket_of(request);
    bool is_being_refused = h2o_socket_is_writing(socket) && !h2o_socket_is_reading(socket);
    if (!is_being_refused && !body_memory_admits(sum, request, socket->input->size))
        body_memory_refuse(sum->http, request);
    else if (!is_being_refused && request->processed_at.at.tv_sec == 0)
        body_memory_reserve(sum, socket);
    return 0;
}

static void body_memory_add_http2(h2o_req_t *request, void *arg)
{
    uint64_t bytes = http2_body_bytes(request);
    if (bytes > 0 && !body_memory_admits(arg, request, bytes))
        http2_refuse(request);
}

void body_memory_check(struct http *http)
{
    uint64_t begun_ns = clock_boot_ns();
    if (begun_ns < http->memory_due_ns)
        return;
    struct body_memory_sum sum = {.http = http, .max_bytes = http_memory_bytes(http)};
    http->config.http1.callbacks.foreach_request(&http->context, body_memory_add_http1, &sum);
    http2_each_request(http, body_memory_add_http2, &sum);
    FAILPOINT("body_memory_checked");
    uint64_t now_ns = clock_boot_ns();
    uint64_t pause_ns = duty_cycle_pause_ns(now_ns - begun_ns, BODY_MEMORY_PARTS);
    http->memory_due_ns = now_ns + BODY_MEMORY_MS * NS_PER_MS + MIN(pause_ns, BODY_MEMORY_PAUSE_NS);
    http->dropped += sum.refused;
    if (http->dropped == 0 || !log_limit_allows(&http->dropped_log_limit, now_ns, NS_PER_S))
        return;
    LOG_WARN("requests_dropped", LOG_U64("count", http->dropped),
             LOG_STR("reason", "too many bytes of requests that are not complete"),
             LOG_U64("bytes", sum.bytes));
    http->dropped = 0;
}
