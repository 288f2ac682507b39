/* store.h - adds files to an archive (base/backup/archive/archive.h).
 *
 * Each is written under a name that begins with a dot, synced and renamed. After a failed write,
 * `written` falls back to `synced`, so that the archiver asks for those entries again.
 */
#ifndef INSI_INSIC_ARCHIVE_STORE_H
#define INSI_INSIC_ARCHIVE_STORE_H

#include "base/backup/archive/archive.h"
#include "base/hash.h"

struct archive_end {
    uint64_t next_index; /* 0: the archive has no backup, and no entries were chosen yet */
    bool has_last;       /* the entry before it is known, */
    uint64_t last_sum;   /* and this is its archive_store_sum */
    uint64_t date_ms;    /* no write before this date comes after it; 0: unknown */
};

struct archive_store {
    struct archive archive;
    bool has_id;
    int lock_fd;
    struct archive_end written, synced;
    uint64_t unbroken_from;     /* no entry is missing from here to the end */
    struct archive_file backup; /* the newest; zeros: none */
    uint64_t backup_bytes;
    uint64_t log_bytes;   /* bytes of log since that backup */
    uint64_t list_due_ms; /* boot time: when to check for removed log files */
    /* When it was opened: the dates of its first two backups and of its newest file; 0: none. */
    uint64_t oldest_ms, second_ms, newest_ms;

    char log_part[ARCHIVE_PATH_BYTES], backup_part[ARCHIVE_PATH_BYTES];
    int fd; /* the open log_part; -1: all entries are synced */
    struct hash_sum *sum;
    uint64_t part_bytes, part_date_ms;
};

/* Creates and locks the folder, and finds its end. Changes no file. Returns E_IO after reporting
 * the error. Call archive_store_close in every case. */
int archive_store_open(struct archive_store *store, const char *folder);
void archive_store_close(struct archive_store *store);

/* Returns E_IO after reporting that somebody has removed the id or the newest backup. Further
 * entries would be useless, while the archive seemed up to date. Now and then it also checks for
 * removed log files: it warns of those, and the archive is no longer whole. */
int archive_store_check(struct archive_store *store);

/* Whether the newest backup and the entries after it reach the end. */
bool archive_store_is_whole(const struct archive_store *store);
uint64_t archive_store_sum(const struct archive_entry *entry);

/* The remaining functions report nothing, and return E_IO with errno. */

int archive_store_set_id(struct archive_store *store, const uint8_t *cluster);
/* Adds encoded entries, which continue `written` up to `end`. There may be none. */
int archive_store_append(struct archive_store *store, const struct archive_head *head,
                         struct slice entries, const struct archive_end *end);
int archive_store_sync(struct archive_store *store); /* completes the log file, if one is open */
/* Continues at this index, after a gap. */
int archive_store_skip(struct archive_store *store, uint64_t index);
/* Gives backup_part, which is synced and checked, its name. */
int archive_store_add_backup(struct archive_store *store, uint64_t index, uint64_t date_ms);

#endif
