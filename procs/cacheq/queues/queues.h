/* queues.h - the record of a queue: its id, its numbers and its settings. */
#ifndef INSI_PROCS_CACHEQ_QUEUES_H
#define INSI_PROCS_CACHEQ_QUEUES_H

#include "procs/cacheq/state.h"

int queues_load(struct cacheq *cacheq, const struct map *map, MDB_txn *txn);
/* Reads the queue of a command. If there is none, that becomes the result, and *found is false. */
int queues_open(const struct cacheq *cacheq, const struct apply_context *context,
                const struct command *command, struct queue_view *queue,
                struct worker_result *result, bool *found);
/* Writes the queue's record, and its record in "wakes". */
int queues_put(struct cacheq *cacheq, MDB_txn *txn, const struct scope *scope, struct slice key,
               const struct queue_view *queue);
/* Like queues_put, for the queue of a command. */
int queues_save(struct cacheq *cacheq, const struct apply_context *context,
                const struct command *command, const struct queue_view *queue);

/* Takes an id that no other queue or batch has, and notes its scope for the quota. */
int queues_new_id(struct cacheq *cacheq, const struct apply_context *context,
                  const struct scope *scope, uint64_t *id);
/* Ends the timers of an id, and adds it to "deleted". QUEUE_SWEEP then removes all records with
 * that id, and the waiters in this line. */
int queues_abandon(struct cacheq *cacheq, MDB_txn *txn, uint64_t id, uint64_t wake_ms,
                   uint64_t line);

/* Gives a new queue its id, and counts its bytes. The caller stores it. */
int queues_create(struct cacheq *cacheq, const struct apply_context *context,
                  const struct scope *scope, struct slice key, struct queue_view *queue);
/* Creates and stores a queue for dead letters or final jobs, if it is missing. */
int queues_prepare(struct cacheq *cacheq, const struct apply_context *context,
                   const struct scope *scope, struct slice key);
/* Deletes the queue with this database key. Its items and waiters are removed in steps. */
int queues_mark_deleted(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key);
/* Gives a queue another id, and with it no items. The old ones are removed in steps. The caller
 * stores it. */
int queues_empty(struct cacheq *cacheq, const struct apply_context *context,
                 const struct scope *scope, struct queue_view *queue);

#define QUEUES_NO_LINE 0 /* a line that never has a waiter */

uint64_t queues_cost(size_t key_len, const struct queue_view *queue); /* its share of used_bytes */
/* Its share of queue_bytes. */
uint64_t queues_quota_cost(size_t key_len, const struct queue_view *queue);

#endif
