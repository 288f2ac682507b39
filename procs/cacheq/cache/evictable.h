/* evictable.h - the index of the cache entries that may be evicted, and their size in each scope.
 * Each function costs a few searches, however many entries and scopes there are.
 *
 * `key` is that of the database "cache": scope and key. `cost` is the entry's entries_cost, and
 * shm/records/volatile.h defines `order`.
 */
#ifndef INSI_PROCS_CACHEQ_EVICTABLE_H
#define INSI_PROCS_CACHEQ_EVICTABLE_H

#include "procs/cacheq/state.h"

#define EVICTABLE_FREE_KEY_BYTES 24 /* CACHE_ENTRY_BYTES pays for a key this long */

/* Returns the bytes that an evictable entry adds to used_bytes besides its cost. Its key is stored
 * three times, and a cache that evicts is always full. Quotas and the sums of scopes leave this
 * out. */
uint64_t evictable_surcharge(size_t key_len);

/* Both also update used_bytes by the surcharge. */
int evictable_add(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t order,
                  uint64_t cost);
int evictable_drop(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t order,
                   uint64_t cost);

/* Finds the entry with the lowest order in this scope, or for NULL in the scope with the largest
 * sum. NULL skips applying.newest_order, so that no write evicts itself. Copies the key to
 * `bytes`. Returns E_NOT_FOUND if there is none. */
int evictable_first(const struct cacheq *cacheq, MDB_txn *txn, const struct scope *scope,
                    uint8_t bytes[KEY_SCOPED_BYTES], MDB_val *key);

#endif
