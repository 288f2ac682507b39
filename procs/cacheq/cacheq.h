/* cacheq.h - the hooks of the cacheq worker (procs/worker/apply/worker_kind.h); arg: struct
 * cacheq. */
#ifndef INSI_PROCS_CACHEQ_CACHEQ_H
#define INSI_PROCS_CACHEQ_CACHEQ_H

#include "procs/cacheq/state.h"

int cacheq_load(void *arg, const struct map *map, MDB_txn *txn);
int cacheq_rewind(void *arg, const struct map *map, MDB_txn *txn);
int cacheq_store(void *arg, const struct map *map, MDB_txn *txn);
int cacheq_apply(void *arg, const struct apply_context *context, struct command *command,
                 struct worker_result *result);

void cacheq_free(struct cacheq *cacheq);

#endif
