/* runs.h - records the past runs of queues that have keep_runs (shm/records/queue_runs.h).
 *
 * Runs change the result of no command. So they share nothing with jobs: they are no part of
 * used_bytes, of a quota or of a transaction's limit, take no id of a queue, and have their own
 * timers and their own command, RUNS_SWEEP.
 *
 * All runs together have a *share* of 1/RUNS_PART of the cache's limit, in addition to it. A run
 * that does not fit evicts others: first those that are deleted already, and then the oldest ones
 * of the largest ledger (ledgers.h). It frees no more than it adds. RUNS_SWEEP frees the rest after
 * the limit was lowered.
 */
#ifndef INSI_PROCS_CACHEQ_RUNS_H
#define INSI_PROCS_CACHEQ_RUNS_H

#include "procs/cacheq/state.h"

#define RUNS_PART 8
#define RUN_BYTES 160               /* size of a run in addition to its texts */
#define RUN_WHOLE_BYTES (16u << 10) /* a job with a larger value and headers gets a preview ... */
#define RUNS_ENTRY_BYTES (4u << 20) /* ... and so do all after a log entry has kept this much */
#define RUN_PREVIEW_BYTES 1024
#define RUNS_ROUND_MS 10000 /* runs expire at multiples of this, so few entries delete them all */

/* These do nothing unless the queue has keep_runs. They write to no database that has items.
 * outcome: as in struct run. ack: nullptr unless that has ended the job. */
int runs_add_departure(struct cacheq *cacheq, const struct apply_context *context,
                       const struct queue_view *queue, const struct queue_job *job,
                       unsigned outcome, const struct command *ack);
int runs_add_failure(struct cacheq *cacheq, const struct apply_context *context,
                     const struct queue_view *queue, const struct leased_item *leased,
                     struct slice error_text);

/* Sets the keep_runs of a queue, which the caller stores. */
int runs_keep(struct cacheq *cacheq, const struct apply_context *context, struct queue_view *queue,
              uint64_t keep_ms);
/* Ends keep_runs. The runs vanish with the queue's record, and RUNS_SWEEP removes them. */
int runs_abandon(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue);

/* When RUNS_SWEEP may have something to do; UINT64_MAX: never. */
uint64_t runs_next_sweep_ms(const struct cacheq *cacheq);

#endif
