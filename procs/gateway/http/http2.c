/* http2.c - see http2.h. h2o has one function for the next frame of a connection, and ours takes
 * its place. */
#include "procs/gateway/http/http2.h"

#include <h2o/http2.h>
#include <h2o/http2_internal.h>

#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/http.h"
#include "procs/gateway/http/http2_inflow.h"
#include "procs/gateway/http/http_room.h"
#include "shm/metrics.h"

#define HTTP2_CONNECTION_PART 4 /* of the room of all bodies, for those of one connection */

struct http2_refusal { /* in the request's memory; goes with it */
    h2o_linklist_t link;
    const h2o_req_t *request;
    enum reply_error error;
    uint64_t dropped; /* bytes */
};

static h2o_http2_stream_t *http2_stream_of(const h2o_req_t *request)
{
    return H2O_STRUCT_FROM_MEMBER(h2o_http2_stream_t, req, request);
}

/* Its body is still growing, and nobody refers to it. */
static bool http2_is_arriving(const h2o_http2_stream_t *stream)
{
    return stream->state == H2O_HTTP2_STREAM_STATE_RECV_BODY && stream->req.entity.base == NULL;
}

bool http2_has_begun(const h2o_req_t *request)
{
    return http2_stream_of(request)->state != H2O_HTTP2_STREAM_STATE_IDLE;
}

uint64_t http2_body_bytes(const h2o_req_t *request)
{
    const h2o_buffer_t *body = http2_stream_of(request)->_req_body;
    return body != NULL ? body->size : 0;
}

/* ---- refusing -------------------------------------------------------------------------------- */

static h2o_linklist_t *http2_refused_of(const h2o_req_t *request)
{
    return &http_connection_of(request)->refused;
}

static struct http2_refusal *http2_find_refusal(const h2o_req_t *request)
{
    h2o_linklist_t *line = http2_refused_of(request);
    for (h2o_linklist_t *at = line->next; at != line; at = at->next) {
        struct http2_refusal *refusal = H2O_STRUCT_FROM_MEMBER(struct http2_refusal, link, at);
        if (refusal->request == request)
            return refusal;
    }
    return NULL;
}

uint64_t http2_arrived_bytes(const h2o_req_t *request)
{
    const struct http2_refusal *refusal = http2_find_refusal(request);
    return http2_body_bytes(request) + (refusal != NULL ? refusal->dropped : 0);
}

/* h2o compares what is left with the length that the client has announced. */
static void http2_drop(struct http2_refusal *refusal)
{
    h2o_http2_stream_t *stream = http2_stream_of(refusal->request);
    refusal->dropped += stream->_req_body->size;
    stream->_expected_content_length = SIZE_MAX;
    h2o_buffer_dispose(&stream->_req_body);
    h2o_buffer_init(&stream->_req_body, &h2o_socket_buffer_prototype);
}

static void http2_on_refusal_gone(void *memory)
{
    struct http2_refusal *refusal = memory;
    h2o_linklist_unlink(&refusal->link);
}

void http2_refuse(h2o_req_t *request, enum reply_error error)
{
    struct http2_refusal *refusal = http2_find_refusal(request);
    if (!http2_is_arriving(http2_stream_of(request)))
        return;
    if (refusal == NULL) {
        refusal = h2o_mem_alloc_shared(&request->pool, sizeof(*refusal), http2_on_refusal_gone);
        *refusal = (struct http2_refusal){.request = request, .error = error};
        h2o_linklist_insert(http2_refused_of(request), &refusal->link);
    }
    http2_drop(refusal);
}

bool http2_answer_refused(struct http *http, h2o_req_t *request)
{
    struct reply reply;
    const struct http2_refusal *refusal = http2_find_refusal(request);
    if (refusal == NULL)
        return false;
    bool is_too_large = refusal->error == REPLY_PAYLOAD_TOO_LARGE;
    buf_clear(http->answer);
    reply_error_body(http->answer, refusal->error,
                     is_too_large ? HTTP_BODY_TOO_LARGE : HTTP_TOO_MANY_BODIES, slice_of(NULL, 0),
                     "");
    reply_seal(&reply, request, reply_error_status(refusal->error), http->answer);
    metrics_count_request(METRICS_NO_ROUTE, reply.status, 0);
    reply.retry_after_s = is_too_large ? 0 : 1;
    reply.origin = cors_origin(&http->process->config, request, false);
    reply_send(&reply, request);
    return true;
}

/* ---- frames ---------------------------------------------------------------------------------- */

static uint64_t http2_incomplete_bytes(const h2o_http2_conn_t *connection)
{
    uint64_t bytes = 0;
    for (khint_t i = 0; i < kh_end(connection->streams); i++) {
        if (!khash_has(connection->streams->flags, i))
            continue;
        const h2o_http2_stream_t *stream = kh_val(connection->streams, i);
        if (http2_is_arriving(stream))
            bytes += stream->_req_body->size;
    }
    return bytes;
}

static uint64_t http2_connection_room(const struct http *http)
{
    uint64_t largest = http->config.max_request_entity_size;
    uint64_t room =
        http_room_bytes(http->process->config.limits.max_body_bytes) / HTTP2_CONNECTION_PART;
    return room > largest ? room : largest;
}

/* A piece of a body is about to be added to what there is. */
static void http2_look_at_data(struct http *http, h2o_http2_conn_t *connection,
                               h2o_http2_stream_t *stream, size_t len)
{
    if (http2_find_refusal(&stream->req) != NULL ||
        stream->_req_body->size + len > http_body_max(http))
        http2_refuse(&stream->req, REPLY_PAYLOAD_TOO_LARGE);
    else if (http2_incomplete_bytes(connection) + len > http2_connection_room(http))
        http2_refuse(&stream->req, REPLY_RATE_LIMITED);
}

static h2o_http2_stream_t *http2_find_arriving(h2o_http2_conn_t *conn, uint32_t id)
{
    h2o_http2_stream_t *stream = h2o_http2_conn_get_stream(conn, id);
    return stream != NULL && http2_is_arriving(stream) ? stream : NULL;
}

static http2_expect_fn http2_on_bytes;

/* Passes the preface or a frame to h2o. */
static ssize_t http2_pass(h2o_http2_conn_t *conn, const uint8_t *bytes, size_t len,
                          const char **error)
{
    struct http_connection *connection = conn->sock->on_close.data;
    ssize_t taken = connection->expect(conn, bytes, len, error);
    if (conn->_read_expect != http2_on_bytes) /* h2o waits for something else now */
        http2_watch(conn->sock);
    return taken;
}

static ssize_t http2_on_frame(h2o_http2_conn_t *conn, const uint8_t *bytes, size_t len,
                              const char **error)
{
    const struct http_connection *connection = conn->sock->on_close.data;
    h2o_http2_frame_t frame;
    ssize_t taken = h2o_http2_decode_frame(&frame, bytes, len, &H2O_HTTP2_SETTINGS_HOST, error);
    if (taken < 0)
        return taken;
    int streamed = http2_inflow_take(conn, &frame, error);
    if (streamed != 0)
        return streamed < 0 ? streamed : taken;
    h2o_http2_stream_t *before = http2_find_arriving(conn, frame.stream_id);
    if (before != NULL && frame.type == H2O_HTTP2_FRAME_TYPE_DATA)
        http2_look_at_data(connection->http, conn, before, frame.length);
    taken = http2_pass(conn, bytes, len, error);
    h2o_http2_stream_t *after = http2_find_arriving(conn, frame.stream_id);
    if (taken > 0 && before == NULL && after != NULL)
        http2_inflow_on_headers(conn, after);
    return taken;
}

/* Called as soon as some of the preface or a frame has come. The connection outlives the call. */
static ssize_t http2_on_bytes(h2o_http2_conn_t *conn, const uint8_t *bytes, size_t len,
                              const char **error)
{
    struct http_connection *connection = conn->sock->on_close.data;
    if (connection->has_preface)
        return http2_on_frame(conn, bytes, len, error);
    ssize_t taken = http2_pass(conn, bytes, len, error);
    connection->has_preface = taken > 0;
    if (connection->has_preface)
        http2_inflow_announce(conn);
    return taken;
}

void http2_watch(h2o_socket_t *socket)
{
    struct http_connection *connection = socket->on_close.data;
    h2o_http2_conn_t *conn = socket->data;
    connection->expect = conn->_read_expect;
    conn->_read_expect = http2_on_bytes;
}
