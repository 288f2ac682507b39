/* archive_mark.h - the empty file `archived` in a node's folder. Its time is the date up to which
 * the archive is complete, as an archiver last reported it to this node. */
#ifndef INSI_BASE_BACKUP_ARCHIVE_ARCHIVE_MARK_H
#define INSI_BASE_BACKUP_ARCHIVE_ARCHIVE_MARK_H

#include "base/path.h"

/* Does not sync. E_IO with errno. */
int archive_mark_store(const struct node_paths *paths, uint64_t date_s);

/* Returns 0 without a mark. A date far after now_s counts as none: it comes from a clock that was
 * wrong, and would hide a stopped archiver. */
uint64_t archive_mark_read_s(const struct node_paths *paths, uint64_t now_s);

#endif
