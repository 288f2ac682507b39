/* blobs.h - what the rest of storage needs of blobs. blobs.c describes their commands. */
#ifndef INSI_PROCS_STORAGE_BLOBS_H
#define INSI_PROCS_STORAGE_BLOBS_H

#include "procs/storage/state.h"

int blobs_load(struct storage *storage, const struct map *map, MDB_txn *txn);
/* Returns E_PRECONDITION unless a key that was last written at this index (0: it does not exist)
 * meets if_match and if_none_match of the command. */
int blobs_check_tags(const struct command *command, uint64_t index);
/* Deletes as many blobs of a deleted scope as the step allows. Sweeps then remove their pieces. */
int blobs_remove_some(struct storage *storage, MDB_txn *txn, const struct scope *scope,
                      struct scope_purge *step, bool *is_empty);

#endif
