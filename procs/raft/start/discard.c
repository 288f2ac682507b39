/* discard.c - removes the log and the snapshots of a removed node. */
#include "procs/raft/start/discard.h"

#include <errno.h>

#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "procs/raft/start/marks.h"
#include "procs/raft/wal/wal_end_record.h"

static int discard_failed(const char *path)
{
    LOG_ERROR("log_not_discarded", LOG_STR("path", path), LOG_ERRNO(errno));
    return E_IO;
}

int discard_finish(const struct node_paths *paths)
{
    const int error = marks_find(paths, MARK_DISCARD, NULL);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    FAILPOINT("discard");
    char twin[PATH_JOIN_BYTES]; /* the records of the end would prove that a log is missing */
    path_join(twin, paths->data, WAL_END_RECORD_TWIN);
    if (path_remove_tree(paths->log) != 0 || path_remove_tree(paths->snapshots) != 0 ||
        path_remove_tree(twin) != 0 || path_remove_tree(paths->log_end) != 0 ||
        path_sync_folder(paths->data) != 0)
        return discard_failed(paths->data);
    FAILPOINT("discarded");
    if (marks_remove(paths, MARK_DISCARD) != 0 || path_sync_folder(paths->data) != 0)
        return discard_failed(paths->data);
    LOG_WARN("log_discarded", LOG_STR("folder", paths->log));
    return 0;
}
