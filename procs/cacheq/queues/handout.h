/* handout.h - gives an item to a pop, with a lease if it wants one.
 *
 * The id of a lease has the number of the item and how often it was handed out (ipc/popped.h). So
 * the id stays valid after the lease has ended, until the item is handed out again.
 */
#ifndef INSI_PROCS_CACHEQ_HANDOUT_H
#define INSI_PROCS_CACHEQ_HANDOUT_H

#include "procs/cacheq/queues/items.h"
#include "procs/cacheq/queues/repeats.h"

struct take_params handout_params(const struct command *command);
uint64_t handout_lease_ms(const struct queue_view *queue, const struct take_params *params);
/* Whether max_leased, the rate limit and pause_for let such a pop have an item now. */
bool handout_is_allowed(const struct apply_context *context, const struct queue_view *queue,
                        const struct take_params *params);
/* Counts and reports the delivery of an item without a lease. Only a QUEUE_POP has to call it. */
int handout_unleased(struct cacheq *cacheq, const struct apply_context *context,
                     struct queue_view *queue, const struct queue_item *item,
                     struct slice consumer);
/* Sets *passes if such a pop must pass over the ready suspects, because its consumer holds one. */
int handout_passes_suspects(const struct cacheq *cacheq, MDB_txn *txn,
                            const struct queue_view *queue, const struct take_params *params,
                            bool *passes);

/* The id that clients know. After a restore, its number is not that of the item
 * (shm/records/eras.h). */
struct lease_id handout_id(const struct cacheq *cacheq, uint64_t queue_id, uint64_t number,
                           uint32_t hand);
/* The inverse of handout_id. An id from another cluster resolves to a number that no item has. */
struct lease_id handout_resolve(const struct cacheq *cacheq, struct lease_id id);

/* What a pop shows of an item that was handed out, also if the pop is repeated or recalled. It
 * borrows from the item and from "batch_names", and lacks its data. */
int handout_describe(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                     const struct queue_item *item, uint64_t lease_ms, bool shows_job,
                     struct popped *out);
/* Whether a worker should start no job without steps, so that the queue's sleeping jobs have the
 * space to end. Without delayed jobs, waiting would free nothing. It may write to the map. */
int handout_is_crowded(struct cacheq *cacheq, const struct apply_context *context,
                       const struct queue_view *queue, bool *is_crowded);

/* Hands out an item that is in no database: adds it to the result, and leases it. */
int handout_give(struct cacheq *cacheq, const struct apply_context *context,
                 struct queue_view *queue, const struct queue_item *item,
                 const struct take_params *params, struct worker_result *result);
/* Like handout_give, for an item whose data are in the result's detail, after popped_begin at this
 * place. */
int handout_complete(struct cacheq *cacheq, const struct apply_context *context,
                     struct queue_view *queue, const struct queue_item *item,
                     const struct take_params *params, size_t place, struct worker_result *result);

#endif
