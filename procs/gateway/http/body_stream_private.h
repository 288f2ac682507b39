/* body_stream_private.h - what body_stream.c offers to the rest of this folder, above all to its
 * sources: http1_body.c and http2_request.c. */
#ifndef INSI_GATEWAY_BODY_STREAM_PRIVATE_H
#define INSI_GATEWAY_BODY_STREAM_PRIVATE_H

#include "base/buf.h"
#include "procs/gateway/http/body_stream.h"
#include "procs/gateway/http/http.h"

struct body_stream_source {
    /* Lets the client send what fits. Called at the start, and when the handler has taken bytes. */
    void (*invite)(struct body_stream *body_stream);
    /* The answer begins; slot is as for h2o_add_ostream. May be NULL. */
    void (*on_answer)(struct body_stream *body_stream, h2o_ostream_t **slot);
};

struct body_stream {
    h2o_linklist_t link; /* in its connection */
    struct http *http;
    h2o_req_t *request;
    const struct body_stream_source *source;
    uint64_t length, arrived;
    struct buf bytes;
    size_t taken;      /* from the front of bytes */
    size_t room;       /* its part of http->body_stream_room */
    size_t early;      /* its part of http->body_stream_early */
    int64_t credit_ns; /* how long the client may still keep the handler waiting */
    bool wants_continue, is_complete, is_answered;
    struct body_stream_fault fault; /* without a message: none */
    body_stream_fn *ready;          /* NULL: not started */
    void *arg;
    h2o_timeout_entry_t wake;
};

/* size: of the source's own struct, which begins with a struct inflow. The rest starts as zeros. */
struct body_stream *body_stream_new(h2o_req_t *request, const struct body_stream_source *source,
                                    size_t size, uint64_t length);
struct body_stream *body_stream_find(const h2o_req_t *request); /* NULL: its body is not streamed */

void body_stream_add(struct body_stream *body_stream, struct slice bytes);
void body_stream_end(struct body_stream *body_stream);
void body_stream_fail(struct body_stream *body_stream, enum reply_error error, const char *message);

/* How many more bytes the client should send now. */
size_t body_stream_space(const struct body_stream *body_stream);

/* Every HTTP_SWEEP_MS, for any request: a body that arrives too slowly fails. */
void body_stream_sweep(const h2o_req_t *request);

void body_stream_register(h2o_pathconf_t *path);

#endif
