/* http1.c - inspects heads, reads streamed bodies, rewrites h2o's errors, and ends slow clients. */
#include "procs/gateway/http/http1.h"

#include <sys/socket.h>

#include <h2o/http1.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/limits.h"
#include "procs/gateway/http/body_stream.h"
#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/framing.h"
#include "procs/gateway/http/h2o_private.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/reply.h"
#include "procs/gateway/http/tcp.h"
#include "shm/pages/metrics.h"

/* ---- heads ---- */

/* bytes: what has arrived of the connection's next request. */
static void http1_inspect(struct http_connection *connection, char *bytes, size_t len)
{
    struct slice method, target;
    size_t head_len = http_framing_head(bytes, len);
    connection->has_head = head_len > 0 || len > LIMIT_HEADER_BYTES;
    if (head_len > 0 && http_framing_target(slice_of(bytes, head_len), &method, &target) &&
        connection->http->hooks.streams_body(method, target))
        http_framing_hide_body(bytes, head_len, &connection->hidden);
}

static void http1_on_read(h2o_socket_t *socket, const char *error)
{
    struct http_connection *connection = socket->on_close.data;
    if (error == NULL && !connection->has_head)
        http1_inspect(connection, socket->input->bytes, socket->input->size);
    connection->read(socket, error);
}

/* h2o has not seen a byte of the next request yet. */
static void http1_watch(h2o_socket_t *socket)
{
    struct http_connection *connection = socket->on_close.data;
    connection->read = socket->_cb.read;
    socket->_cb.read = http1_on_read;
}

void http1_accept(h2o_accept_ctx_t *accept, h2o_socket_t *socket)
{
    const struct http_connection *connection = socket->on_close.data;
    size_t arrived = socket->input->size;
    socket->input->size = 0; /* hidden from h2o until we watch */
    h2o_http1_accept(accept, socket, connection->accepted_at);
    http1_watch(socket);
    socket->input->size = arrived;
    if (arrived > 0)
        socket->_cb.read(socket, NULL);
}

/* h2o calls its loggers when a request ends. Right after that it parses the next one, if the client
 * has sent it already. A body is in the buffer as the handler saw it, without any chunk marks. */
static void http1_on_request_end(h2o_logger_t *, h2o_req_t *request)
{
    if (http_is_version_2(request) || !request->http1_is_persistent)
        return;
    struct http_connection *connection = http_connection_of(request);
    h2o_buffer_t *input = connection->socket->input;
    size_t len = http_framing_head(input->bytes, input->size) + request->entity.len;
    connection->hidden = (struct http_framing){0};
    connection->has_head = false;
    if (len < input->size)
        http1_inspect(connection, input->bytes + len, input->size - len);
    if (!h2o_linklist_is_linked(&connection->answered))
        h2o_linklist_insert(&connection->http->answered, &connection->answered);
}

void http1_upgrade(h2o_req_t *request,
                   void (*done)(void *arg, socket_t *socket, size_t request_len), void *arg)
{
    h2o_http1_upgrade(request, NULL, 0, done, arg);
}

void http1_end_turn(struct http *http)
{
    while (!h2o_linklist_is_empty(&http->answered)) {
        struct http_connection *connection =
            H2O_STRUCT_FROM_MEMBER(struct http_connection, answered, http->answered.next);
        h2o_linklist_unlink(&connection->answered);
        CHECK(http->answered.next != &connection->answered);
        if (connection->socket->_cb.read == connection->read)
            http1_watch(connection->socket);
    }
}

/* ---- streamed bodies ---- */

/* The head stays at the front of the socket's buffer, because h2o removes it after the answer. The
 * body is cut out after it, so that the next request follows the head as h2o expects. */

struct http1_held { /* an answer that waits until "100 Continue" has been written */
    h2o_ostream_t super;
    h2o_iovec_t *pieces; /* NULL: none so far */
    size_t count;
    h2o_send_state_t state;
};

struct http1_body {
    struct body_stream super;
    struct http_connection *connection;
    struct chunked chunked;
    struct http1_held *held;
    bool has_begun;
};

static struct http1_body *http1_body_at(const h2o_socket_t *socket)
{
    const struct http_connection *connection = socket->on_close.data;
    return H2O_STRUCT_FROM_MEMBER(struct http1_body, super.link, connection->body_streams.next);
}

static void http1_body_add_chunks(struct http1_body *body, struct slice *input)
{
    for (struct slice run; (run = chunked_next(&body->chunked, input)).len > 0;)
        body_stream_add(&body->super, run);
    if (body->chunked.state == CHUNKED_COMPLETE)
        body_stream_end(&body->super);
    else if (body->chunked.state == CHUNKED_MALFORMED)
        body_stream_fail(&body->super, REPLY_BAD_REQUEST, "the body has a malformed chunk");
}

static void http1_body_add_plain(struct body_stream *body_stream, struct slice *input)
{
    body_stream_add(body_stream, slice_cut(input, body_stream->length - body_stream->arrived));
    if (body_stream->arrived == body_stream->length)
        body_stream_end(body_stream);
}

/* Moves what has arrived of the body out of the socket's buffer. */
static void http1_body_drain(struct http1_body *body)
{
    const struct http_framing *framing = &body->connection->hidden;
    h2o_buffer_t *buffer = body->connection->socket->input;
    char *after_head = buffer->bytes + framing->head_len;
    struct slice input = slice_of(after_head, buffer->size - framing->head_len);
    if (framing->is_chunked)
        http1_body_add_chunks(body, &input);
    else
        http1_body_add_plain(&body->super, &input);
    memmove(after_head, input.data, input.len);
    buffer->size = framing->head_len + input.len;
}

/* h2o frees a buffer only when it is empty, and this one has the head in it. */
static void http1_body_shrink(h2o_socket_t *socket)
{
    h2o_buffer_t *large = socket->input;
    h2o_buffer_init(&socket->input, &h2o_socket_buffer_prototype);
    memcpy(h2o_buffer_reserve(&socket->input, large->size).base, large->bytes, large->size);
    socket->input->size = large->size;
    h2o_buffer_dispose(&large);
}

/* A few uploads may take more memory than their windows, to be faster. */
static bool http1_body_are_few(const struct http *http)
{
    return http->streamed_bytes <= BODY_STREAM_TOTAL_BYTES / 8;
}

static void http1_body_on_read(h2o_socket_t *socket, const char *error);

static void http1_body_pace(struct http1_body *body)
{
    h2o_socket_t *socket = body->connection->socket;
    if (body_stream_space(&body->super) >= BODY_STREAM_WINDOW_BYTES / 2 &&
        !h2o_socket_is_writing(socket))
        h2o_socket_read_start(socket, http1_body_on_read);
    else
        h2o_socket_read_stop(socket);
}

static void http1_body_on_read(h2o_socket_t *socket, const char *error)
{
    struct http1_body *body = http1_body_at(socket);
    if (error != NULL) {
        body->connection->read(socket, error); /* h2o frees the request, and closes */
        return;
    }
    http1_body_drain(body);
    http1_body_pace(body);
    if (!h2o_socket_is_reading(socket) && !http1_body_are_few(body->super.http))
        http1_body_shrink(socket);
}

static void http1_body_on_continued(h2o_socket_t *socket, const char *error)
{
    struct http1_body *body = http1_body_at(socket);
    struct http1_held *held = body->held;
    if (error == NULL && held != NULL && held->pieces != NULL)
        h2o_ostream_send_next(&held->super, body->super.request, held->pieces, held->count,
                              held->state);
    else
        http1_body_on_read(socket, error);
}

/* h2o reads all that the kernel has, and half a window may still be waiting then. A small buffer
 * in the kernel prevents that, but slows a distant client down. */
static int http1_body_unread_max(const struct http *http)
{
    return http1_body_are_few(http) ? BODY_STREAM_WINDOW_BYTES : BODY_STREAM_WINDOW_BYTES / 2;
}

static void http1_body_begin(struct http1_body *body)
{
    h2o_iovec_t line = h2o_iovec_init(H2O_STRLIT("HTTP/1.1 100 Continue\r\n\r\n"));
    h2o_socket_t *socket = body->connection->socket;
    body->has_begun = true;
    http1_body_drain(body);
    if (body->super.is_complete)
        return;
    if (body->super.length > BODY_STREAM_WINDOW_BYTES)
        tcp_limit_unread(h2o_socket_get_fd(socket), http1_body_unread_max(body->super.http));
    if (body->super.wants_continue)
        h2o_socket_write(socket, &line, 1, http1_body_on_continued);
}

static void http1_body_invite(struct body_stream *body_stream)
{
    struct http1_body *body = (struct http1_body *)body_stream;
    if (!body->has_begun)
        http1_body_begin(body);
    http1_body_pace(body);
}

/* ---- the answer to a streamed body ---- */

/* Holds the answer back, because h2o allows one write at a time on a socket. */
static void http1_body_hold(h2o_ostream_t *super, h2o_req_t *request, h2o_iovec_t *pieces,
                            size_t count, h2o_send_state_t state)
{
    struct http1_held *held = (struct http1_held *)super;
    if (!h2o_socket_is_writing(http_socket_of(request))) {
        h2o_ostream_send_next(super, request, pieces, count, state);
        return;
    }
    held->pieces = h2o_mem_alloc_pool(&request->pool, (count + 1) * sizeof(*pieces));
    h2o_memcpy(held->pieces, pieces, count * sizeof(*pieces));
    held->count = count;
    held->state = state;
}

static void http1_body_on_answer(struct body_stream *body_stream, h2o_ostream_t **slot)
{
    struct http1_body *body = (struct http1_body *)body_stream;
    h2o_socket_t *socket = body->connection->socket;
    h2o_socket_read_stop(socket);
    http1_body_drain(body);
    if (!body_stream->is_complete) {
        body_stream->request->http1_is_persistent = 0;
        http_linger(body_stream->http, socket, HTTP_LINGER_UPLOAD_ROUNDS);
    }
    if (!h2o_socket_is_writing(socket))
        return;
    body->held =
        (struct http1_held *)h2o_add_ostream(body_stream->request, sizeof(*body->held), slot);
    body->held->super.do_send = http1_body_hold;
    body->held->pieces = NULL;
}

void http1_body_open(h2o_req_t *request)
{
    static const struct body_stream_source source = {.invite = http1_body_invite,
                                                     .on_answer = http1_body_on_answer};
    struct http_connection *connection = http_connection_of(request);
    const struct http_framing *framing = &connection->hidden;
    if (framing->head_len == 0)
        return;
    uint64_t length = framing->is_chunked ? BODY_STREAM_UNKNOWN_LENGTH : framing->length;
    struct http1_body *body =
        (struct http1_body *)body_stream_new(request, &source, sizeof(*body), length);
    body->connection = connection;
    body->super.wants_continue = framing->wants_continue && request->version >= HTTP_VERSION_1_1;
    connection->ignores_input = false;
}

/* ---- h2o's own errors ---- */

/* h2o answers a body that is too large, broken chunks, a broken Content-Length and an unknown
 * Expect by itself, as text. A filter puts our error body in their place. Input that is not HTTP at
 * all gets a bare 400 that passes no filter, and the connection is closed. */

struct http_errors_filter {
    h2o_filter_t super;
    struct http *http;
};

struct http_errors_stream {
    h2o_ostream_t super;
    h2o_iovec_t body;
};

/* Sends our body in place of h2o's. h2o sends its errors in one piece. */
static void http_errors_send(h2o_ostream_t *super, h2o_req_t *request, h2o_iovec_t *, size_t,
                             h2o_send_state_t state)
{
    struct http_errors_stream *stream = (struct http_errors_stream *)super;
    h2o_ostream_send_next(super, request, &stream->body, 1, state);
}

static enum reply_error http_errors_of(const h2o_req_t *request, const char **message)
{
    switch (request->res.status) {
    case 413:
        *message = HTTP_BODY_TOO_LARGE;
        return REPLY_PAYLOAD_TOO_LARGE;
    case 417:
        *message = "the only supported Expect is '100-continue'";
        return REPLY_BAD_REQUEST;
    default:
        *message = "malformed HTTP request";
        return REPLY_BAD_REQUEST;
    }
}

static void http_errors_on_answer(h2o_filter_t *super, h2o_req_t *request, h2o_ostream_t **slot)
{
    struct http *http = ((struct http_errors_filter *)super)->http;
    struct http_errors_stream *stream =
        (struct http_errors_stream *)h2o_add_ostream(request, sizeof(*stream), slot);
    const char *message;
    struct reply reply;
    enum reply_error error = http_errors_of(request, &message);
    buf_clear(http->answer);
    reply_error_body(http->answer, error, message, slice_of(NULL, 0), "");
    reply_seal(&reply, request, reply_error_status(error), http->answer);
    metrics_count_request(METRICS_NO_ROUTE, reply.status, 0);
    reply.origin = cors_origin(&http->process->config, request, false);
    reply_describe(&reply, request);
    stream->super.do_send = http_errors_send;
    stream->body = reply.body;
    if (!http_is_version_2(request))
        http_linger(http, http_socket_of(request), 1);
    h2o_setup_next_ostream(request, &stream->super.next);
}

void http1_register(struct http *http, h2o_pathconf_t *path, h2o_pathconf_t *fallback)
{
    struct http_errors_filter *filter =
        (struct http_errors_filter *)h2o_create_filter(fallback, sizeof(*filter));
    filter->super.on_setup_ostream = http_errors_on_answer;
    filter->http = http;
    h2o_create_logger(path, sizeof(h2o_logger_t))->log_access = http1_on_request_end;
    h2o_create_logger(fallback, sizeof(h2o_logger_t))->log_access = http1_on_request_end;
}

/* ---- time limits ---- */

/* h2o's timestamps show what a request is doing. They are of the wall clock, so a clock that jumps
 * may cost a slow client its connection, or give it more time once. */

static struct timeval http1_now(struct http *http)
{
    return *h2o_get_timestamp(&http->context, NULL, NULL);
}

static uint64_t http1_age_ms(struct http *http, struct timeval since)
{
    struct timeval now = http1_now(http);
    int64_t age_ms =
        (now.tv_sec - since.tv_sec) * INT64_C(1000) + (now.tv_usec - since.tv_usec) / 1000;
    return age_ms > 0 ? (uint64_t)age_ms : 0;
}

/* bytes: what has arrived of the request. */
static bool http1_is_late(struct http *http, const h2o_req_t *request, uint64_t bytes)
{
    return http1_age_ms(http, request->timestamps.request_begin_at) > http_request_ms(bytes);
}

static bool http1_is_not_taken(struct http *http, const h2o_req_t *request)
{
    if (request->timestamps.response_start_at.tv_sec == 0)
        return false; /* the handler has it, and its own deadline */
    /* An answer whose length is not known is a stream, and may last. */
    uint64_t bytes = request->res.status != 304 ? request->res.content_length : 0;
    return bytes != SIZE_MAX &&
           http1_age_ms(http, request->timestamps.response_start_at) > http_answer_ms(bytes);
}

static void http1_shut(const h2o_req_t *request, int how)
{
    shutdown(h2o_socket_get_fd(http_socket_of(request)), how);
}

/* Counts from the last answer, or from the accept. h2o's own timeout would keep running while the
 * next request arrives. */
static bool http1_is_idle_too_long(struct http *http, const h2o_req_t *request)
{
    const h2o_socket_t *socket = http_socket_of(request);
    struct http_connection *connection = socket->on_close.data;
    uint64_t now_ns = clock_boot_ns();
    if (socket->bytes_written == 0)
        return http1_age_ms(http, request->conn->connected_at) > HTTP_REQUEST_MS;
    if (connection->idle_written == socket->bytes_written)
        return now_ns - connection->idle_since_ns >
               http->process->config.limits.idle_timeout_ms * NS_PER_MS;
    connection->idle_written = socket->bytes_written;
    connection->idle_since_ns = now_ns;
    return false;
}

static int http1_sweep_one(h2o_req_t *request, void *arg)
{
    if (request->timestamps.request_begin_at.tv_sec == 0) {
        if (http1_is_idle_too_long(arg, request))
            http1_shut(request, SHUT_RDWR);
        return 0;
    }
    body_stream_sweep(request);
    if (request->processed_at.at.tv_sec == 0
            ? http1_is_late(arg, request, http_socket_of(request)->input->size)
            : http1_is_not_taken(arg, request))
        http1_shut(request, SHUT_RDWR);
    return 0;
}

void http1_sweep(struct http *http)
{
    http->config.http1.callbacks.foreach_request(&http->context, http1_sweep_one, http);
}

static int http1_close_if_idle(h2o_req_t *request, void *)
{
    /* A request that has arrived meanwhile is still read and answered. */
    if (request->timestamps.request_begin_at.tv_sec == 0)
        http1_shut(request, SHUT_RD);
    return 0;
}

void http1_close_idle(struct http *http)
{
    http->config.http1.callbacks.foreach_request(&http->context, http1_close_if_idle, http);
}
