/* archive.h - the folder of an archive: the names of its files, and their checks.
 *
 *     cluster                        the cluster's id in hex, and a newline
 *     <index>-<date>.backup          a backup; all its writes are older than the date (ms)
 *     <day>/<first>-<last>.log       these entries (archive_format.h)
 *
 * Indexes have 20 digits. Files never change, and other names are ignored. In a copy, log files may
 * overlap. Everything blocks, and nothing is logged.
 */
#ifndef INSI_BASE_BACKUP_ARCHIVE_ARCHIVE_H
#define INSI_BASE_BACKUP_ARCHIVE_ARCHIVE_H

#include "base/backup/archive/archive_format.h"
#include "base/os/path.h"

#define ARCHIVE_ID_FILE "cluster"
#define ARCHIVE_LOG_BYTES (16u << 20) /* a log file ends with the excerpt that reaches this */
#define ARCHIVE_PATH_BYTES (PATH_BYTES + 64)
#define ARCHIVE_FAULT_BYTES (ARCHIVE_PATH_BYTES + 128)
#define ARCHIVE_CONFLICT_BYTES ((size_t)2 * ARCHIVE_FAULT_BYTES)

struct archive {
    const char *folder; /* borrowed */
    uint8_t cluster[ARCHIVE_CLUSTER_BYTES];
};

struct archive_file { /* what its name contains */
    bool is_backup;
    uint64_t first, last; /* a backup has the state after `last`, and both are equal */
    uint64_t date_ms;     /* a log file's name has only the day */
};

struct archive_list { /* files sorted by first index, then by date; the owner frees `files` */
    struct archive_file *files;
    unsigned count, capacity;
};

/* Whether the path is meant as an archive: it has an id, or one of the other files. */
bool archive_exists(const char *folder);
/* Reads the id. E_NOT_FOUND, E_CORRUPT, E_IO with errno. */
int archive_open(struct archive *archive, const char *folder);

/* A file of NULL stands for ARCHIVE_ID_FILE, here and in archive_fault. Both return out. */
char *archive_path(char out[ARCHIVE_PATH_BYTES], const struct archive *archive,
                   const struct archive_file *file);
/* Puts an error of this module into words, such as "<path> is damaged". Reads errno. */
char *archive_fault(char out[ARCHIVE_FAULT_BYTES], const struct archive *archive,
                    const struct archive_file *file, int error);

/* Visits all files in any order, until visit returns an error. Returns that, or E_IO with errno. */
typedef int archive_file_fn(void *arg, const struct archive_file *file);
int archive_walk(const struct archive *archive, archive_file_fn *visit, void *arg);
/* List the backups, and the log files that end at or after an index. E_IO with errno. */
int archive_list_backups(const struct archive *archive, struct archive_list *out);
int archive_list_logs(const struct archive *archive, uint64_t from, struct archive_list *out);
/* Whether all writes of this backup of the list are older than a date. Its name proves nothing if
 * an earlier backup has a later date that has really come: then a clock had been set back. */
bool archive_backup_is_older(const struct archive_list *backups, unsigned number, uint64_t date_ms);

/* Reads and checks a whole file. Visits the entries of a log file, but they can be trusted only if
 * the result is 0. Returns the error of visit, E_NOT_FOUND, E_CORRUPT, E_FOREIGN, E_VERSION, or
 * E_IO with errno. */
typedef int archive_entry_fn(void *arg, const struct archive_head *head,
                             const struct archive_entry *entry);
int archive_read_log(const struct archive *archive, const struct archive_file *file,
                     archive_entry_fn *visit, void *arg);
/* If the archiver's disk goes back together with the nodes', a copy gets two different logs. This
 * compares intact files where they overlap, from an index on. Returns the first index of the first
 * overlap that differs, and describes it. UINT64_MAX: all agree. */
uint64_t archive_find_conflict(char out[ARCHIVE_CONFLICT_BYTES], const struct archive *archive,
                               const struct archive_list *logs, uint64_t from);
int archive_check_backup(const struct archive *archive, const struct archive_file *file);
/* Reads only the index of an open backup, and compares its cluster. Errors as above. */
int archive_identify_backup(const struct archive *archive, int fd, uint64_t *out_index);

#endif
