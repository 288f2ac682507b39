/* http1_body.c - see http1_body.h. The head stays at the front of the socket's buffer, because
 * h2o removes it after the answer. The body is cut out after it, so that the next request follows
 * the head as h2o expects. */
#include "procs/gateway/http/h2o/http1_body.h"

#include "procs/gateway/http/body_stream_private.h"
#include "procs/gateway/http/chunked.h"
#include "procs/gateway/http/h2o/http_errors.h"
#include "procs/gateway/http/h2o/private.h"
#include "procs/gateway/http/tcp.h"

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
    return H2O_STRUCT_FROM_MEMBER(struct http1_body, super.link, connection->inflows.next);
}

/* ---- reading --------------------------------------------------------------------------------- */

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
    return http->body_stream_room <= BODY_STREAM_ROOM_BYTES / 8;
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

/* ---- the answer ------------------------------------------------------------------------------ */

/* One of h2o's sockets has one write at a time. */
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
    connection->is_deaf = false;
}
