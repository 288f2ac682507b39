/* http1.h - looks at the head of each HTTP/1 request before h2o does.
 *
 * h2o calls a handler only when the whole body has arrived. So if a route streams its body, we
 * rewrite the head to announce an empty one. h2o then hands the request over at once and stops
 * reading, and http1_body.h reads the real body from the socket.
 */
#ifndef INSI_GATEWAY_HTTP1_H
#define INSI_GATEWAY_HTTP1_H

#include <h2o.h>

struct http;

void http1_register(h2o_pathconf_t *path);

/* h2o has accepted this connection, and has not seen a byte of it yet. */
void http1_watch(h2o_socket_t *socket);

/* h2o takes a socket back after each answer. This watches them again before the loop reads. */
void http1_end_turn(struct http *http);

#endif
