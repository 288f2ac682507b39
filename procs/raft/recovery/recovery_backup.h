/* recovery_backup.h - makes a new cluster from a backup (insid --restore).
 *
 * The backup is read once, from its beginning to its end, so it may come through a pipe. The new
 * log is put in place only when the checksum at the end was right. The file log/restored-from then
 * names the backup, by its cluster and its index. For an archive, they are those of the point, and
 * the backup is made only when nothing speaks against the restore (replay.h).
 */
#ifndef INSI_RAFT_RECOVERY_BACKUP_H
#define INSI_RAFT_RECOVERY_BACKUP_H

#include "procs/process/process.h"

/* Does what process->founding asks for, with the backup that fd reads. Returns 0 if the node's
 * folder has exactly the backup's data afterwards, or if --if-new finds a cluster elsewhere. An
 * error leaves at most the mark of restore_mark.h. E_EXISTS: the folder has other data, or another
 * cluster runs (inquiry.h). E_TRUNCATED, E_CORRUPT, E_VERSION (a later release made the backup),
 * E_STORAGE_FULL, E_IO. Logged. */
int recovery_from_backup(struct process *process, int fd);

#endif
