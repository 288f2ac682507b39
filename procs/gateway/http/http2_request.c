/* http2_request.c - see http2_private.h: from a stream's frames to a request that can start.
 *
 * An ordinary body is collected here. If it is too large, or there is no room for it, the rest is
 * dropped and the complete request gets its answer. Clients take an earlier reset for a passing
 * fault, and send the body again. Nobody has seen a token by then, so the bodies of a connection
 * are bounded together.
 *
 * A streamed body (body_stream.h) goes to its handler, which starts after the head. The stream's
 * window is the back pressure, so the other streams of the connection are not held up.
 */
#include "base/check.h"
#include "procs/gateway/http/body_stream_private.h"
#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/h2o/http_room.h"
#include "procs/gateway/http/http2_private.h"
#include "procs/gateway/http/http2_session.h"
#include "procs/gateway/http/http_text.h"
#include "shm/metrics.h"

#define HTTP2_CONNECTION_PART 4 /* of the room of all bodies, for those of one connection */

static void http2_request_start(struct http2_stream *stream)
{
    stream->request.entity = h2o_iovec_init(stream->body.data, stream->body.len);
    http2_stream_enter(stream, HTTP2_STARTED);
    http2_stream_queue(stream, &stream->session->ready);
}

/* Widens the stream's window to `bytes`, if that is worth a frame. */
static void http2_request_widen(struct http2_stream *stream, size_t bytes, size_t worth_bytes)
{
    nghttp2_session *framing = stream->session->framing;
    /* nghttp2 adds our initial window only when the client has acknowledged it. */
    int64_t window =
        (int64_t)nghttp2_session_get_stream_local_window_size(framing, stream->id) +
        BODY_STREAM_WINDOW_BYTES -
        nghttp2_session_get_local_settings(framing, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE);
    int64_t more = (int64_t)bytes - window;
    if (more < (int64_t)worth_bytes)
        return;
    CHECK(nghttp2_submit_window_update(framing, 0, stream->id, (int32_t)more) == 0);
    http2_wake(stream->session);
}

/* ---- refusing -------------------------------------------------------------------------------- */

static void http2_request_refuse(struct http2_stream *stream, enum reply_error error,
                                 const char *message)
{
    if (stream->refusal.message == NULL)
        stream->refusal = (struct body_stream_fault){error, message};
    stream->session->arriving_bytes -= stream->body.len;
    buf_fini(&stream->body);
}

void http2_refuse(h2o_req_t *request)
{
    struct http2_stream *stream = http2_stream_of(request);
    if (stream->phase == HTTP2_BODY)
        http2_request_refuse(stream, REPLY_RATE_LIMITED, HTTP_TOO_MANY_BODIES);
}

void http2_request_time_out(struct http2_stream *stream)
{
    http2_request_refuse(stream, REPLY_BAD_REQUEST, HTTP_BODY_TOO_SLOW);
    http2_request_start(stream);
    http2_wake(stream->session);
}

bool http2_answer_refused(struct http *http, h2o_req_t *request)
{
    const struct body_stream_fault *refusal = &http2_stream_of(request)->refusal;
    struct reply reply;
    if (refusal->message == NULL)
        return false;
    buf_clear(http->answer);
    reply_error_body(http->answer, refusal->error, refusal->message, slice_of(NULL, 0), "");
    reply_seal(&reply, request, reply_error_status(refusal->error), http->answer);
    metrics_count_request(METRICS_NO_ROUTE, reply.status, 0);
    reply.retry_after_s = refusal->error == REPLY_RATE_LIMITED ? 1 : 0;
    reply.origin = cors_origin(&http->process->config, request, false);
    reply_send(&reply, request);
    return true;
}

/* ---- streamed bodies ------------------------------------------------------------------------- */

static void http2_request_invite(struct body_stream *body_stream)
{
    static const nghttp2_nv status = {(uint8_t *)":status", (uint8_t *)"100", 7, 3, 0};
    struct http2_stream *stream = http2_stream_of(body_stream->request);
    nghttp2_session *framing = stream->session->framing;
    if (stream->is_closed)
        return;
    if (body_stream->wants_continue) {
        CHECK(nghttp2_submit_headers(framing, 0, stream->id, NULL, &status, 1, NULL) == 0);
        http2_wake(stream->session);
    }
    body_stream->wants_continue = false;
    http2_request_widen(stream, body_stream_space(body_stream), BODY_STREAM_WINDOW_BYTES / 4);
}

static bool http2_request_is_streamed(const struct http2_stream *stream)
{
    const h2o_iovec_t method = stream->request.input.method, path = stream->request.input.path;
    return stream->session->http->hooks.streams_body(slice_of(method.base, method.len),
                                                     slice_of(path.base, path.len));
}

static void http2_request_open_body_stream(struct http2_stream *stream)
{
    static const struct body_stream_source source = {.invite = http2_request_invite};
    h2o_req_t *request = &stream->request;
    uint64_t length = stream->head.has_length ? stream->head.length : BODY_STREAM_UNKNOWN_LENGTH;
    stream->body_stream = body_stream_new(request, &source, sizeof(struct body_stream), length);
    stream->body_stream->wants_continue =
        http_text_is(http_header(request, "expect"), "100-continue");
}

/* ---- ordinary bodies ------------------------------------------------------------------------- */

uint64_t http2_body_bytes(const h2o_req_t *request)
{
    return http2_stream_of(request)->body.len;
}

static uint64_t http2_connection_room(const struct http *http)
{
    uint64_t largest = http->config.max_request_entity_size;
    uint64_t room =
        http_room_bytes(http->process->config.limits.max_body_bytes) / HTTP2_CONNECTION_PART;
    return room > largest ? room : largest;
}

static void http2_request_collect(struct http2_stream *stream, struct slice bytes)
{
    struct http2_session *session = stream->session;
    stream->arrived += bytes.len;
    if (stream->refusal.message != NULL)
        return;
    if (buf_append(&stream->body, bytes.data, bytes.len) != 0) {
        http2_request_refuse(stream, REPLY_PAYLOAD_TOO_LARGE, HTTP_BODY_TOO_LARGE);
        return;
    }
    session->arriving_bytes += bytes.len;
    if (session->arriving_bytes > http2_connection_room(session->http))
        http2_refuse(&stream->request);
}

/* ---- frames ---------------------------------------------------------------------------------- */

static void http2_request_on_head(struct http2_stream *stream, bool is_complete)
{
    const struct http2_head *head = &stream->head;
    if (!http2_head_end(head, &stream->request)) {
        http2_stream_reset(stream, NGHTTP2_PROTOCOL_ERROR);
    } else if (head->refusal != NULL) {
        http2_request_refuse(stream, REPLY_BAD_REQUEST, head->refusal);
        http2_request_start(stream);
    } else if ((!is_complete || head->length > 0) && http2_request_is_streamed(stream)) {
        http2_request_open_body_stream(stream);
        http2_request_start(stream);
    } else {
        http2_stream_enter(stream, HTTP2_BODY);
    }
}

static void http2_request_on_end(struct http2_stream *stream)
{
    if (stream->body_stream != NULL)
        body_stream_end(stream->body_stream);
    else if (stream->phase != HTTP2_BODY)
        return; /* it was refused early */
    else if (stream->head.has_length && stream->arrived != stream->head.length)
        http2_stream_reset(stream, NGHTTP2_PROTOCOL_ERROR);
    else
        http2_request_start(stream);
}

static int http2_on_begin_headers(nghttp2_session *framing, const nghttp2_frame *frame, void *arg)
{
    (void)framing;
    if (frame->headers.cat == NGHTTP2_HCAT_REQUEST)
        http2_answer_open(http2_stream_new(arg, frame->hd.stream_id));
    return 0;
}

static int http2_on_field(nghttp2_session *framing, const nghttp2_frame *frame, const uint8_t *name,
                          size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags,
                          void *arg)
{
    struct http2_stream *stream = http2_stream_find(arg, frame->hd.stream_id);
    (void)framing;
    (void)flags;
    if (stream == NULL)
        return 0;
    bool is_valid = stream->phase == HTTP2_HEAD
                        ? http2_head_add(&stream->head, &stream->request, slice_of(name, name_len),
                                         slice_of(value, value_len))
                        : http2_head_allows_trailer(slice_of(name, name_len));
    if (!is_valid)
        http2_stream_reset(stream, NGHTTP2_PROTOCOL_ERROR);
    return 0;
}

static int http2_on_data(nghttp2_session *framing, uint8_t flags, int32_t id, const uint8_t *data,
                         size_t len, void *arg)
{
    struct http2_stream *stream = http2_stream_find(arg, id);
    (void)flags;
    if (stream != NULL && stream->body_stream != NULL)
        body_stream_add(stream->body_stream, slice_of(data, len));
    else if (stream != NULL && stream->phase == HTTP2_BODY)
        http2_request_collect(stream, slice_of(data, len));
    /* The connection's window is returned at once, so that no stream can use it up. */
    return nghttp2_session_consume_connection(framing, len) == 0 ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

static int http2_on_frame(nghttp2_session *framing, const nghttp2_frame *frame, void *arg)
{
    const bool is_data = frame->hd.type == NGHTTP2_DATA;
    const bool is_last = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    struct http2_stream *stream = http2_stream_find(arg, frame->hd.stream_id);
    (void)framing;
    if (stream == NULL || (!is_data && frame->hd.type != NGHTTP2_HEADERS))
        return 0;
    if (stream->phase == HTTP2_HEAD)
        http2_request_on_head(stream, is_last);
    else if (!is_data && !is_last) /* trailers must end the request */
        http2_stream_reset(stream, NGHTTP2_PROTOCOL_ERROR);
    if (stream->is_closed)
        return 0;
    if (is_last)
        http2_request_on_end(stream);
    else if (is_data && stream->phase == HTTP2_BODY)
        http2_request_widen(stream, HTTP2_WINDOW_BYTES, HTTP2_WINDOW_BYTES / 2);
    else if (is_data && stream->body_stream != NULL && body_stream_space(stream->body_stream) > 0)
        http2_request_invite(
            stream->body_stream); /* padding uses the window, but no handler takes it */
    return 0;
}

void http2_request_set_callbacks(nghttp2_session_callbacks *callbacks)
{
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, http2_on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, http2_on_field);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, http2_on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, http2_on_frame);
}
