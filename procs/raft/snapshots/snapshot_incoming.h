/* snapshot_incoming.h - the files of a snapshot that another node sends.
 *
 *     incoming/manifest        as it was offered
 *     incoming/<worker>.mdb    what has arrived; only the last file is incomplete
 *
 * The files stay after a crash or a lost connection. If the same snapshot is offered again, the
 * transfer continues. If another one is offered, they are removed. Each file is checked against its
 * checksum when it is complete. When all are complete, the folder gets the snapshot's name
 * (snapshot_store_name).
 *
 * All calls block, so a helper runs them, one at a time. Errors are logged.
 */
#ifndef INSI_RAFT_SNAPSHOT_INCOMING_H
#define INSI_RAFT_SNAPSHOT_INCOMING_H

#include "base/os/spool.h"
#include "procs/raft/snapshots/snapshot_store.h"

struct incoming {
    const char *folder;        /* the snapshot folder; borrowed */
    struct snapshot *snapshot; /* NULL: nothing is being received */
    struct buf manifest;       /* as it was offered */
    uint64_t position;         /* bytes written so far, in all files together */

    unsigned part;          /* the file being written */
    uint64_t part_position; /* where that file begins */
    struct spool spool;
    bool is_open;
    struct hash_sum *sum;
};

void incoming_init(struct incoming *incoming, const char *folder);
void incoming_fini(struct incoming *incoming); /* keeps the files */

/* Prepares to receive this snapshot from incoming->position on. E_STORAGE_FULL, E_IO. */
int incoming_begin(struct incoming *incoming, struct slice manifest,
                   const struct snapshot *snapshot, uint64_t reserve_bytes);

/* Writes the next bytes, which all belong to one file. E_INVALID: they are not the next ones.
 * E_CORRUPT: a file is complete and does not match the manifest; all files are removed.
 * E_STORAGE_FULL, E_IO: the files stay, and incoming_begin must be called before anything else. */
int incoming_write(struct incoming *incoming, uint64_t position, struct slice bytes);

/* Gives the complete snapshot its name. E_EXISTS: there is one of this index. Also E_STORAGE_FULL
 * and E_IO. */
int incoming_finish(struct incoming *incoming);

int incoming_clean(struct incoming *incoming); /* removes the files; E_IO */

/* Whether there are files. May be called from any thread, and blocks no longer than access(2). */
bool incoming_is_there(const struct incoming *incoming);

#endif
