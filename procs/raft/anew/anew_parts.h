/* anew_parts.h - takes the files of a snapshot over into another log.
 *
 * A state worker's map says which log it comes from, and how far it has applied that log. A copy of
 * the map that shall continue another log, at a higher index, gets new values for both. Everything
 * else in it stays as it is, the state hash included. Only retained events get higher indexes, too:
 * so subscribers with a position from before get a gap, and then all events that are there.
 *
 * Everything blocks. Errors are logged.
 */
#ifndef INSI_RAFT_ANEW_PARTS_H
#define INSI_RAFT_ANEW_PARTS_H

#include "procs/raft/snapshots/snapshot_store.h"

struct anew_parts {
    const char *snapshots;       /* the folder in which the new snapshot is being made */
    const struct snapshot *from; /* the snapshot of the earlier cluster */
    struct snapshot *to;         /* its cluster and index are set; this module adds the parts */
    uint64_t reserve_bytes;      /* of the file system */
    /* Called after each piece of work, at least once a second. */
    void (*progress)(void *arg);
    void *arg;
};

/* Makes the worker's file. Reads the old one from fd, from its current position on, and compares it
 * with the manifest. E_CORRUPT: the old file differs. E_STORAGE_FULL, E_IO. */
int anew_parts_take(const struct anew_parts *parts, enum proc worker, int fd);

#endif
