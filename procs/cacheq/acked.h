/* acked.h - acks of the last ten minutes, so that a client may repeat one. */
#ifndef INSI_PROCS_CACHEQ_ACKED_H
#define INSI_PROCS_CACHEQ_ACKED_H

#include "procs/cacheq/state.h"

int acked_add(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
              const struct lease_id *lease);
int acked_find(const struct cacheq *cacheq, const struct worker_turn *turn,
               const struct lease_id *lease, uint64_t *index); /* E_NOT_FOUND */
/* The time of QUEUE_TIMER_FORGET has come: forgets the block, unless a later ack is in it. */
int acked_forget(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                 uint64_t number);
uint64_t acked_cost(size_t record_len);

#endif
