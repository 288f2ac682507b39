/* await.h - a client's socket while its request waits, or while its answer is streamed. */
#ifndef INSI_GATEWAY_HTTP_AWAIT_H
#define INSI_GATEWAY_HTTP_AWAIT_H

#include "procs/gateway/http/connection.h"

/* Call these before and after a request waits. h2o would stop watching the socket meanwhile, at the
 * cost of two calls of epoll_ctl for each write. They keep it watched, but read nothing. large: the
 * answer will not fit one write. */
void http_await(h2o_req_t *request);
void http_awaited(h2o_req_t *request, bool large);

/* For a request over HTTP/1 that waits for its answer: calls left when the client has closed its
 * end, or the connection broke. It misses that if the client has sent something before, such as
 * its next request; http_client_has_left finds it then. (Over HTTP/2 the request is freed.) */
void http_notify_left(h2o_req_t *request, http_left_fn *left, void *arg);

/* Whether a waiting client has closed its end. Polls only if input has arrived. HTTP/2: false. */
bool http_client_has_left(h2o_req_t *request);

/* Like http_client_has_left, but it always polls the socket. Use it where a stale result would do
 * harm. */
bool http_client_has_ended(h2o_req_t *request);

/* Call while a request is freed: whether all of its answer was sent, as far as we know. */
bool http_was_answered(h2o_req_t *request);

/* Like http_notify_left, for a streamed answer. It discards input, so it never misses a close. */
void http_watch(h2o_req_t *request, http_left_fn *left, void *arg);

/* Breaks off an answer, even during a write: HTTP/1 loses the connection, HTTP/2 only the stream.
 * The request is freed later. Until then, the bytes of that write must stay valid. */
void http_abort(h2o_req_t *request);

/* A number that changes whenever the client has taken bytes of the answer. */
uint64_t http_taken(h2o_req_t *request);

#endif
