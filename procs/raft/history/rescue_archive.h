/* rescue_archive.h - finds a point in an archive (base/backup/archive/archive.h), and reads the
 * entries up to it. An archiver may be writing there. The functions block. */
#ifndef INSI_RAFT_RESCUE_ARCHIVE_H
#define INSI_RAFT_RESCUE_ARCHIVE_H

#include "base/backup/archive/archive.h"
#include "procs/raft/history/rescue_source.h"

struct rescue_archive { /* zeroed before first use */
    struct archive archive;

    /* The results of rescue_archive_find. */
    uint64_t before;       /* the point */
    struct snapshot base;  /* the manifest of the newest intact backup before it */
    int fd;                /* that backup, at the first worker's file */
    uint64_t log_bytes;    /* size of the entries between that backup and the point */
    int64_t date_shift_ms; /* date - cluster time, at the point */

    /* For the caller's report of E_DENIED. */
    const char *reason; /* base/backup/rescue.h */
    char detail[2 * ARCHIVE_FAULT_BYTES];
    uint64_t last_index; /* the end of an archive that ends before the point; else 0 */

    char fault[ARCHIVE_FAULT_BYTES]; /* the fault of the last bad file; "": none */
    struct archive_list backups, logs;
    struct archive_file backup; /* the file of `base` */
    unsigned needed_logs; /* number of needed log files; they are moved to the front of `logs` */
};

/* Reads only the cluster's id. E_DENIED. rescue_archive_close has to follow in any case. */
int rescue_archive_open(struct rescue_archive *source, const char *folder);
/* Checks all files that a point needs. point: a valid --before, or NULL for the end. Warns of a bad
 * file if others replace it. Call it once. E_DENIED. */
int rescue_archive_find(struct rescue_archive *source, const char *point);
/* Visits the entries between the backup and the point, as rescue_source_read does. E_DENIED, or the
 * error of visit. */
int rescue_archive_read(struct rescue_archive *source, rescue_visit_fn *visit, void *arg);
void rescue_archive_close(struct rescue_archive *source);

#endif
