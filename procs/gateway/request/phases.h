/* phases.h - takes a request from its arrival to its answer. phases.c describes the way. */
#ifndef INSI_GATEWAY_PHASES_H
#define INSI_GATEWAY_PHASES_H

#include "procs/gateway/request/request.h"

/* Answers, now or later. route: the row of the call. NULL: there is none, and allow names the
 * methods of the path, or is NULL if no such path exists. */
void request_begin(struct request_shared *shared, http_request_t *http, enum http_port port,
                   const struct route *route, const char *allow);

/* Like request_begin, in two halves, for an inner request (http/inner.h) with the token and the
 * deadline of `outer`. The caller may refuse it with response_send instead of starting it. */
struct request *request_new_inner(struct request *outer, http_request_t *http,
                                  const struct route *route, request_answered_fn *answered,
                                  void *arg);
void request_start(struct request *request, const char *allow);

/* Continues after a wait that request_pause has begun: the request reads again, with a new
 * deadline. Not from within the function that begins the wait. */
void request_resume(struct request *request);

/* Whether the request is between two steps of its handler (request_again). */
bool request_waits_for_step(const struct request *request);

/* For request_pause: the request reads again in the loop's next turn. Unlike a step of long work,
 * this is never refused, and serves a client that has closed its end. */
void request_yield(struct request *request);

/* Ends the handle() of a row with ROUTE_BODY_FIRST: its read() follows, in this worker's map. */
void request_read_next(struct request *request, enum proc worker, bool needs_time);

/* ---- the calls of a transaction ---- */

void request_init_call(struct request *call, const struct request *request,
                       const struct route *route, const struct json_value *object);
/* Checks the token's right, and runs the row's handler, which leaves its command in
 * shared->command. False: the call has a refusal, or is REQUEST_UNFINISHED and has to be made again
 * in the next step. */
bool request_pack_call(struct request *call);

#endif
