/* archive_mark.h - empty files whose times show how far an archive has come.
 *
 *     archived   in a node's folder: the date up to which the archive is complete, as an archiver
 *                last reported it to this node
 *     .copied    in an archive: when its last successful copy began (packaging/offsite.sh)
 */
#ifndef INSI_BASE_BACKUP_ARCHIVE_ARCHIVE_MARK_H
#define INSI_BASE_BACKUP_ARCHIVE_ARCHIVE_MARK_H

#include "base/config/node_paths.h"

/* Sets `archived`, and does not sync. E_IO with errno. */
int archive_mark_store(const struct node_paths *paths, uint64_t date_s);

/* Returns 0 without a mark. A date far after now_s counts as none: it comes from a clock that was
 * wrong, and would hide a stopped archiver. */
uint64_t archive_mark_read_s(const struct node_paths *paths, uint64_t now_s);
uint64_t archive_mark_read_copied_s(const char *folder, uint64_t now_s); /* the same for .copied */

#endif
