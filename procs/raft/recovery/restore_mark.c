/* restore_mark.c - see restore_mark.h. */
#include "procs/raft/recovery/restore_mark.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/error.h"
#include "base/log.h"
#include "procs/raft/recovery/recovery.h"
#include "procs/raft/start/marks.h"

/* marks_write would leave a temporary file if it is killed, which insid takes for the node's data.
 * The node's folder may be new, so its parent is synced too. */
int restore_mark_write(const struct node_paths *paths, bool *out_is_new)
{
    char parent[PATH_JOIN_BYTES];
    *out_is_new = path_find(paths->restoring) == E_NOT_FOUND;
    const int fd = open(paths->restoring, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || close(fd) != 0 || path_sync_folder(paths->data) != 0) {
        LOG_ERROR("anew_failed", LOG_STR("path", paths->restoring), LOG_ERRNO(errno));
        return E_IO;
    }
    /* The parent need not be readable. */
    (void)path_sync_folder(path_join(parent, paths->data, ".."));
    return 0;
}

int restore_mark_remove(const struct node_paths *paths)
{
    const int error = recovery_remove(paths);
    return error != 0 ? error : marks_remove(paths, MARK_RESTORING);
}
