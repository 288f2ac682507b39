/* history_folder.h - names, lists and reads the files of a history (docs/internals/log.md).
 *
 *     log/history/0000000000000001.log, …   segments, as in the log
 *     log/history/<index>.manifest          of a snapshot; proves its entry committed
 *     log/history/<index>.storage.mdb, …    with all four files, a snapshot is *whole*
 *
 * The functions block, log nothing, and change nothing. The folder may change meanwhile.
 */
#ifndef INSI_RAFT_HISTORY_FOLDER_H
#define INSI_RAFT_HISTORY_FOLDER_H

#include "base/backup/backup.h"
#include "procs/raft/snapshots/snapshot_manifest.h"

#define HISTORY_FOLDER "history" /* a subfolder of the log's folder */
/* A snapshot's files have the numbers of backup_file_name. */
#define HISTORY_MANIFEST 0
#define HISTORY_WHOLE ((1u << BACKUP_FILES) - 1)

struct history_snapshot {
    uint64_t index;
    unsigned files; /* a bit for each file that exists */
};

struct history_list { /* both ascending; zeroed before first use */
    uint64_t *segments;
    size_t segment_count;
    struct history_snapshot *snapshots;
    size_t snapshot_count;
};

void history_file_path(char out[PATH_JOIN_BYTES], const char *folder, uint64_t index,
                       unsigned file);

/* Replaces the list. It has every snapshot that was linked before its last segment. E_IO with
 * errno. */
int history_list_read(struct history_list *list, const char *folder);
void history_list_fini(struct history_list *list);
/* The index of the first whole snapshot after this index, or of the last one before it; 0: none. */
uint64_t history_whole_after(const struct history_list *list, uint64_t index);
uint64_t history_whole_before(const struct history_list *list, uint64_t index);

/* E_IO with errno, E_CORRUPT, E_VERSION. */
int history_read_manifest(struct snapshot *out, const char *folder, uint64_t index);

/* The position of a segment in the list, such that no earlier one is needed for the entries after
 * this index. Reads the beginning of a few segments. */
size_t history_find_segment(const struct history_list *list, const char *folder, uint64_t index);

#endif
