/* http2_stream.c - see http2_private.h: the life of a stream. */
#include <stdlib.h>

#include "base/check.h"
#include "procs/gateway/http/h2o/private.h"
#include "procs/gateway/http/http2_private.h"

struct http2_stream *http2_stream_new(struct http2_session *session, int32_t id)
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

void http2_stream_enter(struct http2_stream *stream, enum http2_phase phase)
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
