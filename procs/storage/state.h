/* state.h - the state of the storage worker: values, atomics, API keys (layout:
 * shm/records/keys.h), locks (shm/records/locks.h) and blobs (shm/records/blobs.h).
 *
 * Commands come from the log, decoded and checked against base/limits.h. The result of a command
 * depends only on the command and the map. A client's mistake is a result of the command
 * (worker_result); functions return an error only if the map fails: E_IO or E_CORRUPT.

 */
#ifndef INSI_PROCS_STORAGE_STATE_H
#define INSI_PROCS_STORAGE_STATE_H

#include "base/buf.h"
#include "procs/storage/keyring.h"
#include "procs/worker/apply/deleted_scopes.h"
#include "procs/worker/apply/usage.h"
#include "procs/worker/apply/waiting.h"

struct storage {
    MDB_dbi values, atomics;
    struct keyring keyring;
    struct deleted_scopes deleted_scopes;
    uint64_t purge_steps;              /* how many SCOPE_PURGE were applied */
    const struct apply_context *purge; /* the SCOPE_PURGE that is being applied */

    MDB_dbi locks, lock_wakes;
    struct waiting waiting; /* acquisitions that wait */
    uint64_t lock_wake_ms;  /* no lock has something to do earlier; UINT64_MAX: there is none */
    uint64_t lock_wakings;  /* how many LOCK_WAKE were applied */
    struct buf record;      /* record of the lock that a command changes */

    const struct map *map;
    MDB_dbi blob_loose, blob_dues;
    uint64_t blob_due_ms; /* when the first loose content is due; UINT64_MAX: there is none */
    uint64_t blob_sweeps; /* how many BLOB_SWEEP were applied */
};

typedef int storage_apply_fn(struct storage *storage, const struct apply_context *context,
                             struct command *command, struct worker_result *result);

/* The commands that each file applies. A list ends with apply NULL. */
struct storage_command {
    enum command_operation operation;
    storage_apply_fn *apply;
};
extern const struct storage_command values_commands[], atomics_commands[], apikeys_commands[],
    locks_commands[], blobs_commands[];

#endif
