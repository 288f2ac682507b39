/* await.h - a client's socket while its request waits, or while its answer lasts. */
#ifndef INSI_GATEWAY_HTTP_AWAIT_H
#define INSI_GATEWAY_HTTP_AWAIT_H

#include "procs/gateway/http/connection.h"

/* Around the time in which a request waits for its answer. h2o stops reading meanwhile, which costs
 * two calls of epoll_ctl for each write; so the socket stays watched, and nothing is read.
 * large: the answer will not fit one write. */
void http_await(h2o_req_t *request);
void http_awaited(h2o_req_t *request, bool large);

/* For a request over HTTP/1 that waits for its answer: calls left when the client has closed its
 * end, or the connection broke. It misses that if the client has sent something before, such as
 * its next request; http_client_has_left finds it then. (Over HTTP/2 the request is freed.) */
void http_tell_left(h2o_req_t *request, http_left_fn *left, void *arg);

/* Whether the client of a request that waits has closed its end: costs nothing while nothing came.
 * (False over HTTP/2.) */
bool http_client_has_left(h2o_req_t *request);

/* The same without that shortcut, for a moment at which it matters. */
bool http_client_has_ended(h2o_req_t *request);

/* When a request is freed: whether its answer was sent as a whole, as far as this side knows. */
bool http_was_answered(h2o_req_t *request);

/* http_tell_left of an answer that lasts, once and for sure: what the client sends is thrown away.
 */
void http_watch(h2o_req_t *request, http_left_fn *left, void *arg);

/* Breaks off an answer, even during a write: HTTP/1 loses the connection, HTTP/2 only the stream.
 * The request is freed later. Until then, the bytes of that write must stay valid. */
void http_abort(h2o_req_t *request);

/* A number that changes whenever the client has taken bytes of the answer. */
uint64_t http_taken(h2o_req_t *request);

#endif
