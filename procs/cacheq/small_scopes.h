/* small_scopes.h - how many unevictable bytes the small scopes hold together, as quotas count them.
 *
 * The sum follows from the map, and is not stored. Only a full cache needs it. So the first write
 * that asks reads the accounts of all scopes, and from then on each change updates the sum, until
 * the cache is half empty. Another limit needs another pass.
 */
#ifndef INSI_PROCS_CACHEQ_SMALL_SCOPES_H
#define INSI_PROCS_CACHEQ_SMALL_SCOPES_H

#include "procs/cacheq/state.h"

/* Whether, with `bytes` more, the scope holds at most each_bytes, and all such scopes together at
 * most all_bytes. No scope is small during the backfill (procs/worker/apply/usage.h). */
int small_scopes_fit(struct cacheq *cacheq, const struct apply_context *context,
                     const struct scope *scope, uint64_t bytes, uint64_t each_bytes,
                     uint64_t all_bytes, bool *fits);
/* Call after the unevictable bytes of a scope have changed. Implements usage_change_fn. */
int small_scopes_on_change(void *arg, MDB_txn *txn, const struct scope *scope, int64_t added);

void small_scopes_commit(struct cacheq *cacheq);
int small_scopes_rewind(struct cacheq *cacheq, MDB_txn *txn);

#endif
