/* response_stream.h - sends the body of a response in pieces, as fast as the client takes them.
 *
 * One write is in flight at a time. Its bytes must stay valid until `more` is called, or the
 * request is freed. If the client leaves, h2o frees the request and `more` is not called.
 */
#ifndef INSI_GATEWAY_HTTP_RESPONSE_STREAM_H
#define INSI_GATEWAY_HTTP_RESPONSE_STREAM_H

#include "procs/gateway/http/http_request.h"

/* The client has taken the last write: send more, now or later. h2o may call this many times in one
 * turn of the loop, so long work should wait for its turn (loop/steps.h). */
typedef void response_stream_fn(void *arg);

struct response_stream { /* embedded by its owner, in the request's memory */
    h2o_generator_t super;
    h2o_req_t *http;
    response_stream_fn *more;
    void *arg;
    bool is_writing; /* h2o has bytes, and `more` has not been called yet */
    bool is_over;    /* nothing may be sent any more */
};

/* Status, length and headers must be set (reply_describe). They leave with the first write. */
void response_stream_begin(struct response_stream *stream, h2o_req_t *http,
                           response_stream_fn *more, void *arg);

/* Begins a write; the bytes may be empty. With is_last, the request may be freed within this call,
 * and `more` does not follow. */
void response_stream_send(struct response_stream *stream, struct slice bytes, bool is_last);

/* Like response_stream_send, for several pieces, which are not the last. The array is not needed
 * after the call. */
void response_stream_send_all(struct response_stream *stream, const struct slice *pieces,
                              unsigned count);

/* In place of a write: ends the response so that the client sees that it is incomplete. An HTTP/1
 * connection is closed. The request may be freed within this call. */
void response_stream_fail(struct response_stream *stream);

#endif
