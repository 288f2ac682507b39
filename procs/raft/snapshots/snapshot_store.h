/* snapshot_store.h - the folder of snapshots: steps that a crash may
 * interrupt at any point (docs/internals/snapshots.md).
 *
 *     <folder>/<index>/            a snapshot: storage.mdb, cacheq.mdb, events.mdb, manifest
 *     <folder>/<index>.damaged/    it was set aside, and comes back if it passes a check
 *     <folder>/making/             this node is making it
 *     <folder>/incoming/           another node is sending it (snapshot_incoming.h)
 *     <folder>/removed/            it is being removed
 *
 * If the name of a folder is a number, the snapshot is complete and on the disk: files come first,
 * then the manifest, then the name. All calls block. At run time, a
 * helper has to make them. All errors are logged.
 */
#ifndef INSI_RAFT_SNAPSHOT_STORE_H
#define INSI_RAFT_SNAPSHOT_STORE_H

#include "procs/raft/snapshots/snapshot_manifest.h"

#define SNAPSHOT_REMOVED "removed"
#define SNAPSHOT_KEEP 2
#define SNAPSHOT_FREE_BYTES (4u << 20)
#define SNAPSHOT_READ_BYTES (1u << 20)

struct snapshot_list { /* good ones, newest first; zeroed before first use */
    struct snapshot **items;
    size_t count;
    size_t damaged;      /* number of snapshots that are set aside */
    bool has_unreadable; /* one of those may be intact */
};

struct snapshot_reading {
    const char *folder;
    /* While the device reads this log's files, a read error is waited for, and is damage if it
     * lasts (base/node/read_error.h). NULL: it is E_IO at once. */
    const char *log_folder;
    void (*progress)(void *arg); /* after each SNAPSHOT_READ_BYTES and each pause; may be NULL */
    void *arg;
    bool is_read_only; /* snapshot_store_open makes the same list, but changes nothing */
};

/* At a start: completes removals, removes unfinished snapshots of this node, and reads the
 * manifests. A snapshot is set aside if its manifest is damaged, or if a file is missing or has
 * another size. Checksums are left to those who load the files. A snapshot that is set aside comes
 * back if no good one is newer, and all its checksums are right. Creates the folder if it is
 * missing. E_FOREIGN: a snapshot belongs to another cluster. E_VERSION, E_IO. */
int snapshot_store_open(const struct snapshot_reading *reading,
                        const uint8_t cluster[WAL_CLUSTER_BYTES], struct snapshot_list *list);
void snapshot_list_fini(struct snapshot_list *list);

/* Creates an empty <name>/, if this many bytes and the reserve are free. E_STORAGE_FULL, E_IO. */
int snapshot_store_begin(const char *folder, const char *name, uint64_t bytes,
                         uint64_t reserve_bytes);

/* The files are in <name>/ and on the disk. Adds the manifest, and renames the folder to the
 * snapshot's name. E_EXISTS: there is one of this index, so this one stays in <name>/.
 * E_STORAGE_FULL, E_IO. */
int snapshot_store_finish(const char *folder, const char *name, const struct snapshot *snapshot);
/* Like snapshot_store_finish, if the manifest is already among the files. */
int snapshot_store_name(const char *folder, const char *name, const struct snapshot *snapshot);

/* Reads a file from the descriptor's position to its end. out: SHA-256. Calls progress after each
 * piece, unless it is NULL. E_IO with errno. */
int snapshot_store_sum(int fd, uint64_t *bytes, uint8_t out[SHA256_BYTES],
                       void (*progress)(void *arg), void *arg);
/* Reads a snapshot from the device, and compares its files with its manifest. E_CORRUPT: they
 * differ, or a read error has lasted; *is_unreadable (or NULL) distinguishes the two. A missing
 * file is not logged, because the snapshot may have been removed meanwhile. E_IO: no verdict. */
int snapshot_store_verify(const struct snapshot_reading *reading, uint64_t index,
                          bool *is_unreadable);

/* The size of the files in <name>/ now. */
uint64_t snapshot_store_taken(const char *folder, const char *name);

int snapshot_store_remove(const char *folder, uint64_t index); /* E_IO */
/* Like snapshot_store_remove, but the files stay in removed/, at most until the next removal, or
 * until snapshot_store_begin needs their space. */
int snapshot_store_retire(const char *folder, uint64_t index);
/* Frees SNAPSHOT_FREE_BYTES of removed/. False: it has deleted the rest instead. A file that a
 * transfer, a backup or a worker still reads stays whole until they close it. */
bool snapshot_store_free_some(const char *folder);
/* Deletes <name>/ with its files, if it exists. E_IO. */
int snapshot_store_delete(const char *folder, const char *name);
/* is_wrong: its checksums are right, but its state is not, so it must never come back. */
int snapshot_store_set_damaged(const char *folder, uint64_t index, bool is_wrong);
/* Removes all damaged snapshots. To be called when nobody needs them any more. */
int snapshot_store_remove_damaged(const char *folder);

#endif
