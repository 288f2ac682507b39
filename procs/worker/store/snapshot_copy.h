/* snapshot_copy.h - copies the map into a file while the worker continues to apply.
 *
 * A helper's thread reads the state in short steps (shm/map/map_copy.h), builds a map with full
 * pages from it (shm/map/map_build.h), and writes that to the disk piece by piece
 * (base/os/spool.h). The checksum is computed when the file is complete, because LMDB writes its
 * first page last.
 */
#ifndef INSI_PROCS_WORKER_STORE_SNAPSHOT_COPY_H
#define INSI_PROCS_WORKER_STORE_SNAPSHOT_COPY_H

#include <limits.h>
#include <stdatomic.h>

#include "base/hash.h"
#include "base/os/spool.h"
#include "shm/map/map_build.h"
#include "shm/map/map_copy.h"

struct snapshot_copy {
    char path[PATH_MAX];
    struct map_copy *state;
    struct map_build *build; /* NULL: there is no file */
    struct spool spool;
    atomic_bool is_cancelled;

    /* set by snapshot_copy_run */
    int error;
    uint64_t bytes;
    uint8_t sum[SHA256_BYTES];
};

/* To be called by the map's owner, without an open transaction. If it returns 0, the state that is
 * committed now will be copied. Then snapshot_copy_run must be called, from any thread, and after
 * that snapshot_copy_end. The map must stay open until then. E_STORAGE_FULL, E_IO, E_CORRUPT: there
 * is no file. With an empty path, the records are only read, to verify them. */
int snapshot_copy_begin(struct snapshot_copy *copy, struct map *map, const char *path,
                        uint64_t reserve_bytes);

/* Blocks. Sets copy->error. 0: the file is complete and on the disk. After an error there is no
 * file: E_STORAGE_FULL, E_IO, E_CORRUPT (of the map), E_CLOSED (cancelled), E_BUSY (the map has no
 * space for what changes meanwhile). */
void snapshot_copy_run(struct snapshot_copy *copy);

/* To be called by the map's owner afterwards. The next commit releases what the copy held. */
void snapshot_copy_end(struct snapshot_copy *copy);

/* From any thread: the copy is no longer wanted. */
void snapshot_copy_cancel(struct snapshot_copy *copy);

#endif
