/* rescue_source.h - finds a point in the history of another node's folder, and reads the entries up
 * to it. That node may run, and nothing in its folder changes. The functions block. When they
 * return an error, they have logged rescue_refused. */
#ifndef INSI_RAFT_RESCUE_SOURCE_H
#define INSI_RAFT_RESCUE_SOURCE_H

#include "base/backup/rescue.h"
#include "procs/raft/history/history_folder.h"
#include "procs/raft/history/rescue_scan.h"

struct rescue_source {
    /* Set by the caller, with everything else zeroed. */
    const char *node_folder;
    void (*progress)(void *arg); /* after each segment */
    void *arg;

    /* The results of rescue_source_open. */
    uint64_t before;            /* the point */
    struct snapshot base;       /* the whole snapshot before it */
    int fds[PROC_WORKER_COUNT]; /* its files, so that trimming cannot take them away */
    uint64_t log_bytes;         /* size of the entries between that snapshot and the point */
    /* Size of those entries whose data no manifest before the point counts. */
    uint64_t unmeasured_bytes;
    int64_t date_shift_ms; /* date - cluster time; 0 if the folder has no clock */

    char folder[PATH_BYTES];
    struct history_list list;
    struct wal_entry_id committed; /* the entry that log-end records as committed; zeros: none */
    struct wal_entry_id *proofs;
    struct rescue_scan start; /* the scan before its first entry */
};

/* Returns 0, or an error that ends the reading. */
typedef int rescue_visit_fn(const struct wal_entry *entry, uint64_t stamp_ms, void *arg);

/* Finds the point, and proves it. rescue_source_close has to follow in any case. */
int rescue_source_open(struct rescue_source *source, const struct rescue_point *point);
/* Refuses a rescue in this folder if its disk lacks the space (base/backup/rescue_space.h). */
int rescue_source_check_space(const struct rescue_source *source, const char *folder);
/* Visits the entries between the snapshot and the point. One that does not follow the last one
 * overrides the entries from its index on. That is also how a merged pipeline that spans the point
 * comes: cut, in place of the last filler. An error of visit is returned, and not logged. */
int rescue_source_read(struct rescue_source *source, rescue_visit_fn *visit, void *arg);
void rescue_source_close(struct rescue_source *source);

#endif
