/* http2_stream.h - the streams of an HTTP/2 connection (http2.h): from frames to one of h2o's
 * requests, and from its answer to frames.
 *
 * nghttp2 must not be entered again from its callbacks, and a handler may do anything. So callbacks
 * only put a stream in one of the connection's lines. The session starts, continues and frees
 * requests when nghttp2 has returned.
 */
#ifndef INSI_GATEWAY_HTTP_HTTP2_STREAM_H
#define INSI_GATEWAY_HTTP_HTTP2_STREAM_H

#include <nghttp2/nghttp2.h>

#include "procs/gateway/http/body_stream.h"

struct http2_head {      /* starts as zeros */
    size_t bytes;        /* total size of the header fields so far */
    unsigned pseudo;     /* a bit for each pseudo-header that has arrived */
    bool has_regular;    /* no pseudo-header may follow */
    bool has_length;     /* Content-Length has arrived */
    uint64_t length;     /* its value */
    const char *refusal; /* NULL, or the message of a 400 */
};

#define HTTP2_WINDOW_BYTES (16u << 20) /* window of a connection, and of an unstreamed body */

struct http2_session {
    h2o_conn_t super;
    h2o_linklist_t link; /* in http->sessions */
    struct http *http;
    h2o_socket_t *socket;
    nghttp2_session *framing;
    h2o_timeout_entry_t wake; /* a stream has given nghttp2 something to send */
    struct buf output;        /* frames for the next write */
    h2o_linklist_t streams;
    unsigned stream_count;
    h2o_linklist_t ready;    /* line of requests to start */
    h2o_linklist_t framed;   /* line of streams whose pieces are all in `output` */
    h2o_linklist_t written;  /* line of streams whose pieces are all in the current write */
    h2o_linklist_t closed;   /* line of streams to free */
    uint64_t arriving_bytes; /* total size of incomplete, unstreamed bodies */
    _Atomic uint64_t resets; /* state of the rate limit for resets (rate_advance) */
    uint64_t idle_ms;
    uint64_t notice_ns; /* when the client was notified of the stop; 0: it was not */
    bool has_read, has_goaway;
};

enum http2_phase {
    HTTP2_HEAD,    /* its fields are arriving */
    HTTP2_BODY,    /* its body is arriving, and the handler wants all of it at once */
    HTTP2_STARTED, /* it is ready for its handler, or the handler has it */
    HTTP2_ANSWER,  /* its answer has begun */
};

struct http2_stream {
    h2o_linklist_t link; /* in session->streams */
    h2o_linklist_t line; /* in one of the session's lines, or in none */
    struct http2_session *session;
    int32_t id;
    enum http2_phase phase;
    uint64_t phase_ms; /* time in this phase, counted by the sweeps */
    bool is_closed;    /* nghttp2 no longer knows of it */
    /* the request */
    struct http2_head head;
    struct buf body;
    struct body_stream *body_stream;  /* NULL: the body is not streamed */
    uint64_t arrived;                 /* bytes of the body, dropped or not */
    struct body_stream_fault refusal; /* no refusal if it has no message */
    /* the answer */
    h2o_ostream_t output;
    H2O_VECTOR(h2o_iovec_t) pieces; /* borrowed from the handler until it is asked for more */
    size_t next_piece, unsent;      /* unsent: bytes */
    bool is_final;                  /* no pieces follow these */
    bool is_sent;                   /* its last frame is in the output, or has left */
    h2o_timeout_entry_t cut; /* resets a stream that was answered before the end of its body */
    uint64_t taken, taken_at_bytes; /* http2_taken: its last result, and bytes_sent at that time */
    h2o_req_t request;
};

static inline struct http2_stream *http2_stream_at(h2o_linklist_t *link)
{
    return H2O_STRUCT_FROM_MEMBER(struct http2_stream, link, link);
}

static inline struct http2_stream *http2_stream_of(const h2o_req_t *request)
{
    return H2O_STRUCT_FROM_MEMBER(struct http2_stream, request, request);
}

/* Returns NULL if the stream was closed or reset. Most calls ask for the newest stream. */
static inline struct http2_stream *http2_stream_find(struct http2_session *session, int32_t id)
{
    if (h2o_linklist_is_empty(&session->streams))
        return NULL;
    struct http2_stream *newest = http2_stream_at(session->streams.prev);
    if (newest->id == id)
        return newest->is_closed ? NULL : newest;
    return nghttp2_session_get_stream_user_data(session->framing, id);
}

/* ---- for the connection ---- */

void http2_request_set_callbacks(nghttp2_session_callbacks *callbacks);
void http2_answer_set_callbacks(nghttp2_session_callbacks *callbacks);

void http2_stream_free(struct http2_stream *stream); /* also frees its request */
void http2_stream_queue(struct http2_stream *stream, h2o_linklist_t *line);
struct http2_stream *http2_stream_dequeue(h2o_linklist_t *line); /* NULL: it is empty */

/* Makes the session send what nghttp2 has, before the loop waits again. */
void http2_wake(struct http2_session *session);

/* Ends the stream with RST_STREAM. Its request is freed soon, but not within this call. */
void http2_stream_reset(struct http2_stream *stream, nghttp2_error_code code);

/* Gives up a request in HTTP2_BODY: the client gets its refusal without sending the rest. */
void http2_request_time_out(struct http2_stream *stream);

/* ---- for any request over HTTP/2 ---- */

/* The bytes of a body that are in memory, unless it is streamed. */
uint64_t http2_body_bytes(const h2o_req_t *request);

/* Drops a body that is still arriving. The request gets 429 when it is complete. */
void http2_refuse(h2o_req_t *request);

/* Answers a request if it was refused. False: it was not. */
bool http2_answer_refused(struct http *http, h2o_req_t *request);

/* See http_abort and http_taken (await.h). */
void http2_abort(h2o_req_t *request);
uint64_t http2_taken(h2o_req_t *request);

#endif
