/* folder.h - the folder of a temporary node (node.h), and its *keeper*: a small process in its own
 * session, which removes the folder when its owner ends in any way.
 *
 * <dataDir>/+undo holds every tenant's data, on production's disk. So its keeper also removes it
 * when the disk's space runs short. A lock on dataDir allows one such folder at a time.
 *
 * A folder for tests has a new name, and the lock is on the folder itself. */
#ifndef INSI_BASE_BACKUP_TEMPORARY_FOLDER_H
#define INSI_BASE_BACKUP_TEMPORARY_FOLDER_H

#include <sys/types.h>

#include "base/config/config.h"
#include "base/os/path.h"

#define TEMPORARY_FOLDER "+undo" /* no node can have this name */

struct temporary_folder {
    char parent[PATH_BYTES]; /* production's dataDir, or the place for tests */
    char path[PATH_BYTES];
    char run[PATH_BYTES]; /* the node's runDir */
    char log[PATH_BYTES]; /* what the node prints */
    bool has_made_parent, is_for_tests;
    int lock_fd, keeper_fd;
    pid_t keeper;
};

/* Makes an empty folder, and forks. E_BUSY: another process has one. E_IO with errno. Call
 * temporary_folder_close in every case. */
int temporary_folder_open(struct temporary_folder *folder, const struct config *production);
/* The same for tests: in /dev/shm if that has 1 GiB free, and otherwise in TMPDIR. It first removes
 * this user's folders there that have lost both owner and keeper. E_IO with errno. */
int temporary_folder_open_for_tests(struct temporary_folder *folder);
/* Returns when the folder is removed, or E_IO with errno. */
int temporary_folder_close(struct temporary_folder *folder);

/* Waits until the processes that write to the old log have ended, and returns a descriptor of the
 * empty log for new ones, or -1 with errno. */
int temporary_folder_begin_log(const struct temporary_folder *folder);
/* Names the child that the keeper kills if space runs short. Pass 0 before reaping that child. */
void temporary_folder_guard(const struct temporary_folder *folder, pid_t child);
/* Whether the keeper has given up the folder for that reason. */
bool temporary_folder_lacked_space(const struct temporary_folder *folder);

/* For a node that starts: removes a folder that has lost both owner and keeper, and logs that. */
void temporary_folder_sweep(const struct config *production);

#endif
