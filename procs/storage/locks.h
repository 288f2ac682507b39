/* locks.h - what the rest of storage needs of locks. locks.c describes their commands. */
#ifndef INSI_PROCS_STORAGE_LOCKS_H
#define INSI_PROCS_STORAGE_LOCKS_H

#include "procs/storage/state.h"

int locks_load(struct storage *storage, const struct map *map, MDB_txn *txn);
int locks_rewind(struct storage *storage, const struct map *map, MDB_txn *txn);
/* Removes as many locks of a deleted scope as the step allows. Their waiters get E_SCOPE_GONE. */
int locks_remove_some(struct storage *storage, MDB_txn *txn, const struct scope *scope,
                      struct scope_purge *step, bool *is_empty);

#endif
