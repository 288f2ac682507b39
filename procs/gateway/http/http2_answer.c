/* http2_answer.c - see http2_private.h: from h2o's answer to a stream's frames.
 *
 * The handler's pieces stay where they are until the client's windows and the socket take them. The
 * handler is asked for more when the last of them was written.
 */
#include "base/check.h"
#include "procs/gateway/http/http2_private.h"
#include "procs/gateway/http/http2_session.h"
#include "procs/gateway/http/tcp.h"

#define HTTP2_FRAME_HEAD_BYTES 9
#define HTTP2_WRITE_BYTES (112u << 10) /* no DATA frame is added to so much output */
#define HTTP2_OWN_FIELDS 4             /* :status, server, date and content-length */

/* ---- DATA frames ----------------------------------------------------------------------------- */

/* Says how long the next frame is. http2_on_data_frame copies its bytes. */
static ssize_t http2_measure_data(nghttp2_session *framing, int32_t id, uint8_t *unused,
                                  size_t room, uint32_t *flags, nghttp2_data_source *source,
                                  void *arg)
{
    struct http2_session *session = arg;
    const struct http2_stream *stream = http2_stream_find(session, id);
    (void)framing;
    (void)unused;
    (void)source;
    if (stream == NULL || (stream->unsent == 0 && !stream->is_final))
        return NGHTTP2_ERR_DEFERRED;
    if (h2o_socket_is_writing(session->socket) || session->output.len >= HTTP2_WRITE_BYTES)
        return NGHTTP2_ERR_PAUSE;
    *flags = NGHTTP2_DATA_FLAG_NO_COPY;
    if (stream->unsent > room)
        return (ssize_t)room;
    *flags |= stream->is_final ? NGHTTP2_DATA_FLAG_EOF : 0;
    return (ssize_t)stream->unsent;
}

static int http2_on_data_frame(nghttp2_session *framing, nghttp2_frame *frame, const uint8_t *head,
                               size_t len, nghttp2_data_source *source, void *arg)
{
    struct http2_session *session = arg;
    struct http2_stream *stream = http2_stream_find(session, frame->hd.stream_id);
    (void)framing;
    (void)source;
    CHECK(buf_append(&session->output, head, HTTP2_FRAME_HEAD_BYTES) == 0);
    stream->unsent -= len;
    stream->request.bytes_sent += len;
    while (len > 0) {
        h2o_iovec_t *piece = &stream->pieces.entries[stream->next_piece];
        size_t part = piece->len < len ? piece->len : len;
        CHECK(buf_append(&session->output, piece->base, part) == 0);
        *piece = h2o_iovec_init(piece->base + part, piece->len - part);
        stream->next_piece += piece->len == 0;
        len -= part;
    }
    if (stream->unsent == 0)
        http2_stream_queue(stream, &session->framed);
    return 0;
}

void http2_answer_set_callbacks(nghttp2_session_callbacks *callbacks)
{
    nghttp2_session_callbacks_set_send_data_callback(callbacks, http2_on_data_frame);
}

/* ---- h2o's side ------------------------------------------------------------------------------ */

/* nghttp2 borrows both strings until it has made the frame. The name is in lower case. */
static nghttp2_nv http2_field(const h2o_iovec_t *name, h2o_iovec_t value)
{
    return (nghttp2_nv){(uint8_t *)name->base, (uint8_t *)value.base, name->len, value.len,
                        NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE};
}

/* snprintf would take 3 % of the time of a GET. */
static h2o_iovec_t http2_digits(h2o_mem_pool_t *pool, uint64_t number)
{
    const size_t room = sizeof(H2O_UINT64_LONGEST_STR);
    char *end = (char *)h2o_mem_alloc_pool(pool, room) + room, *first = end;
    do {
        *--first = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    return h2o_iovec_init(first, (size_t)(end - first));
}

static void http2_answer_begin(struct http2_stream *stream)
{
    static const nghttp2_data_provider body = {.read_callback = http2_measure_data};
    const h2o_res_t *answer = &stream->request.res;
    h2o_mem_pool_t *pool = &stream->request.pool;
    h2o_context_t *context = stream->session->super.ctx;
    h2o_timestamp_t now;
    h2o_get_timestamp(context, pool, &now);

    nghttp2_nv *fields =
        h2o_mem_alloc_pool(pool, (HTTP2_OWN_FIELDS + answer->headers.size) * sizeof(*fields));
    size_t count = 0;
    fields[count++] =
        http2_field(&H2O_TOKEN_STATUS->buf, http2_digits(pool, (uint64_t)answer->status));
    fields[count++] = http2_field(&H2O_TOKEN_SERVER->buf, context->globalconf->server_name);
    fields[count++] = http2_field(&H2O_TOKEN_DATE->buf,
                                  h2o_iovec_init(now.str->rfc1123, H2O_TIMESTR_RFC1123_LEN));
    for (size_t i = 0; i < answer->headers.size; i++) {
        const h2o_header_t *header = &answer->headers.entries[i];
        fields[count] = http2_field(header->name, header->value);
        /* A handler's strings need not outlive h2o_send. */
        fields[count++].flags = h2o_iovec_is_token(header->name) ? NGHTTP2_NV_FLAG_NO_COPY_NAME : 0;
    }
    if (answer->content_length != SIZE_MAX)
        fields[count++] =
            http2_field(&H2O_TOKEN_CONTENT_LENGTH->buf, http2_digits(pool, answer->content_length));
    bool has_body = stream->unsent > 0 || !stream->is_final;
    CHECK(nghttp2_submit_response(stream->session->framing, stream->id, fields, count,
                                  has_body ? &body : NULL) == 0);
    http2_stream_enter(stream, HTTP2_ANSWER);
}

static void http2_answer_send(h2o_ostream_t *output, h2o_req_t *request, h2o_iovec_t *pieces,
                              size_t count, h2o_send_state_t state)
{
    struct http2_stream *stream = http2_stream_of(request);
    struct http2_session *session = stream->session;
    (void)output;
    if (stream->is_closed)
        return;
    if (state == H2O_SEND_STATE_ERROR) {
        http2_stream_reset(stream, NGHTTP2_INTERNAL_ERROR);
        return;
    }
    CHECK(stream->unsent == 0);
    h2o_vector_reserve(&request->pool, &stream->pieces, count);
    stream->pieces.size = stream->next_piece = 0;
    for (size_t i = 0; i < count; i++) {
        if (pieces[i].len > 0)
            stream->pieces.entries[stream->pieces.size++] = pieces[i];
        stream->unsent += pieces[i].len;
    }
    stream->is_final = state == H2O_SEND_STATE_FINAL;
    if (stream->phase != HTTP2_ANSWER)
        http2_answer_begin(stream);
    else /* it fails if nghttp2 has not yet found the stream without data, and that is fine */
        nghttp2_session_resume_data(session->framing, stream->id);
    if (stream->unsent == 0 && !stream->is_final)
        http2_stream_queue(stream, &session->framed);
    http2_wake(session);
}

void http2_answer_open(struct http2_stream *stream)
{
    stream->output.do_send = http2_answer_send;
}

void http2_abort(h2o_req_t *request)
{
    http2_stream_reset(http2_stream_of(request), NGHTTP2_CANCEL);
}

/* While a closed window holds this stream up, the client may still acknowledge other frames. */
uint64_t http2_taken(h2o_req_t *request)
{
    struct http2_stream *stream = http2_stream_of(request);
    const struct http2_session *session = stream->session;
    nghttp2_session *framing = session->framing;
    bool is_held = stream->unsent > 0 && request->bytes_sent == stream->taken_at_bytes &&
                   (nghttp2_session_get_stream_remote_window_size(framing, stream->id) <= 0 ||
                    nghttp2_session_get_remote_window_size(framing) <= 0);
    if (!is_held)
        stream->taken = tcp_acknowledged(h2o_socket_get_fd(session->socket));
    stream->taken_at_bytes = request->bytes_sent;
    return stream->taken;
}
