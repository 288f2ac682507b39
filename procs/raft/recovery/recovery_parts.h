/* recovery_parts.h - takes the files of a snapshot over into another log.
 *
 * A state worker's map says which log it comes from, and how far it has applied that log. A copy of
 * the map that shall continue another log, at a higher index, gets new values for both. Everything
 * else in it stays as it is, the state hash included, with two exceptions unless the index stays:
 *
 *   - Retained events get higher indexes, too. So subscribers with a position from before get a
 *     gap, and then all retained events.
 *   - The map of queues notes a new era (shm/records/eras.h), so that ids of leases do not repeat.
 *
 * Everything blocks. Errors are logged, except faults of a backup.
 */
#ifndef INSI_RAFT_RECOVERY_PARTS_H
#define INSI_RAFT_RECOVERY_PARTS_H

#include "base/backup/backup.h"
#include "base/model/token.h"
#include "procs/raft/snapshots/snapshot_store.h"

struct recovery_parts {
    const char *snapshots;       /* the folder in which the new snapshot is being made */
    const struct snapshot *from; /* the snapshot of the earlier cluster */
    struct snapshot *to;         /* its cluster and index are set; this module adds the parts */
    uint64_t reserve_bytes;      /* space to leave free on the file system */
    struct backup_check *check;  /* verifies the backup that has the old files; NULL: none */
    /* The root token's scope; NULL: not needed. If it has no values, counters or blobs, but another
     * scope without an API key has, this module stores that one here. */
    struct scope *root_scope;
    /* Called after each piece of work, at least once a second. */
    void (*progress)(void *arg);
    void *arg;
};

/* Recovery gives each retained event a new index above the old snapshot's. Returns an index for the
 * new snapshot that is high enough for all of them. */
uint64_t recovery_parts_least_index(const struct snapshot *from);

/* Makes the worker's file. Reads the old one from fd, from its current position on, and compares it
 * with the manifest. E_TRUNCATED, E_CORRUPT: the old file differs. E_STORAGE_FULL, E_IO. */
int recovery_parts_take(const struct recovery_parts *parts, enum proc worker, int fd);

#endif
