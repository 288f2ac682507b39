/* http_room.c - see http_room.h. */
#include "procs/gateway/http/h2o/http_room.h"

#include <stdio.h>
#include <sys/socket.h>

#include "base/clock.h"
#include "base/duty_cycle.h"
#include "base/log.h"
#include "procs/gateway/http/h2o/http_errors.h"
#include "procs/gateway/http/h2o/http_framing.h"
#include "procs/gateway/http/h2o/private.h"
#include "procs/gateway/http/http.h"
#include "procs/gateway/http/http2_session.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/reply.h"

#define ROOM_SMALL_BYTES (64u << 10)
#define ROOM_LOOK_PARTS 200 /* the duty cycle of the looks */

uint64_t http_room_bytes(uint64_t max_body_bytes)
{
    uint64_t most = HTTP_ROOM_LARGE_BODIES * max_body_bytes;
    most = most > HTTP_ROOM_BYTES ? most : HTTP_ROOM_BYTES;
    return HTTP_ROOM_BODIES * max_body_bytes < most ? HTTP_ROOM_BODIES * max_body_bytes : most;
}

/* ---- refusing --------------------------------------------------------------------------------
 */

static void http_room_on_refused(h2o_socket_t *socket, const char *error)
{
    const struct http_connection *connection = socket->on_close.data;
    if (error == NULL)
        http_linger(connection->http, socket, 1);
    connection->read(socket, "refused"); /* h2o closes it */
}

/* h2o has not finished reading the request and cannot answer it, so this writes the answer. */
static void http_room_refuse(struct http *http, h2o_req_t *request)
{
    static const char head[] =
        "HTTP/1.1 429 Too Many Requests\r\nContent-Type: application/json\r\n"
        "Retry-After: 1\r\nConnection: close\r\nContent-Length: %zu\r\n\r\n";
    h2o_socket_t *socket = http_socket_of(request);
    struct buf *answer = http->answer;
    char text[sizeof(head) + 20];
    buf_clear(answer);
    reply_error_body(answer, REPLY_RATE_LIMITED, HTTP_TOO_MANY_BODIES, slice_of(NULL, 0), "");
    int len = snprintf(text, sizeof(text), head, answer->len);
    h2o_iovec_t bytes[] = {h2o_strdup(&request->pool, text, (size_t)len),
                           h2o_strdup(&request->pool, (char *)answer->data, answer->len)};
    h2o_socket_read_stop(socket);
    h2o_socket_write(socket, bytes, 2, http_room_on_refused);
}

/* ---- looking ---------------------------------------------------------------------------------
 */

struct http_room_look {
    struct http *http;
    uint64_t bytes, room, refused;
    uint64_t reserved; /* bytes of the buffers of large bodies, arrived or not */
};

static bool http_room_takes(struct http_room_look *look, const h2o_req_t *request, uint64_t bytes)
{
    uint64_t room = look->room + (bytes < ROOM_SMALL_BYTES ? look->room / 8 : 0);
    bool is_arriving = request->processed_at.at.tv_sec == 0 && bytes > 0;
    look->bytes += bytes;
    if (!is_arriving || look->bytes <= room)
        return true;
    look->bytes -= bytes;
    look->refused++;
    return false;
}

static void http_room_make(struct http_room_look *look, h2o_socket_t *socket)
{
    const h2o_buffer_t *input = socket->input;
    if (input->size < ROOM_SMALL_BYTES)
        return;
    size_t length = http_framing_length(input->bytes, input->size);
    bool is_wanted = length > input->capacity &&
                     length <= look->http->config.max_request_entity_size &&
                     look->reserved + length <= look->room;
    look->reserved += is_wanted ? length : input->capacity;
    if (is_wanted)
        h2o_buffer_reserve(&socket->input, length - input->size);
}

static int http_room_look_1(h2o_req_t *request, void *arg)
{
    struct http_room_look *look = arg;
    h2o_socket_t *socket = http_socket_of(request);
    bool is_being_refused = h2o_socket_is_writing(socket) && !h2o_socket_is_reading(socket);
    if (!is_being_refused && !http_room_takes(look, request, socket->input->size))
        http_room_refuse(look->http, request);
    else if (!is_being_refused && request->processed_at.at.tv_sec == 0)
        http_room_make(look, socket);
    return 0;
}

static void http_room_look_2(h2o_req_t *request, void *arg)
{
    uint64_t bytes = http2_body_bytes(request);
    if (bytes > 0 && !http_room_takes(arg, request, bytes))
        http2_refuse(request);
}

void http_room_check(struct http *http)
{
    uint64_t begun_ns = clock_boot_ns();
    if (begun_ns < http->room_due_ns)
        return;
    struct http_room_look look = {
        .http = http, .room = http_room_bytes(http->process->config.limits.max_body_bytes)};
    http->config.http1.callbacks.foreach_request(&http->context, http_room_look_1, &look);
    http2_each_request(http, http_room_look_2, &look);
    uint64_t now_ns = clock_boot_ns();
    http->room_due_ns =
        now_ns + HTTP_ROOM_MS * NS_PER_MS + duty_cycle_pause_ns(now_ns - begun_ns, ROOM_LOOK_PARTS);
    http->dropped += look.refused;
    if (http->dropped == 0 || !log_limit_allows(&http->dropped_log_limit, now_ns, NS_PER_S))
        return;
    LOG_WARN("requests_dropped", LOG_U64("count", http->dropped),
             LOG_STR("reason", "too many bytes of requests that are not complete"),
             LOG_U64("bytes", look.bytes));
    http->dropped = 0;
}
