/* snapshot_store.h - the folder of snapshots: names, manifests, and steps that a crash may
 * interrupt at any point (docs/internals/snapshots.md).
 *
 *     <folder>/<index>/            a snapshot: storage.mdb, cacheq.mdb, events.mdb, manifest
 *     <folder>/<index>.damaged/    a damaged one, kept for a person to look at
 *     <folder>/making/             this node is making it
 *     <folder>/incoming/           another node is sending it (snapshot_incoming.h)
 *     <folder>/removed/            it is being removed
 *
 * If the name of a folder is a number, the snapshot is complete and on the disk: files come first,
 * then the manifest, then the name. All calls except encoding and decoding block. At run time, a
 * helper has to make them. All errors are logged.
 */
#ifndef INSI_RAFT_SNAPSHOT_STORE_H
#define INSI_RAFT_SNAPSHOT_STORE_H

#include "base/hash.h"
#include "base/path.h"
#include "base/proc.h"
#include "procs/raft/wal/members.h"
#include "procs/raft/wal/wal_format.h"

#define SNAPSHOT_VERSION 1 /* for a state of level 0; 1 more for each level */
#define SNAPSHOT_GROUP 0   /* there is one Raft group today */
#define SNAPSHOT_KEEP 2
#define SNAPSHOT_MANIFEST_BYTES (MEMBERS_BYTES + 4096)
#define SNAPSHOT_PATH_BYTES (PATH_BYTES + 64)

struct snapshot_part { /* the file of one state worker */
    uint64_t bytes;
    uint8_t sum[SHA256_BYTES];
    uint64_t state_hash; /* of the worker's state at index */
};

struct snapshot { /* the content of a manifest, and since when it is on this disk */
    uint8_t cluster[WAL_CLUSTER_BYTES];
    uint32_t level; /* the cluster's, at index; releases that do not know it refuse the snapshot */
    uint64_t index, term;
    uint64_t stamp_ms; /* no entry up to index has a later stamp */
    /* The entry with the members. 0: the founder's members, from before its first entry. */
    uint64_t config_index;
    struct members members;
    struct snapshot_part parts[PROC_WORKER_COUNT]; /* by PROC_WORKER_SLOT */
    uint64_t since_ms; /* wall time; not in the manifest, but the time of its file */
};

/* ---- the manifest -----------------------------------------------------------------------------
 */

/* Appends to out. A valid snapshot fits into SNAPSHOT_MANIFEST_BYTES. */
void snapshot_encode(struct buf *out, const struct snapshot *snapshot);
int snapshot_decode(struct snapshot *snapshot, struct slice bytes); /* E_CORRUPT, E_VERSION */
uint64_t snapshot_bytes(const struct snapshot *snapshot);           /* of all its files */
/* Finds the file at this position of all files together, and the offset in it. Returns the index of
 * the part, or PROC_WORKER_COUNT at the end of the last file. */
unsigned snapshot_part_at(const struct snapshot *snapshot, uint64_t position, uint64_t *offset);

/* ---- names ------------------------------------------------------------------------------------
 */

#define SNAPSHOT_MAKING "making"
#define SNAPSHOT_INCOMING "incoming"
#define SNAPSHOT_MANIFEST "manifest"
/* The worker of this part. */
#define SNAPSHOT_PROC(part) ((enum proc)(PROC_FIRST_WORKER + (int)(part)))

/* <folder>/<name>/<worker>.mdb. name is one of those above; NULL: the index. */
void snapshot_part_path(char out[SNAPSHOT_PATH_BYTES], const char *folder, const char *name,
                        uint64_t index, enum proc worker);

/* ---- the folder -------------------------------------------------------------------------------
 */

struct snapshot_list { /* good ones, newest first; zeroed before first use */
    struct snapshot **items;
    size_t count;
    size_t damaged; /* number of damaged ones */
};

/* At a start: completes removals, removes unfinished snapshots of this node, and reads the
 * manifests. A snapshot is renamed to damaged if its manifest cannot be read, or if a file is
 * missing or has another size. Checksums are not verified here, but by those who load the files.
 * Creates the folder if it is missing. E_FOREIGN: a snapshot belongs to another cluster. E_VERSION,
 * E_IO. */
int snapshot_store_open(const char *folder, const uint8_t cluster[WAL_CLUSTER_BYTES],
                        struct snapshot_list *list);
void snapshot_list_fini(struct snapshot_list *list);

/* Creates an empty <name>/, if this many bytes and the reserve are free. E_STORAGE_FULL, E_IO. */
int snapshot_store_begin(const char *folder, const char *name, uint64_t bytes,
                         uint64_t reserve_bytes);

/* The files are in <name>/ and on the disk. Adds the manifest, and renames the folder to the
 * snapshot's name. E_EXISTS: there is one of this index, so this one stays in <name>/.
 * E_STORAGE_FULL, E_IO. */
int snapshot_store_finish(const char *folder, const char *name, const struct snapshot *snapshot);
/* The same, if the manifest is already among the files. */
int snapshot_store_name(const char *folder, const char *name, const struct snapshot *snapshot);

/* Reads a file from the descriptor's position to its end. out: SHA-256. Calls progress after each
 * piece, unless it is NULL. E_IO with errno. */
int snapshot_store_sum(int fd, uint64_t *bytes, uint8_t out[SHA256_BYTES],
                       void (*progress)(void *arg), void *arg);
/* Compares a part's file in <name>/ with the manifest. E_CORRUPT: they differ. E_IO. */
int snapshot_store_verify(const char *folder, const char *name, const struct snapshot *snapshot,
                          enum proc worker);

/* The size of the files in <name>/ now. */
uint64_t snapshot_store_taken(const char *folder, const char *name);

int snapshot_store_remove(const char *folder, uint64_t index); /* E_IO */
int snapshot_store_forget(const char *folder, const char *name);
int snapshot_store_set_damaged(const char *folder, uint64_t index);
/* Removes all damaged snapshots. To be called when nobody needs them any more. */
int snapshot_store_remove_damaged(const char *folder);

#endif
