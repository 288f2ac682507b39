/* http2.h - bodies over HTTP/2, as they arrive.
 *
 * h2o hands over a request when its body is complete, and resets a stream whose body is too large.
 * Clients take that for a fault of the moment and send the body again, up to six times. So we look
 * at the frames before h2o does: from the first byte too many on, what comes is dropped, and the
 * complete request gets its answer. Nobody has seen a token by then, so the bodies of a connection
 * are bounded together.
 */
#ifndef INSI_GATEWAY_HTTP2_H
#define INSI_GATEWAY_HTTP2_H

#include <stdbool.h>
#include <stdint.h>

#include <h2o.h>

#include "procs/gateway/http/reply.h"

struct http;

/* h2o has accepted this connection, and has not seen a byte of it yet. */
void http2_watch(h2o_socket_t *socket);

/* Whether anything of the request has come: h2o also has one for a stream with a priority alone. */
bool http2_has_begun(const h2o_req_t *request);

/* How much of its body is in memory; and how much has come, dropped or not. */
uint64_t http2_body_bytes(const h2o_req_t *request);
uint64_t http2_arrived_bytes(const h2o_req_t *request);

/* Drops the body of a request, unless it is complete. */
void http2_refuse(h2o_req_t *request, enum reply_error error);

/* Answers a complete request if it was refused. False: it was not. */
bool http2_answer_refused(struct http *http, h2o_req_t *request);

#endif
