/* http2_inflow.c - see http2_inflow.h. */
#include "procs/gateway/http/http2_inflow.h"

#include "procs/gateway/http/http_text.h"
#include "procs/gateway/http/inflow_private.h"

static h2o_http2_stream_t *http2_inflow_stream(const struct inflow *inflow)
{
    return H2O_STRUCT_FROM_MEMBER(h2o_http2_stream_t, req, inflow->request);
}

/* ---- frames to the client -------------------------------------------------------------------- */

static void http2_inflow_send(h2o_http2_conn_t *conn, uint8_t type, uint8_t flags, uint32_t id,
                              struct slice payload)
{
    size_t len = H2O_HTTP2_FRAME_HEADER_SIZE + payload.len;
    uint8_t *to = (uint8_t *)h2o_buffer_reserve(&conn->_write.buf, len).base;
    to = h2o_http2_encode_frame_header(to, payload.len, type, flags, (int32_t)id);
    memcpy(to, payload.data, payload.len);
    conn->_write.buf->size += len;
    h2o_http2_conn_request_write(conn);
}

void http2_inflow_announce(h2o_http2_conn_t *conn)
{
    uint8_t setting[6] = {0, H2O_HTTP2_SETTINGS_INITIAL_WINDOW_SIZE};
    h2o_http2_encode32u(setting + 2, INFLOW_WINDOW_BYTES);
    http2_inflow_send(conn, H2O_HTTP2_FRAME_TYPE_SETTINGS, 0, 0,
                      slice_of(setting, sizeof(setting)));
}

/* Widens a window to `bytes`, if that is worth a frame. */
static void http2_inflow_widen(h2o_http2_conn_t *conn, uint32_t id, h2o_http2_window_t *window,
                               size_t bytes)
{
    ssize_t more = (ssize_t)bytes - h2o_http2_window_get_window(window);
    if (more < INFLOW_WINDOW_BYTES / 4)
        return;
    h2o_http2_window_update(window, more);
    h2o_http2_encode_window_update_frame(&conn->_write.buf, id, (int32_t)more);
    h2o_http2_conn_request_write(conn);
}

static void http2_inflow_invite(struct inflow *inflow)
{
    /* ":status: 100" as a literal that leaves the table of HPACK as it is (RFC 7541, 6.2.2). */
    static const uint8_t status[] = {0x08, 3, '1', '0', '0'};
    h2o_http2_conn_t *conn = (h2o_http2_conn_t *)inflow->request->conn;
    h2o_http2_stream_t *stream = http2_inflow_stream(inflow);
    if (inflow->wants_continue)
        http2_inflow_send(conn, H2O_HTTP2_FRAME_TYPE_HEADERS, H2O_HTTP2_FRAME_FLAG_END_HEADERS,
                          stream->stream_id, slice_of(status, sizeof(status)));
    inflow->wants_continue = false;
    http2_inflow_widen(conn, stream->stream_id, &stream->input_window, inflow_space(inflow));
}

/* A client that has its answer is asked to stop sending (RFC 9113, 8.1). h2o has just completed a
 * write and looks for more by itself. Asking for one would abort if the connection is closing. */
static void http2_inflow_on_gone(struct inflow *inflow)
{
    h2o_http2_conn_t *conn = (h2o_http2_conn_t *)inflow->request->conn;
    if (inflow->is_complete || !inflow->is_answered)
        return;
    http_connection_of(inflow->request)->has_cut_body = true;
    h2o_http2__encode_rst_stream_frame(&conn->_write.buf, http2_inflow_stream(inflow)->stream_id,
                                       H2O_HTTP2_ERROR_NONE);
}

/* ---- frames from the client ------------------------------------------------------------------ */

/* To h2o the request looks complete from here on. Its connection is therefore not idle. */
static void http2_inflow_process(h2o_http2_conn_t *conn, h2o_http2_stream_t *stream)
{
    h2o_http2_stream_set_state(conn, stream, H2O_HTTP2_STREAM_STATE_REQ_PENDING);
    h2o_http2_stream_set_state(conn, stream, H2O_HTTP2_STREAM_STATE_SEND_HEADERS);
    h2o_timeout_unlink(&conn->_timeout_entry);
    h2o_process_request(&stream->req);
}

void http2_inflow_on_headers(h2o_http2_conn_t *conn, h2o_http2_stream_t *stream)
{
    static const struct inflow_source source = {.invite = http2_inflow_invite,
                                                .on_gone = http2_inflow_on_gone};
    h2o_req_t *request = &stream->req;
    const struct http_hooks *hooks = &http_connection_of(request)->http->hooks;
    size_t length = stream->_expected_content_length;
    stream->input_window._avail = INFLOW_WINDOW_BYTES;
    if (!hooks->streams_body(slice_of(request->input.method.base, request->input.method.len),
                             slice_of(request->input.path.base, request->input.path.len)))
        return;
    struct inflow *inflow = inflow_new(request, &source, sizeof(*inflow),
                                       length != SIZE_MAX ? length : INFLOW_UNKNOWN_LENGTH);
    inflow->wants_continue = http_text_is(http_header(request, "expect"), "100-continue");
    http2_inflow_process(conn, stream);
}

static void http2_inflow_add(struct inflow *inflow, const h2o_http2_frame_t *frame,
                             struct slice bytes)
{
    h2o_http2_window_t *window = &http2_inflow_stream(inflow)->input_window;
    h2o_http2_window_consume_window(window, frame->length);
    if (h2o_http2_window_get_window(window) < 0)
        inflow_fail(inflow, REPLY_BAD_REQUEST, "the body exceeds the flow-control window");
    inflow_add(inflow, bytes);
    if ((frame->flags & H2O_HTTP2_FRAME_FLAG_END_STREAM) != 0)
        inflow_end(inflow);
    else if (inflow_space(inflow) > 0)
        http2_inflow_invite(inflow); /* padding uses the window, but no handler takes it */
}

/* Without an inflow, the bytes are dropped. */
static int http2_inflow_take_data(h2o_http2_conn_t *conn, struct inflow *inflow,
                                  const h2o_http2_frame_t *frame, const char **error)
{
    h2o_http2_data_payload_t payload;
    int failed = h2o_http2_decode_data_payload(&payload, frame, error);
    if (failed != 0)
        return failed;
    h2o_http2_window_consume_window(&conn->_input_window, frame->length);
    http2_inflow_widen(conn, 0, &conn->_input_window, H2O_HTTP2_SETTINGS_HOST.initial_window_size);
    if (inflow != NULL)
        http2_inflow_add(inflow, frame, slice_of(payload.data, payload.length));
    return 1;
}

/* Trailers are ignored, but HPACK's table has to see them. h2o refuses those of several frames. */
static int http2_inflow_take_trailers(h2o_http2_conn_t *conn, struct inflow *inflow,
                                      const h2o_http2_frame_t *frame, const char **error)
{
    const uint8_t last = H2O_HTTP2_FRAME_FLAG_END_STREAM | H2O_HTTP2_FRAME_FLAG_END_HEADERS;
    h2o_http2_headers_payload_t payload;
    size_t length, header_count = inflow->request->headers.size;
    if ((frame->flags & last) != last)
        return 0;
    int failed = h2o_http2_decode_headers_payload(&payload, frame, error);
    if (failed == 0)
        failed =
            h2o_hpack_parse_headers(inflow->request, &conn->_input_header_table, payload.headers,
                                    payload.headers_len, NULL, &length, NULL, error);
    inflow->request->headers.size = header_count;
    if (failed != 0)
        return failed;
    inflow_end(inflow);
    return 1;
}

int http2_inflow_take(h2o_http2_conn_t *conn, const h2o_http2_frame_t *frame, const char **error)
{
    const struct http_connection *connection = conn->sock->on_close.data;
    bool is_data = frame->type == H2O_HTTP2_FRAME_TYPE_DATA;
    if ((!is_data && frame->type != H2O_HTTP2_FRAME_TYPE_HEADERS) ||
        conn->_headers_unparsed != NULL)
        return 0;
    const h2o_http2_stream_t *stream = h2o_http2_conn_get_stream(conn, frame->stream_id);
    /* h2o would answer each frame that was under way with an error. */
    if (stream == NULL && is_data && connection->has_cut_body &&
        frame->stream_id <= conn->pull_stream_ids.max_open)
        return http2_inflow_take_data(conn, NULL, frame, error);
    struct inflow *inflow = stream != NULL ? inflow_find(&stream->req) : NULL;
    if (inflow == NULL || inflow->is_complete)
        return 0;
    return is_data ? http2_inflow_take_data(conn, inflow, frame, error)
                   : http2_inflow_take_trailers(conn, inflow, frame, error);
}
