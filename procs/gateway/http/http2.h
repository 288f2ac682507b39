/* http2.h - HTTP/2 connections. nghttp2 does the framing, HPACK and flow control. Each
 * stream becomes one of h2o's requests, so handlers need not know the version of HTTP.
 *
 * A proxy puts the requests of different clients on one connection. So a request that is malformed,
 * too large or too slow, or whose answer is not taken, loses only its stream. The connection ends
 * only when it is idle, or when the peer breaks the framing, which no client of a proxy can cause.
 *
 * Bounds. A connection has HTTP2_STREAMS streams. Resets do not count against that limit, so they
 * have a rate: one for those of the client, and one for those that it provokes. Beyond either, the
 * client gets a GOAWAY: open streams continue, and new ones need another connection. A head may
 * take HTTP2_CONTINUATIONS further frames. Nothing is read while the client leaves our frames
 * unread. The time limits are those of connection.h.
 */
#ifndef INSI_GATEWAY_HTTP_HTTP2_H
#define INSI_GATEWAY_HTTP_HTTP2_H

#include "procs/gateway/http/http2_stream.h"

#define HTTP2_STREAMS 100
#define HTTP2_RESETS_BURST 1000
#define HTTP2_RESETS_PER_S 100
#define HTTP2_CONTINUATIONS 16
#define HTTP2_CUT_MS 500 /* delay from an early answer to the reset that stops the body */

/* Takes over a socket whose TLS handshake has chosen HTTP/2. It may be closed on return. */
void http2_accept(h2o_accept_ctx_t *accept, h2o_socket_t *socket);

/* Call every HTTP_SWEEP_MS: ends streams that take too long, and idle connections. */
void http2_sweep(struct http *http);

/* Call repeatedly while the process stops. Clients are asked to open no more streams, and each
 * connection ends with its last one. */
void http2_drain(struct http *http);

/* Visits all requests, those of the oldest connection first. `visit` must not free any. */
void http2_each_request(struct http *http, void (*visit)(h2o_req_t *request, void *arg), void *arg);

#endif
