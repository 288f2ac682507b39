/* http1.h - what the gateway adds to h2o's HTTP/1 server: streamed bodies, our error bodies, and
 * time limits.
 *
 * h2o calls a handler only when the whole body has arrived. So this module inspects the head of
 * each request before h2o does. If the route streams its body, it rewrites the head to announce an
 * empty one. h2o then hands the request over at once, and this module reads the real body from the
 * socket.
 */
#ifndef INSI_GATEWAY_HTTP_HTTP1_H
#define INSI_GATEWAY_HTTP_HTTP1_H

#include "procs/gateway/http/connection.h"
#include "procs/gateway/loop/evloop.h"

/* fallback: the path through which h2o sends the errors that it finds by itself. */
void http1_register(struct http *http, h2o_pathconf_t *path, h2o_pathconf_t *fallback);

/* Passes a new connection to h2o. The socket has its struct http_connection. */
void http1_accept(h2o_accept_ctx_t *accept, h2o_socket_t *socket);

/* For each request that h2o hands over. Does nothing if no body was hidden. */
void http1_body_open(h2o_req_t *request);

/* Sends the response, which has status 101, and frees the request. `done` gets the socket, or NULL
 * if it broke. Its input still begins with the request_len bytes of the request. */
void http1_upgrade(h2o_req_t *request,
                   void (*done)(void *arg, socket_t *socket, size_t request_len), void *arg);

/* h2o takes a socket back after each answer. This watches them again before the loop reads. */
void http1_end_turn(struct http *http);

/* These two free nothing: they shut a connection down, and h2o finds it closed. */
void http1_sweep(struct http *http); /* every HTTP_SWEEP_MS: clients that are too slow, or idle */
void http1_close_idle(
    struct http *http); /* while the process stops: connections without a request */

#endif
