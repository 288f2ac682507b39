/* http_accept.h - passes a new connection to h2o, after the TLS handshake if there is one.
 *
 * h2o_accept would do the same, but it parses a request that arrives with the end of the handshake
 * before http1.h or http2.h can look at it.
 */
#ifndef INSI_GATEWAY_HTTP_ACCEPT_H
#define INSI_GATEWAY_HTTP_ACCEPT_H

#include <h2o.h>

/* The socket has its struct http_connection. */
void http_accept(h2o_accept_ctx_t *accept, h2o_socket_t *socket);

#endif
