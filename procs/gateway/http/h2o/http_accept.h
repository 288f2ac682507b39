/* http_accept.h - passes a new connection to h2o or to http2_session.h, after the TLS handshake if
 * there is one.
 *
 * h2o_accept would use h2o's own HTTP/2. It also parses a request that arrives with the end of the
 * handshake before http1.h can look at it.
 */
#ifndef INSI_GATEWAY_HTTP_ACCEPT_H
#define INSI_GATEWAY_HTTP_ACCEPT_H

#include <h2o.h>

/* The socket has its struct http_connection. */
void http_accept(h2o_accept_ctx_t *accept, h2o_socket_t *socket);

#endif
