/* hold.h - keeps a request while it waits, and notices if its client leaves.
 *
 * A request holds one wait at a time (loop/wait.h). When its memory is freed, because the client
 * has left, that wait is cancelled.
 *
 * A *long wait* lasts as long as the client has chosen: a pop, an acquisition, a long poll. It also
 * ends early, and with an answer, when the client closes its end of the connection, when its API
 * key ends, or when the process stops.
 */
#ifndef INSI_GATEWAY_HOLD_H
#define INSI_GATEWAY_HOLD_H

#include "procs/gateway/request/request.h"

/* The answer comes later. Between this and response_send, the client's socket is watched. */
void request_hold(struct request *request);

/* Like request_hold, until this open wait has ended. Its callback then continues the request. */
void request_await(struct request *request, struct wait *wait);

/* Sends the answer that was built, but not before this time. */
void response_send_at(struct request *request, uint64_t due_ns);

/* Builds the answer, or begins a response or another wait. The request must outlive the call. */
typedef void request_rpc_fn(struct request *request, const struct admin_result *result);
/* Makes the call, and waits for its result until the request's deadline. Or builds a refusal. */
void request_rpc(struct request *request, const struct admin_call *call, request_rpc_fn *done);

/* Whether the request had a long wait, and its API key is known to have ended since. */
bool request_has_lost_apikey(const struct request *request);

/* ---- all long waits of the gateway ---- */

struct long_waits *long_waits_new(struct request_shared *shared);
/* Interrupts those whose client has closed its end unnoticed, after sending something else. */
void long_waits_sweep(struct long_waits *waits);
/* In the next turn, ends the waiting pops of scopes whose responses overflow (unread.h). */
void long_waits_shed_pops(struct long_waits *waits);
void long_waits_stop(struct long_waits *waits); /* lets them all expire now */

#endif
