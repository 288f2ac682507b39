/* snapshot_manifest.h - what a snapshot consists of: its manifest, and the names of its files
 * (docs/internals/snapshots.md). No function here touches the disk. */
#ifndef INSI_RAFT_SNAPSHOT_MANIFEST_H
#define INSI_RAFT_SNAPSHOT_MANIFEST_H

#include "base/hash.h"
#include "base/model/proc.h"
#include "base/os/path.h"
#include "procs/raft/wal/members.h"
#include "procs/raft/wal/wal_format.h"

#define SNAPSHOT_VERSION 1 /* the version for a state of level 0; 1 more for each level */
#define SNAPSHOT_GROUP 0   /* there is one Raft group today */
#define SNAPSHOT_MANIFEST_BYTES (MEMBERS_BYTES + 4096)

struct snapshot_part { /* the file of one state worker */
    uint64_t bytes;
    uint8_t sum[SHA256_BYTES];
    uint64_t state_hash; /* hash of the worker's state at index */
};

enum snapshot_trust {
    SNAPSHOT_TRUSTED,
    SNAPSHOT_VERIFYING,
    SNAPSHOT_UNVERIFIED /* the last attempt could not read it */
};

struct snapshot { /* the content of a manifest, and since when it is on this disk */
    uint8_t cluster[WAL_CLUSTER_BYTES];
    uint32_t level; /* the cluster's, at index; releases that do not know it refuse the snapshot */
    uint64_t index, term;
    uint64_t stamp_ms; /* no entry up to index has a later stamp */
    /* The entry with the members. 0: the founder's members, from before its first entry. */
    uint64_t config_index;
    struct members members;
    struct snapshot_part parts[PROC_WORKER_COUNT]; /* indexed by PROC_WORKER_SLOT */
    uint64_t since_ms;         /* wall time; not in the manifest, but the time of its file */
    enum snapshot_trust trust; /* not in the manifest either */
};

/* ---- the manifest ---- */

/* Appends to out. A valid snapshot fits into SNAPSHOT_MANIFEST_BYTES. */
void snapshot_encode(struct buf *out, const struct snapshot *snapshot);
int snapshot_decode(struct snapshot *snapshot, struct slice bytes); /* E_CORRUPT, E_VERSION */
uint64_t snapshot_bytes(const struct snapshot *snapshot);           /* total size of its files */
/* Finds the file at this position of all files together, and the offset in it. Returns the index of
 * the part, or PROC_WORKER_COUNT at the end of the last file. */
unsigned snapshot_part_at(const struct snapshot *snapshot, uint64_t position, uint64_t *offset);

/* ---- names ---- */

#define SNAPSHOT_MAKING "making"
#define SNAPSHOT_INCOMING "incoming"
#define SNAPSHOT_MANIFEST "manifest"
/* The worker of this part. */
#define SNAPSHOT_PROC(part) ((enum proc)(PROC_FIRST_WORKER + (int)(part)))

/* <folder>/<name>/<worker>.mdb. name is one of those above; NULL: the index. */
void snapshot_part_path(char out[PATH_JOIN_BYTES], const char *folder, const char *name,
                        uint64_t index, enum proc worker);

#endif
