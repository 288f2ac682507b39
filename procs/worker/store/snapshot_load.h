/* snapshot_load.h - verifies a snapshot's file and copies it, so that the copy can replace the map
 * (store.h).
 *
 * The file itself is not changed, because the copy will be written to.
 */
#ifndef INSI_PROCS_WORKER_STORE_SNAPSHOT_LOAD_H
#define INSI_PROCS_WORKER_STORE_SNAPSHOT_LOAD_H

#include <limits.h>
#include <stdatomic.h>
#include <stdint.h>

#include "base/hash.h"

struct snapshot_load {
    char path[PATH_MAX]; /* the snapshot file */
    char copy[PATH_MAX]; /* the place of the new map, which must not exist */
    uint64_t bytes;
    uint8_t sum[SHA256_BYTES];
    uint64_t reserve_bytes; /* space to leave free on the map's file system */
    atomic_bool is_cancelled;

    int error; /* set by snapshot_load_run */
};

/* Blocks. Sets load->error. 0: the copy is complete and matches the checksum. After an error there
 * is no copy. E_CORRUPT: the file does not match. E_NOT_FOUND: the file is missing. E_STORAGE_FULL,
 * E_IO, E_CLOSED (cancelled). */
void snapshot_load_run(struct snapshot_load *load);

/* May be called from any thread. */
void snapshot_load_cancel(struct snapshot_load *load);

#endif
