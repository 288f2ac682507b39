/* archive_format.h - an excerpt of the log, as GET /admin/log sends it.
 *
 *     "INSIARC\n", version (4), cluster (16), first index (8), commit index (8), date (8),
 *     date shift (8)
 *     for each entry: index (8), term (8), stamp (8), size (4), payload
 *
 * Numbers are little-endian. A log file of an archive is an excerpt, continued with the entries of
 * later ones, and then the SHA-256 of all that. Pure.
 */
#ifndef INSI_BASE_BACKUP_ARCHIVE_ARCHIVE_FORMAT_H
#define INSI_BASE_BACKUP_ARCHIVE_ARCHIVE_FORMAT_H

#include "base/buf.h"
#include "base/limits.h"

#define ARCHIVE_VERSION 1
#define ARCHIVE_CLUSTER_BYTES 16
#define ARCHIVE_HEAD_BYTES 60
#define ARCHIVE_ENTRY_HEAD_BYTES 28
#define ARCHIVE_EXCERPT_BYTES_MAX (LIMIT_ENTRY_BYTES + (2u << 20))

struct archive_head { /* what the node knew when it answered */
    uint8_t cluster[ARCHIVE_CLUSTER_BYTES];
    uint64_t first_index, commit_index; /* the range of its log, not of the excerpt */
    uint64_t date_ms;
    int64_t date_shift_ms; /* date - cluster time */
};

struct archive_entry {
    uint64_t index, term;
    uint64_t stamp_ms;    /* 0 without a payload */
    struct slice payload; /* ipc/entry.h; empty for Raft's own entries, which change no data */
};

void archive_head_encode(uint8_t out[ARCHIVE_HEAD_BYTES], const struct archive_head *head);
/* Appends the whole entry, or nothing: E_TOO_LARGE. */
int archive_entry_encode(struct buf *out, const struct archive_entry *entry);

/* Both decode the beginning of *rest, and advance it unless they fail. The payload is borrowed.
 * E_TRUNCATED: more bytes are needed. E_CORRUPT, also for an entry that does not have this index.
 * E_VERSION: a later release wrote the head. */
int archive_head_take(struct archive_head *out, struct slice *rest);
int archive_entry_take(struct archive_entry *out, struct slice *rest, uint64_t index);

/* Returns when the entry was written, or `otherwise` if it has no stamp. */
uint64_t archive_entry_date_ms(const struct archive_head *head, const struct archive_entry *entry,
                               uint64_t otherwise);

#endif
