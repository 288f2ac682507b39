/* damage.c - sets a damaged log aside, and puts the next one in its place. */
#include "procs/raft/start/damage.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "base/os/file.h"
#include "procs/raft/history/history.h"
#include "procs/raft/space/disk_guard.h"
#include "procs/raft/wal/wal_meta.h"

#define DAMAGE_RECENT_S 86400

static int damage_failed(const char *path)
{
    LOG_ERROR("rejoin_failed", LOG_STR("path", path), LOG_ERRNO(errno));
    return E_IO;
}

/* The clock may have been set back since. */
bool damage_is_recent(const struct node_paths *paths)
{
    char path[PATH_JOIN_BYTES];
    struct stat info;
    return stat(path_join(path, paths->data, "damaged"), &info) == 0 &&
           llabs((long long)(clock_wall_ms() / 1000) - info.st_mtime) < DAMAGE_RECENT_S;
}

/* ---- the next log ---- */

int damage_store_next(const struct node_paths *paths, const struct wal_identity *identity)
{
    char path[PATH_JOIN_BYTES], mark[PATH_JOIN_BYTES];
    if (path_remove_tree(path_join(path, paths->data, "damaged")) != 0 ||
        path_sync_folder(paths->data) != 0 ||
        path_make_folder(path_join(path, paths->log, "next")) != 0 ||
        path_sync_folder(paths->log) != 0)
        return damage_failed(path);
    if (file_replace_surely(path_join(mark, path, "old-maps"), slice_text("")) != 0)
        return damage_failed(mark);
    FAILPOINT("rejoin_unnamed");
    return wal_store_identity(path, identity);
}

int damage_load_next(const struct process *process, struct wal_identity *out)
{
    char path[PATH_JOIN_BYTES];
    return wal_load_identity(path_join(path, process->paths.log, "next"), process->node, out);
}

/* ---- setting the files aside ---- */

/* Only the attribute reveals a bind mount, and only the device reveals a subvolume of btrfs. */
static bool damage_is_mount_point(const char *path, const char *parent)
{
    struct statx inner, outer;
    if (statx(AT_FDCWD, path, 0, 0, &inner) != 0 || statx(AT_FDCWD, parent, 0, 0, &outer) != 0)
        return false; /* the move reports the error */
    return (inner.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0 ||
           inner.stx_dev_major != outer.stx_dev_major || inner.stx_dev_minor != outer.stx_dev_minor;
}

bool damage_can_set_aside(const struct node_paths *paths)
{
    return !damage_is_mount_point(paths->log, paths->data) &&
           !damage_is_mount_point(paths->snapshots, paths->data);
}

/* The new member needs as much space again, and more while it makes a snapshot. */
static bool damage_can_keep_snapshots(const struct node_paths *paths)
{
    char path[PATH_JOIN_BYTES];
    uint64_t free_bytes, bytes = path_taken(paths->log);
    DIR *folder = opendir(paths->snapshots);
    for (const struct dirent *entry; folder && (entry = readdir(folder));)
        if (entry->d_name[0] != '.')
            bytes += path_taken(path_join(path, paths->snapshots, entry->d_name));
    if (folder)
        closedir(folder);
    return path_space(paths->data, &free_bytes, NULL) != 0 ||
           free_bytes >= 2 * bytes + disk_guard_reserve(paths->data);
}

/* The log moves last, because a start repeats all this while the log is in its place. */
int damage_set_aside(const struct node_paths *paths)
{
    char folder[PATH_JOIN_BYTES], to[PATH_JOIN_BYTES];
    history_remove(paths); /* nothing would trim the history in damaged/ */
    if (path_make_folder(path_join(folder, paths->data, "damaged")) != 0)
        return damage_failed(folder);
    /* One full disk would make the whole cluster refuse writes. */
    const bool were_moved = access(path_join(to, paths->data, "damaged/snapshots"), F_OK) == 0;
    const bool keeps = were_moved || damage_can_keep_snapshots(paths);
    if ((keeps && !were_moved && rename(paths->snapshots, to) != 0 && errno != ENOENT) ||
        path_remove_tree(paths->snapshots) != 0 || path_sync_folder(paths->data) != 0)
        return damage_failed(paths->snapshots);
    FAILPOINT("rejoin_snapshots_moved");
    if (rename(paths->log, path_join(to, paths->data, "damaged/log")) != 0 ||
        path_sync_folder(folder) != 0 || path_sync_folder(paths->data) != 0)
        return damage_failed(paths->log);
    LOG_WARN("log_set_aside", LOG_STR("folder", folder),
             LOG_STR("snapshots", keeps ? "kept" : "deleted"));
    FAILPOINT("rejoin_log_moved");
    return 0;
}

int damage_finish(const struct node_paths *paths)
{
    char next[PATH_JOIN_BYTES];
    const int error = marks_find(paths, MARK_SET_ASIDE, NULL);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    if (rename(marks_path(next, paths, MARK_SET_ASIDE), paths->log) == 0)
        return path_sync_folder(paths->data) == 0 ? 0 : damage_failed(paths->data);
    /* An older release, or an operator, may have put another log there. */
    bool is_taken = errno == ENOTEMPTY || errno == EEXIST;
    return is_taken && path_remove_tree(next) == 0 ? 0 : damage_failed(next);
}
