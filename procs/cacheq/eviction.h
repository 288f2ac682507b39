/* eviction.h - what is evicted when cache and queues reach their limit, in this order:
 *
 *   1. expired entries, the earliest first;
 *   2. remembered acks, the oldest first, while they take more than 1/EVICTION_ACKS_PART of the
 *      limit;
 *   3. evictable entries, while they take more than 1/EVICTION_ENTRIES_PART of the limit: those of
 *      the scope that has the most, the least recently written first;
 *   4. the other acks.
 *
 * Acks keep a part of the limit because a cache that evicts is always full, and entries so that the
 * cache works beside a backlog. A command frees no more than it adds, so its work is bounded by its
 * size even after the limit was lowered.
 *
 * At level 4, entries keep no part, and the nearest deadline goes first. Below it, only expired
 * entries are removed.
 */
#ifndef INSI_PROCS_CACHEQ_EVICTION_H
#define INSI_PROCS_CACHEQ_EVICTION_H

#include "procs/cacheq/state.h"

#define EVICTION_ACKS_PART 16
#define EVICTION_ENTRIES_PART 16

/* Call after each command. From level 5 on, it only notes what eviction_finish has to free. Below,
 * it frees what a command that no limit can refuse, such as a lease, has added beyond the limit. */
int eviction_settle(struct cacheq *cacheq, const struct apply_context *context,
                    uint64_t used_before);
/* The hook finish (procs/worker/apply/worker_kind.h): frees what the log entry has added beyond its
 * scope's quota and beyond the limit, as far as possible. */
int eviction_finish(void *arg, const struct apply_context *context);

/* ---- below level 5, where a write evicts before it adds ---- */

/* Sets *fits if a write may add `bytes`, and then frees what it needs. If it may not, only expired
 * entries were removed. */
int eviction_make_space(struct cacheq *cacheq, const struct apply_context *context, uint64_t bytes,
                        uint64_t limit_bytes, bool *fits);
/* Removes expired entries until `bytes` more fit. */
int eviction_expire(struct cacheq *cacheq, const struct apply_context *context, uint64_t bytes,
                    uint64_t limit_bytes);
/* Returns how many bytes must be evicted before a write adds `bytes`. */
uint64_t eviction_need(const struct cacheq *cacheq, uint64_t bytes, uint64_t limit_bytes);
/* Removes acks and evictable entries until used_bytes is at most enough_bytes, or none is left. */
int eviction_free(struct cacheq *cacheq, const struct apply_context *context, uint64_t enough_bytes,
                  uint64_t limit_bytes);
/* Evicts entries of this scope that take `bytes` of its quota, or all that it has. */
int eviction_free_own(struct cacheq *cacheq, const struct apply_context *context,
                      const struct scope *scope, uint64_t bytes);

#endif
