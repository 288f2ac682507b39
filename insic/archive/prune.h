/* prune.h - the retention of an archive. */
#ifndef INSI_INSIC_ARCHIVE_PRUNE_H
#define INSI_INSIC_ARCHIVE_PRUNE_H

#include "base/backup/archive/archive.h"

/* Deletes what precedes the newest intact backup from before this date. So with any date, the
 * newest point stays restorable. Returns E_IO after reporting the error. */
int archive_prune(const struct archive *archive, uint64_t date_ms);

#endif
