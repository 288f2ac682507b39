/* http2.c - moves bytes between the socket and nghttp2, and decides when streams and connections
 * end. */
#include "procs/gateway/http/http2.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "shm/pages/rate.h"

#define HTTP2_READ_BYTES (16u << 10)     /* input read between two rounds of output */
#define HTTP2_BACKLOG_BYTES (256u << 10) /* pending output; above that, nothing is read */
#define HTTP2_OUTPUT_BYTES (8u << 20)    /* the backlog, and the heads of all open streams */
#define HTTP2_STOP_NOTICE_MS 1000 /* grace period for requests sent before our GOAWAY arrived */

/* A larger field ends the connection in nghttp2. A proxy that knows this refuses only the request
 * that has one. */
#define HTTP2_HEADER_LIST_BYTES (64u << 10)

static struct http2_session *http2_session_at(h2o_linklist_t *link)
{
    return H2O_STRUCT_FROM_MEMBER(struct http2_session, link, link);
}

/* ---- the end of streams and connections ---- */

static void http2_close(struct http2_session *session)
{
    h2o_linklist_t *streams = &session->streams;
    /* Freeing one request may answer another. */
    for (h2o_linklist_t *at = streams->next; at != streams; at = at->next)
        http2_stream_at(at)->is_closed = true;
    while (!h2o_linklist_is_empty(streams))
        http2_stream_free(http2_stream_at(streams->next));
    nghttp2_session_del(session->framing);
    h2o_timeout_unlink(&session->wake);
    h2o_linklist_unlink(&session->link);
    buf_fini(&session->output);
    h2o_socket_close(session->socket);
    free(session);
}

static bool http2_is_finished(const struct http2_session *session)
{
    return !nghttp2_session_want_read(session->framing) &&
           !nghttp2_session_want_write(session->framing);
}

/* The streams that are open continue. The client may repeat later ones on another connection. */
static void http2_go_away(struct http2_session *session, nghttp2_error_code code)
{
    if (session->has_goaway)
        return;
    session->has_goaway = true;
    int32_t last = nghttp2_session_get_last_proc_stream_id(session->framing);
    CHECK(nghttp2_submit_goaway(session->framing, 0, last, code, NULL, 0) == 0);
    http2_wake(session);
}

/* nghttp2 limits only the resets that it receives. A client can make us send them instead, with a
 * bad frame for each stream (CVE-2025-8671). */
static void http2_count_reset(struct http2_session *session)
{
    static const struct rate_limit limit = {HTTP2_RESETS_PER_S, HTTP2_RESETS_BURST};
    uint64_t wait_ns;
    if (!rate_advance(&session->resets, &limit, 1, clock_boot_ns(), &wait_ns))
        http2_go_away(session, NGHTTP2_ENHANCE_YOUR_CALM);
}

/* A client that has its answer is asked to stop sending (RFC 9113, 8.1). That waits a moment,
 * because curl 7.88 drops an answer that arrives together with the reset. */
static void http2_on_cut(h2o_timeout_entry_t *entry)
{
    struct http2_stream *stream = H2O_STRUCT_FROM_MEMBER(struct http2_stream, cut, entry);
    if (!stream->is_closed)
        http2_stream_reset(stream, NGHTTP2_NO_ERROR);
}

static int http2_on_frame_sent(nghttp2_session *framing, const nghttp2_frame *frame, void *arg)
{
    struct http2_session *session = arg;
    const int32_t id = frame->hd.stream_id;
    if (frame->hd.type == NGHTTP2_RST_STREAM && frame->rst_stream.error_code != NGHTTP2_NO_ERROR)
        http2_count_reset(session);
    if ((frame->hd.type != NGHTTP2_DATA && frame->hd.type != NGHTTP2_HEADERS) ||
        (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0)
        return 0;
    struct http2_stream *stream = http2_stream_find(session, id);
    if (stream == NULL)
        return 0;
    stream->is_sent = true;
    http2_stream_queue(stream, &session->framed);
    if (nghttp2_session_get_stream_remote_close(framing, id) == 0) {
        stream->cut.cb = http2_on_cut;
        h2o_timeout_link(session->http->loop, &session->http->cut_timeout, &stream->cut);
    }
    return 0;
}

/* A stream whose answer is complete stays until that was written, so that it keeps its deadline. */
static int http2_on_stream_closed(nghttp2_session *, int32_t id, uint32_t, void *arg)
{
    struct http2_session *session = arg;
    struct http2_stream *stream = http2_stream_find(session, id);
    if (stream == NULL)
        return 0;
    stream->is_closed = true;
    if (!stream->is_sent || !h2o_linklist_is_linked(&stream->line))
        http2_stream_queue(stream, &session->closed);
    return 0;
}

/* ---- moving bytes ---- */

/* Adds nghttp2's frames to the output: DATA as far as it fits, and all others. False: the
 * connection cannot continue. */
static bool http2_gather(struct http2_session *session)
{
    for (;;) {
        const uint8_t *bytes;
        ssize_t len = nghttp2_session_mem_send(session->framing, &bytes);
        if (len <= 0)
            return len == 0;
        if (buf_append(&session->output, bytes, (size_t)len) != 0)
            return false;
    }
}

/* Starts and frees requests until nothing is left to do. Frames go first, so that a request never
 * starts if a reset or a GOAWAY tells the client that it did not, and nghttp2 is done with the
 * headers of a request that is freed. */
static bool http2_settle(struct http2_session *session)
{
    while (http2_gather(session)) {
        struct http2_stream *stream = http2_stream_dequeue(&session->closed);
        if (stream != NULL) {
            http2_stream_free(stream);
        } else if (h2o_linklist_is_empty(&session->ready)) {
            h2o_timeout_unlink(&session->wake);
            return true;
        } else {
            while ((stream = http2_stream_dequeue(&session->ready)) != NULL)
                h2o_process_request(&stream->request);
        }
    }
    return false;
}

static bool http2_has_backlog(const struct http2_session *session)
{
    return session->output.len >= HTTP2_BACKLOG_BYTES || session->stream_count > 2 * HTTP2_STREAMS;
}

/* Gives nghttp2 the next part of the input, if it may have more. False: a fatal error. */
static bool http2_receive(struct http2_session *session)
{
    h2o_buffer_t **input = &session->socket->input;
    size_t len = (*input)->size < HTTP2_READ_BYTES ? (*input)->size : HTTP2_READ_BYTES;
    if (len == 0 || http2_has_backlog(session))
        return true;
    if (nghttp2_session_mem_recv(session->framing, (uint8_t *)(*input)->bytes, len) < 0)
        return false;
    h2o_buffer_consume(input, len);
    return true;
}

static void http2_on_read(h2o_socket_t *socket, const char *error);
static void http2_on_written(h2o_socket_t *socket, const char *error);

/* TLS copies the bytes, so the output is free again at once. */
static void http2_write(struct http2_session *session)
{
    h2o_iovec_t bytes = h2o_iovec_init(session->output.data, session->output.len);
    h2o_linklist_insert_list(&session->written, &session->framed);
    h2o_socket_write(session->socket, &bytes, 1, http2_on_written);
    buf_clear(&session->output);
}

/* Does all that can be done now. The session may be freed by this. */
static void http2_run(struct http2_session *session)
{
    h2o_socket_t *socket = session->socket;
    do {
        if (!http2_receive(session) || !http2_settle(session)) {
            http2_close(session);
            return;
        }
    } while (socket->input->size > 0 && !http2_has_backlog(session));
    if (socket->input->size > 0)
        h2o_socket_read_stop(socket);
    else if (!h2o_socket_is_reading(socket))
        h2o_socket_read_start(socket, http2_on_read);
    if (h2o_socket_is_writing(socket))
        return;
    if (session->output.len > 0 || !h2o_linklist_is_empty(&session->framed)) {
        http2_write(session);
    } else if (http2_is_finished(session)) {
        http_linger(session->http, socket, 1); /* or unread frames could destroy our GOAWAY */
        http2_close(session);
    }
}

static void http2_on_wake(h2o_timeout_entry_t *entry)
{
    http2_run(H2O_STRUCT_FROM_MEMBER(struct http2_session, wake, entry));
}

static void http2_on_ready(h2o_socket_t *socket, const char *error)
{
    if (error != NULL)
        http2_close(socket->data);
    else
        http2_run(socket->data);
}

static void http2_on_read(h2o_socket_t *socket, const char *error)
{
    struct http2_session *session = socket->data;
    session->has_read = true;
    session->idle_ms = 0;
    http2_on_ready(socket, error);
}

static void http2_on_written(h2o_socket_t *socket, const char *error)
{
    struct http2_session *session = socket->data;
    struct http2_stream *stream;
    if (error != NULL) {
        http2_close(session);
        return;
    }
    while ((stream = http2_stream_dequeue(&session->written)) != NULL) {
        if (stream->is_closed)
            http2_stream_free(stream);
        else if (!stream->is_final)
            h2o_proceed_response(&stream->request);
    }
    /* The next write waits for the next turn of the loop, or a fast client would hold it. */
    if (session->output.len > 0 || socket->input->size > 0 ||
        !h2o_linklist_is_empty(&session->framed) || nghttp2_session_want_write(session->framing))
        h2o_socket_notify_write(socket, http2_on_ready);
    else if (http2_is_finished(session))
        http2_wake(session);
}

/* ---- opening ---- */

static void http2_open_framing(struct http2_session *session)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, HTTP2_STREAMS},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, BODY_STREAM_WINDOW_BYTES},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, HTTP2_HEADER_LIST_BYTES}};
    nghttp2_session_callbacks *callbacks;
    nghttp2_option *options;
    CHECK(nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&options) == 0);
    http2_request_set_callbacks(callbacks);
    http2_answer_set_callbacks(callbacks);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, http2_on_frame_sent);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, http2_on_stream_closed);
    nghttp2_option_set_no_auto_window_update(options, 1);
    nghttp2_option_set_no_http_messaging(options, 1); /* http2_stream.c checks the fields */
    /* A library without the fixes for CVE-2023-44487 and CVE-2024-28182 lacks these two. */
    nghttp2_option_set_stream_reset_rate_limit(options, HTTP2_RESETS_BURST, HTTP2_RESETS_PER_S);
    nghttp2_option_set_max_continuations(options, HTTP2_CONTINUATIONS);
    CHECK(nghttp2_session_server_new2(&session->framing, callbacks, session, options) == 0);
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    CHECK(nghttp2_submit_settings(session->framing, 0, settings,
                                  sizeof(settings) / sizeof(settings[0])) == 0);
    CHECK(nghttp2_session_set_local_window_size(session->framing, 0, 0, HTTP2_WINDOW_BYTES) == 0);
}

static h2o_socket_t *http2_socket_of(h2o_conn_t *conn)
{
    return ((struct http2_session *)conn)->socket;
}

void http2_accept(h2o_accept_ctx_t *accept, h2o_socket_t *socket)
{
    /* Only h2o's own handlers and loggers, which we do not use, need the other callbacks. */
    static const h2o_conn_callbacks_t callbacks = {.get_socket = http2_socket_of};
    const struct http_connection *connection = socket->on_close.data;
    CHECK(socket->ssl != NULL);
    h2o_conn_t *conn = h2o_create_connection(sizeof(struct http2_session), accept->ctx,
                                             accept->hosts, connection->accepted_at, &callbacks);
    struct http2_session *session = (struct http2_session *)conn;
    *session = (struct http2_session){.super = *conn,
                                      .http = connection->http,
                                      .socket = socket,
                                      .wake.cb = http2_on_wake,
                                      .has_read = socket->input->size > 0};
    buf_init(&session->output, HTTP2_OUTPUT_BYTES);
    h2o_linklist_init_anchor(&session->streams);
    h2o_linklist_init_anchor(&session->ready);
    h2o_linklist_init_anchor(&session->framed);
    h2o_linklist_init_anchor(&session->written);
    h2o_linklist_init_anchor(&session->closed);
    h2o_linklist_insert(&session->http->sessions, &session->link);
    http2_open_framing(session);
    socket->data = session;
    h2o_socket_read_start(socket, http2_on_read);
    http2_run(session);
}

/* ---- time limits ---- */

/* An answer of unknown length may last, and its handler watches the client until its end. */
static bool http2_answer_is_late(struct http2_stream *stream)
{
    const uint64_t length = stream->request.res.content_length;
    if (length == SIZE_MAX && !stream->is_final)
        stream->phase_ms = 0;
    return stream->phase_ms > http_answer_ms(length != SIZE_MAX ? length : 0);
}

/* False: an incomplete head blocks the whole connection, because no other frame may come first. */
static bool http2_sweep_stream(struct http2_stream *stream)
{
    stream->phase_ms += HTTP_SWEEP_MS;
    if (stream->body_stream != NULL)
        body_stream_sweep(&stream->request);
    if (stream->phase == HTTP2_ANSWER && http2_answer_is_late(stream))
        http2_stream_reset(stream, NGHTTP2_CANCEL);
    else if (stream->phase == HTTP2_BODY && !stream->is_closed &&
             stream->phase_ms > http_request_ms(stream->arrived))
        http2_request_time_out(stream);
    return stream->phase != HTTP2_HEAD || stream->phase_ms <= HTTP_REQUEST_MS;
}

/* False: the connection has to be closed at once. */
static bool http2_sweep_session(struct http2_session *session)
{
    h2o_linklist_t *streams = &session->streams;
    uint64_t idle_max_ms = session->http->process->config.limits.idle_timeout_ms;
    buf_shrink(&session->output, 0);
    for (h2o_linklist_t *at = streams->next; at != streams; at = at->next) {
        if (!http2_sweep_stream(http2_stream_at(at)))
            return false;
    }
    if (session->stream_count > 0)
        return true;
    if (http2_is_finished(session))
        return false; /* the client does not read our last frames */
    session->idle_ms += HTTP_SWEEP_MS;
    if (!session->has_read && idle_max_ms > HTTP_REQUEST_MS)
        idle_max_ms = HTTP_REQUEST_MS;
    if (session->idle_ms >= idle_max_ms + HTTP_SWEEP_MS) /* the first sweep may come at once */
        http2_go_away(session, NGHTTP2_NO_ERROR);
    return true;
}

void http2_sweep(struct http *http)
{
    for (h2o_linklist_t *at = http->sessions.next, *next; at != &http->sessions; at = next) {
        next = at->next;
        if (!http2_sweep_session(http2_session_at(at)))
            http2_close(http2_session_at(at));
    }
}

void http2_drain(struct http *http)
{
    const uint64_t now_ns = clock_boot_ns();
    for (h2o_linklist_t *at = http->sessions.next; at != &http->sessions; at = at->next) {
        struct http2_session *session = http2_session_at(at);
        if (session->notice_ns == 0) {
            session->notice_ns = now_ns;
            CHECK(nghttp2_submit_shutdown_notice(session->framing) == 0);
            http2_wake(session);
        } else if (now_ns - session->notice_ns >= HTTP2_STOP_NOTICE_MS * NS_PER_MS) {
            http2_go_away(session, NGHTTP2_NO_ERROR);
        }
    }
}

void http2_each_request(struct http *http, void (*visit)(h2o_req_t *request, void *arg), void *arg)
{
    for (h2o_linklist_t *at = http->sessions.next; at != &http->sessions; at = at->next) {
        h2o_linklist_t *streams = &http2_session_at(at)->streams;
        for (h2o_linklist_t *link = streams->next; link != streams; link = link->next)
            visit(&http2_stream_at(link)->request, arg);
    }
}
