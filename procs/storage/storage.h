/* storage.h - the state of the storage worker: values, atomics, API keys (layout: shm/keys.h) and
 * locks (shm/locks.h).
 *
 * Commands come from the log, decoded and checked against base/limits.h. The result of a command
 * depends only on the command and the map. A client's mistake is a result of the command
 * (worker_result); functions return an error only if the map fails: E_IO or E_CORRUPT.
 */
#ifndef INSI_PROCS_STORAGE_H
#define INSI_PROCS_STORAGE_H

#include "base/buf.h"
#include "procs/storage/keyring.h"
#include "procs/worker/deleted_scopes.h"
#include "procs/worker/number.h"
#include "procs/worker/usage.h"
#include "procs/worker/waiting.h"
#include "procs/worker/worker.h"

struct storage {
    MDB_dbi values, atomics;
    struct keyring keys;
    struct deleted_scopes deleted_scopes;
    char detail[NUMBER_TEXT_BYTES]; /* memory for the detail of the last result */

    MDB_dbi locks, lock_wakes;
    struct waiting waiting; /* acquisitions */
    uint64_t lock_wake_ms;  /* no lock has something to do earlier; UINT64_MAX: there is none */
    uint64_t lock_wakings;  /* how many LOCK_WAKE were applied */
    struct buf record;      /* of the lock that a command changes */
    struct buf replay;      /* detail of a repeated acquisition */
    uint8_t lock_detail[8 + LOCK_OWNER_BYTES]; /* as `detail` */
    const struct worker_turn *purge;           /* the SCOPE_PURGE that is being applied */

    const struct map *map;
    MDB_dbi blob_loose, blob_dues;
    uint64_t blob_due_ms; /* when the first loose content is due; UINT64_MAX: there is none */
    uint64_t blob_sweeps; /* how many BLOB_SWEEP were applied */
};

typedef int storage_apply_fn(struct storage *storage, const struct worker_turn *turn,
                             struct command *command, struct worker_result *result);

/* Hooks of struct worker_kind; arg is a struct storage. */
int storage_load(void *arg, const struct map *map, MDB_txn *txn);
int storage_rewind(void *arg, const struct map *map, MDB_txn *txn);
int storage_apply(void *arg, const struct worker_turn *turn, struct command *command,
                  struct worker_result *result);

void storage_free(struct storage *storage);

/* What each file knows to apply; ends with apply NULL. */
struct storage_command {
    enum command_operation operation;
    storage_apply_fn *apply;
};
extern const struct storage_command values_commands[], atomics_commands[], apikeys_commands[],
    locks_commands[], blobs_commands[], storage_reads_commands[];

/* blobs.c */
int blobs_load(struct storage *storage, const struct map *map, MDB_txn *txn);
/* Returns E_PRECONDITION unless a key that was last written at this index (0: it does not exist)
 * meets if_match and if_none_match of the command. */
int blobs_check_tags(const struct command *command, uint64_t index);
/* Deletes as many blobs of a deleted scope as the step allows. Sweeps then remove their pieces. */
int blobs_remove_some(struct storage *storage, MDB_txn *txn, const struct scope *scope,
                      struct scope_purge *step, bool *is_empty);

/* limits.c */
extern const struct storage_command limits_commands[];
/* Refuses a VALUE_BATCH_SET unless the scope has room for what it leaves in the end. */
int limits_admit_batch(const struct storage *storage, const struct worker_turn *turn,
                       const struct command *command, struct worker_result *result);

/* apikeys.c */
uint64_t apikeys_next_sweep(const void *keyring, struct command *command); /* of a sweeper_job */
/* From level 2 on: finds the scope that a command's target names. E_NOT_FOUND, E_NOT_INDEXED. */
int apikeys_find_scope(struct storage *storage, const struct worker_turn *turn, struct slice target,
                       struct scope *out);

/* locks.c */
int locks_load(struct storage *storage, const struct map *map, MDB_txn *txn);
int locks_rewind(struct storage *storage, const struct map *map, MDB_txn *txn);
/* Removes as many locks of a deleted scope as the step allows. Their waiters get E_SCOPE_GONE. */
int locks_remove_some(struct storage *storage, MDB_txn *txn, const struct scope *scope,
                      struct scope_purge *step, bool *is_empty);

#endif
