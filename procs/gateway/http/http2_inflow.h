/* http2_inflow.h - streamed bodies (inflow.h) over HTTP/2.
 *
 * We start such a request as soon as h2o has parsed its headers, and keep its DATA frames from h2o.
 * The stream's window is the back pressure, so the other streams of a connection are not held up.
 * h2o's initial window of 16 MiB is too large for that. All streams start with INFLOW_WINDOW_BYTES
 * instead, and h2o widens the window of an ordinary body with its first frame.
 */
#ifndef INSI_GATEWAY_HTTP2_INFLOW_H
#define INSI_GATEWAY_HTTP2_INFLOW_H

#include <stdbool.h>

#include <h2o.h>
#include <h2o/http2.h>
#include <h2o/http2_internal.h>

/* Sends the initial window; after h2o's own settings. */
void http2_inflow_announce(h2o_http2_conn_t *conn);

/* The headers of a stream are complete, and a body follows. */
void http2_inflow_on_headers(h2o_http2_conn_t *conn, h2o_http2_stream_t *stream);

/* Takes a frame that belongs to a streamed body. Returns 1 if it did, 0 if the frame is for h2o, or
 * h2o's negative code for an error of the connection. */
int http2_inflow_take(h2o_http2_conn_t *conn, const h2o_http2_frame_t *frame, const char **error);

#endif
