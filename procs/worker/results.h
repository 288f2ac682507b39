/* results.h - what a state worker sends to the gateways of its node: results after each commit,
 * earlier results when a gateway names its session, and the applied index. */
#ifndef INSI_PROCS_WORKER_RESULTS_H
#define INSI_PROCS_WORKER_RESULTS_H

#include "procs/worker/worker_state.h"

void results_note(struct worker *worker, uint64_t session, uint64_t sequence,
                  const struct session_result *result);
void results_send(struct worker *worker); /* sends the results noted in the transaction */
/* Sends all remembered results to connected gateways. */
void results_push(struct worker *worker);
/* Reports the applied index to gateways that wait for it. */
void results_send_applied(struct worker *worker);
/* Repeats the reports that a full link has refused, because a gateway asks only once. */
void results_retry_applied(struct worker *worker);
bool results_are_idle(struct worker *worker);

/* These answer one gateway. Everything that was applied must be committed. */

/* Sends the remembered results of this session to the gateway, and from now on the new ones. */
void results_add_session(struct worker_gateway *gateway, uint64_t session);
void results_recall(struct worker_gateway *gateway, uint64_t session, uint64_t sequence);
/* Sends the applied index to the gateway: now, or after each commit until it reaches this one. */
void results_await(struct worker_gateway *gateway, uint64_t index);

static inline unsigned results_gateway_index(const struct worker_gateway *gateway)
{
    return (unsigned)(gateway - gateway->worker->gateways);
}

#endif
