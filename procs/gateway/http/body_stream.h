/* body_stream.h - the body of a request that its handler takes while it arrives.
 *
 * A row with ROUTE_STREAMS_BODY gets its request when the head has arrived. The handler checks
 * what it can, and then calls body_stream_start. Only then is the body read, and "100 Continue"
 * sent. About BODY_STREAM_WINDOW_BYTES wait here; the client can send more when the handler has
 * taken some.
 *
 * The handler may answer at any time. The rest of the body is then dropped in a way that lets the
 * client read the answer. If the client leaves, h2o frees the request, as with any other.
 *
 * Bounds. Each body that is being read has a window, or its length if that is less, of
 * BODY_STREAM_TOTAL_BYTES, until its answer begins. Some may also use BODY_STREAM_SPARE_BYTES. A
 * body that does not fit fails with 429. A client may keep its handler waiting for HTTP_REQUEST_MS.
 * It earns a second for each HTTP_BODY_BYTES_PER_S that it sends, and can save up
 * BODY_STREAM_PAUSE_MS. Time in which the client waits for the handler does not count.
 */
#ifndef INSI_GATEWAY_HTTP_BODY_STREAM_H
#define INSI_GATEWAY_HTTP_BODY_STREAM_H

#include <stdint.h>

#include <h2o.h>

#include "base/buf.h"
#include "base/slice.h"
#include "procs/gateway/http/connection.h"
#include "procs/gateway/http/reply.h"

#define BODY_STREAM_WINDOW_BYTES (512u << 10)
#define BODY_STREAM_TOTAL_BYTES (32u << 20)
#define BODY_STREAM_SPARE_BYTES (8u << 20) /* extra memory for scopes with few uploads */
#define BODY_STREAM_PAUSE_MS 60000
#define BODY_STREAM_UNKNOWN_LENGTH UINT64_MAX

struct body_stream;

struct body_stream_fault { /* the refusal for the request */
    enum reply_error error;
    const char *message;
};

typedef void body_stream_fn(void *arg);

/* The body of a request, which may be empty. It is in the request's memory, and is freed with
 * it. */
struct body_stream *body_stream_of(h2o_req_t *request);

/* Returns the announced length, or BODY_STREAM_UNKNOWN_LENGTH. The handler limits the size. */
uint64_t body_stream_length(const struct body_stream *body_stream);

/* Begins to read, if not begun. The loop calls `ready` soon, and again whenever bytes have arrived,
 * the body is complete, or it has failed. It is never called from within a function of this header,
 * nor after the answer has begun. gets_spare: it may use BODY_STREAM_SPARE_BYTES. */
void body_stream_start(struct body_stream *body_stream, bool gets_spare, body_stream_fn *ready,
                       void *arg);

/* The bytes that have arrived and were not taken. They are valid until the caller answers, or
 * returns to the loop. A handler may leave up to half a window here while it waits for more. */
struct slice body_stream_peek(const struct body_stream *body_stream);

/* Removes the first len of them; at any time, not only within `ready`. */
void body_stream_take(struct body_stream *body_stream, size_t len);

/* Whether the whole body has arrived: nothing follows what body_stream_peek shows. */
bool body_stream_is_complete(const struct body_stream *body_stream);

/* NULL, or why the body will never be complete. Then the handler must answer. */
const struct body_stream_fault *body_stream_fault(const struct body_stream *body_stream);

/* The size so far of the body of any request, streamed or not. */
uint64_t body_stream_arrived_bytes(const h2o_req_t *request);

/* ---- for the sources of bodies: http1.c and http2_stream.c ---- */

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
    size_t taken;      /* bytes consumed from the front of bytes */
    size_t reserved;   /* its part of http->streamed_bytes */
    size_t early;      /* its part of http->early_bytes */
    int64_t credit_ns; /* how long the client may still keep the handler waiting */
    bool wants_continue, is_complete, is_answered;
    struct body_stream_fault fault; /* no fault if it has no message */
    body_stream_fn *ready;          /* NULL: not started */
    void *arg;
    h2o_timeout_entry_t wake;
};

/* size is that of the source's own struct, which begins with a struct body_stream. The rest starts
 * as zeros. */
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
