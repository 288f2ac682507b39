/* http2_stream.c - the life of a stream, its head, its answer, and the frames of its request. */
#include "procs/gateway/http/http2_stream.h"

#include <stdlib.h>

#include <nghttp2/nghttp2.h>

#include "base/check.h"
#include "base/decimal.h"
#include "base/limits.h"
#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/h2o_private.h"
#include "procs/gateway/http/tcp.h"
#include "shm/pages/metrics.h"

#define HTTP2_FIELD_EXTRA_BYTES 4 /* ": " and CR LF, as over HTTP/1 */

#define HTTP2_FRAME_HEAD_BYTES 9
#define HTTP2_WRITE_BYTES (112u << 10) /* no DATA frame is added beyond this output */
#define HTTP2_OWN_FIELDS 4             /* :status, server, date and content-length */

#define HTTP2_CONNECTION_PART 4 /* one connection gets 1/N of the memory for bodies */
#define HTTP2_DROP_TIMES 2      /* the largest body: a refused one is dropped up to this length */

/* ---- life ---- */

static struct http2_stream *http2_stream_new(struct http2_session *session, int32_t id)
{
    struct http2_stream *stream = h2o_mem_alloc(sizeof(*stream));
    memset(stream, 0, offsetof(struct http2_stream, request));
    stream->session = session;
    stream->id = id;
    buf_init(&stream->body, http_body_max(session->http));
    http_init_request(&stream->request, &session->super, &stream->output);
    stream->request.version = HTTP_VERSION_2;
    h2o_linklist_insert(&session->streams, &stream->link);
    session->stream_count++;
    CHECK(nghttp2_session_set_stream_user_data(session->framing, id, stream) == 0);
    return stream;
}

void http2_stream_free(struct http2_stream *stream)
{
    struct http2_session *session = stream->session;
    CHECK(stream->is_closed);
    if (stream->phase == HTTP2_BODY)
        session->arriving_bytes -= stream->body.len;
    h2o_dispose_request(&stream->request);
    if (h2o_linklist_is_linked(&stream->line))
        h2o_linklist_unlink(&stream->line);
    h2o_timeout_unlink(&stream->cut);
    h2o_linklist_unlink(&stream->link);
    session->stream_count--;
    session->idle_ms = 0;
    buf_fini(&stream->body);
    free(stream);
}

static void http2_stream_enter(struct http2_stream *stream, enum http2_phase phase)
{
    if (stream->phase == HTTP2_BODY)
        stream->session->arriving_bytes -= stream->body.len;
    stream->phase = phase;
    stream->phase_ms = 0;
}

void http2_stream_queue(struct http2_stream *stream, h2o_linklist_t *line)
{
    if (h2o_linklist_is_linked(&stream->line))
        h2o_linklist_unlink(&stream->line);
    h2o_linklist_insert(line, &stream->line);
}

struct http2_stream *http2_stream_dequeue(h2o_linklist_t *line)
{
    if (h2o_linklist_is_empty(line))
        return NULL;
    struct http2_stream *stream = H2O_STRUCT_FROM_MEMBER(struct http2_stream, line, line->next);
    h2o_linklist_unlink(&stream->line);
    return stream;
}

void http2_wake(struct http2_session *session)
{
    h2o_context_t *context = session->super.ctx;
    if (!h2o_timeout_is_linked(&session->wake))
        h2o_timeout_link(context->loop, &context->zero_timeout, &session->wake);
}

/* The request does not wait until the frame is sent, because the client may never read again. */
void http2_stream_reset(struct http2_stream *stream, nghttp2_error_code code)
{
    struct http2_session *session = stream->session;
    if (!stream->is_closed) {
        CHECK(nghttp2_session_set_stream_user_data(session->framing, stream->id, NULL) == 0);
        CHECK(nghttp2_submit_rst_stream(session->framing, 0, stream->id, code) == 0);
    }
    stream->is_closed = true;
    http2_stream_queue(stream, &session->closed);
    http2_wake(session);
}

/* ---- the head (RFC 9113, 8.2 and 8.3) ---- */

/* nghttp2 can check fields and lengths itself, but it answers every fault with a bare reset. Our
 * clients get a 400 that names the cause where that is possible, as they do over HTTP/1.
 *
 * HPACK can repeat a field of 4 KiB in one byte. So nothing is copied beyond LIMIT_HEADER_BYTES and
 * H2O_MAX_HEADERS, and trailers are never copied.
 */

enum http2_pseudo { HTTP2_METHOD = 1, HTTP2_SCHEME = 2, HTTP2_PATH = 4, HTTP2_AUTHORITY = 8 };

/* Counts a field. Returns whether the request is still worth keeping. */
static bool http2_head_admits(struct http2_head *head, struct slice value, size_t extra_bytes)
{
    head->bytes += value.len + extra_bytes;
    if (head->refusal != NULL)
        return false;
    if (head->bytes > LIMIT_HEADER_BYTES)
        head->refusal = HTTP_HEAD_TOO_LONG;
    else if (!nghttp2_check_header_value(value.data, value.len))
        head->refusal = "a header contains a control character";
    return head->refusal == NULL;
}

static bool http2_head_add_pseudo(struct http2_head *head, h2o_req_t *request,
                                  const h2o_token_t *token, struct slice value)
{
    h2o_iovec_t *place = NULL;
    enum http2_pseudo which;
    if (token == H2O_TOKEN_METHOD) {
        which = HTTP2_METHOD;
        place = &request->input.method;
    } else if (token == H2O_TOKEN_PATH) {
        which = HTTP2_PATH;
        place = &request->input.path;
    } else if (token == H2O_TOKEN_AUTHORITY) {
        which = HTTP2_AUTHORITY;
        place = &request->input.authority;
    } else if (token == H2O_TOKEN_SCHEME) {
        which = HTTP2_SCHEME;
    } else {
        return false;
    }
    if (head->has_regular || (head->pseudo & which) != 0 ||
        (value.len == 0 && which != HTTP2_AUTHORITY))
        return false;
    head->pseudo |= which;
    if (place != NULL && http2_head_admits(head, value, 0))
        *place = h2o_strdup(&request->pool, value.data, value.len);
    return true;
}

static bool http2_head_add_length(struct http2_head *head, struct slice value)
{
    size_t length = h2o_strtosize(value.data, value.len);
    if (length == SIZE_MAX || (head->has_length && length != head->length))
        return false;
    head->has_length = true;
    head->length = length;
    return true;
}

/* Such fields describe an HTTP/1 connection. */
static bool http2_head_forbids(const h2o_token_t *token, struct slice name, struct slice value)
{
    if (token == H2O_TOKEN_TE)
        return !http_text_is(value, "trailers");
    return token == H2O_TOKEN_CONNECTION || token == H2O_TOKEN_TRANSFER_ENCODING ||
           token == H2O_TOKEN_UPGRADE || token == H2O_TOKEN_HTTP2_SETTINGS ||
           (token == NULL && !nghttp2_check_header_name(name.data, name.len));
}

/* Copies a field into the request. False: the request is malformed; reset its stream. */
static bool http2_head_add(struct http2_head *head, h2o_req_t *request, struct slice name,
                           struct slice value)
{
    if (name.len == 0)
        return false;
    const h2o_token_t *token = h2o_lookup_token(name.data, name.len);
    if (*(const char *)name.data == ':')
        return http2_head_add_pseudo(head, request, token, value);
    head->has_regular = true;
    if (token == H2O_TOKEN_CONTENT_LENGTH)
        return http2_head_add_length(head, value);
    /* No call reads cookies, and a browser may send each one as a field of its own. */
    if (!http2_head_admits(head, value, name.len + HTTP2_FIELD_EXTRA_BYTES) ||
        token == H2O_TOKEN_COOKIE)
        return true;
    if (http2_head_forbids(token, name, value))
        return false;
    if (request->headers.size == H2O_MAX_HEADERS) {
        head->refusal = "the request has more than 100 headers";
        return true;
    }
    h2o_mem_pool_t *pool = &request->pool;
    const char *copy = h2o_strdup(pool, value.data, value.len).base;
    if (token != NULL)
        h2o_add_header(pool, &request->headers, token, NULL, copy, value.len);
    else
        h2o_add_header_by_str(pool, &request->headers, h2o_strdup(pool, name.data, name.len).base,
                              name.len, 0, NULL, copy, value.len);
    return true;
}

/* Call after the last field. False: the request is malformed. */
static bool http2_head_end(const struct http2_head *head, h2o_req_t *request)
{
    const unsigned required = HTTP2_METHOD | HTTP2_SCHEME | HTTP2_PATH;
    request->input.scheme = &H2O_URL_SCHEME_HTTPS;
    /* A refusal passes through h2o, too, which needs a method and a path. */
    if (request->input.method.base == NULL)
        request->input.method = h2o_iovec_init(H2O_STRLIT("GET"));
    if (request->input.path.base == NULL)
        request->input.path = h2o_iovec_init(H2O_STRLIT("/"));
    return (head->pseudo & required) == required;
}

static bool http2_head_allows_trailer(struct slice name)
{
    return name.len > 0 && *(const char *)name.data != ':';
}

/* ---- the answer: DATA frames ---- */

/* The handler's pieces stay where they are until the client's windows and the socket take them. The
 * handler is asked for more when the last of them was written.
 */

/* Returns the length of the next frame. http2_on_data_frame copies its bytes. */
static ssize_t http2_measure_data(nghttp2_session *, int32_t id, uint8_t *, size_t max_len,
                                  uint32_t *flags, nghttp2_data_source *, void *arg)
{
    struct http2_session *session = arg;
    const struct http2_stream *stream = http2_stream_find(session, id);
    if (stream == NULL || (stream->unsent == 0 && !stream->is_final))
        return NGHTTP2_ERR_DEFERRED;
    if (h2o_socket_is_writing(session->socket) || session->output.len >= HTTP2_WRITE_BYTES)
        return NGHTTP2_ERR_PAUSE;
    *flags = NGHTTP2_DATA_FLAG_NO_COPY;
    if (stream->unsent > max_len)
        return (ssize_t)max_len;
    *flags |= stream->is_final ? NGHTTP2_DATA_FLAG_EOF : 0;
    return (ssize_t)stream->unsent;
}

static int http2_on_data_frame(nghttp2_session *, nghttp2_frame *frame, const uint8_t *head,
                               size_t len, nghttp2_data_source *, void *arg)
{
    struct http2_session *session = arg;
    struct http2_stream *stream = http2_stream_find(session, frame->hd.stream_id);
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

/* ---- the answer: h2o's side ---- */

/* nghttp2 borrows both strings until it has made the frame. The name is in lower case. */
static nghttp2_nv http2_field(const h2o_iovec_t *name, h2o_iovec_t value)
{
    return (nghttp2_nv){(uint8_t *)name->base, (uint8_t *)value.base, name->len, value.len,
                        NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE};
}

static h2o_iovec_t http2_digits(h2o_mem_pool_t *pool, uint64_t number)
{
    const struct slice digits = decimal_format(number, h2o_mem_alloc_pool(pool, DECIMAL_BYTES));
    return h2o_iovec_init(digits.data, digits.len);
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

static void http2_answer_send(h2o_ostream_t *, h2o_req_t *request, h2o_iovec_t *pieces,
                              size_t count, h2o_send_state_t state)
{
    struct http2_stream *stream = http2_stream_of(request);
    struct http2_session *session = stream->session;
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

static void http2_answer_open(struct http2_stream *stream)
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

/* ---- the request ---- */

/* An ordinary body is collected here. If it is too large, or does not fit in memory, the rest is
 * dropped and the complete request gets its answer. Clients treat an earlier reset as a transient
 * fault, and send the body again. So the answer comes early only if the body is far too long, or if
 * the client waits for "100 Continue". No token was checked by then, so the bodies of a connection
 * are bounded together.
 *
 * A streamed body (body_stream.h) goes to its handler, which starts after the head. The stream's
 * window is the back pressure, so the other streams of the connection are not held up.
 */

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

static bool http2_request_wants_continue(const struct http2_stream *stream)
{
    return http_text_is(http_header(&stream->request, "expect"), "100-continue");
}

static void http2_request_continue(struct http2_stream *stream)
{
    static const nghttp2_nv status = {(uint8_t *)":status", (uint8_t *)"100", 7, 3, 0};
    nghttp2_session *framing = stream->session->framing;
    CHECK(nghttp2_submit_headers(framing, 0, stream->id, NULL, &status, 1, NULL) == 0);
    http2_wake(stream->session);
}

/* ---- refusing ---- */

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
    if (refusal->error == REPLY_RATE_LIMITED)
        metrics_count_refusal(METRICS_BOUND_BODIES);
    reply.retry_after_s = refusal->error == REPLY_RATE_LIMITED ? 1 : 0;
    reply.origin = cors_origin(&http->process->config, request, false);
    reply_send(&reply, request);
    return true;
}

/* ---- streamed bodies ---- */

static void http2_request_invite(struct body_stream *body_stream)
{
    struct http2_stream *stream = http2_stream_of(body_stream->request);
    if (stream->is_closed)
        return;
    if (body_stream->wants_continue)
        http2_request_continue(stream);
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
    stream->body_stream->wants_continue = http2_request_wants_continue(stream);
}

/* ---- ordinary bodies ---- */

uint64_t http2_body_bytes(const h2o_req_t *request)
{
    return http2_stream_of(request)->body.len;
}

static uint64_t http2_connection_max_bytes(const struct http *http)
{
    uint64_t largest = http->config.max_request_entity_size;
    uint64_t share = http_memory_bytes(http) / HTTP2_CONNECTION_PART;
    return share > largest ? share : largest;
}

/* Answers now if the body has more than this many bytes, or will have. */
static void http2_request_bound_body(struct http2_stream *stream, uint64_t max_bytes)
{
    if (stream->arrived <= max_bytes && stream->head.length <= max_bytes)
        return;
    http2_request_refuse(stream, REPLY_PAYLOAD_TOO_LARGE, HTTP_BODY_TOO_LARGE);
    http2_request_start(stream);
}

static void http2_request_open_body(struct http2_stream *stream, bool is_complete)
{
    http2_stream_enter(stream, HTTP2_BODY);
    if (is_complete || !http2_request_wants_continue(stream))
        return;
    http2_request_bound_body(stream, http_body_max(stream->session->http));
    if (stream->phase == HTTP2_BODY)
        http2_request_continue(stream);
}

static void http2_request_collect(struct http2_stream *stream, struct slice bytes)
{
    struct http2_session *session = stream->session;
    stream->arrived += bytes.len;
    http2_request_bound_body(stream, HTTP2_DROP_TIMES * http_body_max(session->http));
    if (stream->refusal.message != NULL)
        return;
    if (buf_append(&stream->body, bytes.data, bytes.len) != 0) {
        http2_request_refuse(stream, REPLY_PAYLOAD_TOO_LARGE, HTTP_BODY_TOO_LARGE);
        return;
    }
    session->arriving_bytes += bytes.len;
    if (session->arriving_bytes > http2_connection_max_bytes(session->http))
        http2_refuse(&stream->request);
}

/* ---- frames ---- */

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
        http2_request_open_body(stream, is_complete);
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

static int http2_on_begin_headers(nghttp2_session *, const nghttp2_frame *frame, void *arg)
{
    if (frame->headers.cat == NGHTTP2_HCAT_REQUEST)
        http2_answer_open(http2_stream_new(arg, frame->hd.stream_id));
    return 0;
}

static int http2_on_field(nghttp2_session *, const nghttp2_frame *frame, const uint8_t *name,
                          size_t name_len, const uint8_t *value, size_t value_len, uint8_t,
                          void *arg)
{
    struct http2_stream *stream = http2_stream_find(arg, frame->hd.stream_id);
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

static int http2_on_data(nghttp2_session *framing, uint8_t, int32_t id, const uint8_t *data,
                         size_t len, void *arg)
{
    struct http2_stream *stream = http2_stream_find(arg, id);
    if (stream != NULL && stream->body_stream != NULL)
        body_stream_add(stream->body_stream, slice_of(data, len));
    else if (stream != NULL && stream->phase == HTTP2_BODY)
        http2_request_collect(stream, slice_of(data, len));
    /* The connection's window is returned at once, so that no stream can use it up. */
    return nghttp2_session_consume_connection(framing, len) == 0 ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

static int http2_on_frame(nghttp2_session *, const nghttp2_frame *frame, void *arg)
{
    const bool is_data = frame->hd.type == NGHTTP2_DATA;
    const bool is_last = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    struct http2_stream *stream = http2_stream_find(arg, frame->hd.stream_id);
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
