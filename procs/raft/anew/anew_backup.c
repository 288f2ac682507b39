/* anew_backup.c - see anew_backup.h. */
#include "procs/raft/anew/anew_backup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/backup.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/raft/anew/anew.h"
#include "procs/raft/members/anew_id.h"

static int backup_refused(const char *path, int error, const char *reason)
{
    LOG_ERROR("restore_refused", LOG_STR("file", path), LOG_STR("reason", reason));
    return error;
}

static int backup_read(int fd, void *out, size_t len)
{
    uint8_t *at = out;
    while (len > 0) {
        ssize_t got = read(fd, at, len);
        if (got < 0 && errno == EINTR)
            continue;
        if (got <= 0)
            return got == 0 ? E_TRUNCATED : E_IO;
        at += got;
        len -= (size_t)got;
    }
    return 0;
}

/* The manifest has to describe the files that follow it. */
static bool backup_fits(const struct backup_head *head, const struct snapshot *snapshot)
{
    char name[BACKUP_NAME_BYTES];
    for (unsigned i = 0; i < BACKUP_FILES; i++) {
        backup_file_name(name, i);
        if (strcmp(name, head->files[i].name) != 0 ||
            (i > 0 && head->files[i].bytes != snapshot->parts[i - 1].bytes))
            return false;
    }
    return snapshot->index == head->index;
}

static int backup_read_manifest(int fd, struct snapshot *snapshot)
{
    uint8_t bytes[BACKUP_HEAD_BYTES];
    struct backup_head head;
    int error = backup_read(fd, bytes, sizeof(bytes));
    error = error ? error : backup_decode_head(&head, bytes);
    if (!error && head.files[0].bytes > SNAPSHOT_MANIFEST_BYTES)
        error = E_CORRUPT;
    if (error)
        return error;
    uint8_t *manifest = mem_alloc(head.files[0].bytes);
    error = backup_read(fd, manifest, head.files[0].bytes);
    error = error ? error : snapshot_decode(snapshot, slice_of(manifest, head.files[0].bytes));
    free(manifest);
    if (error)
        return error;
    return backup_fits(&head, snapshot) ? 0 : E_CORRUPT;
}

static int backup_take(struct anew *anew, int fd, const struct snapshot *snapshot)
{
    int error = 0;
    for (unsigned i = 0; i < PROC_WORKER_COUNT && !error; i++)
        error = anew_parts_take(&anew->parts, SNAPSHOT_PROC(i), fd);
    return error ? error : anew_begin_log(anew, snapshot->term);
}

static void backup_tell(const char *path, const struct anew *anew, const struct snapshot *snapshot)
{
    char id[2 * WAL_CLUSTER_BYTES + 1], replaced[2 * WAL_CLUSTER_BYTES + 1];
    hash_hex(anew->to.cluster, WAL_CLUSTER_BYTES, id);
    hash_hex(snapshot->cluster, WAL_CLUSTER_BYTES, replaced);
    LOG_INFO("cluster_restored", LOG_STR("cluster", id), LOG_STR("replaces", replaced),
             LOG_STR("file", path), LOG_U64("index", snapshot->index),
             LOG_U64("continues_after", anew->to.index));
}

static int backup_restore(struct process *process, const char *path, int fd,
                          struct snapshot *snapshot)
{
    int error = backup_read_manifest(fd, snapshot);
    if (error)
        return backup_refused(path, error, backup_fault(error));
    struct anew *anew = mem_alloc(sizeof(*anew));
    uint8_t successor[WAL_CLUSTER_BYTES];
    anew_id_make(successor, snapshot->cluster, clock_wall_ms() / 1000);
    error = anew_begin(anew, process, snapshot, successor);
    error = error ? error : backup_take(anew, fd, snapshot);
    error = anew_end(anew, error);
    if (!error)
        backup_tell(path, anew, snapshot);
    free(anew);
    return error ? error : anew_finish(&process->paths);
}

int anew_from_backup(struct process *process, const char *path)
{
    if (anew_has_log(&process->paths))
        return 0;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return backup_refused(path, E_IO, log_errno_text(errno));
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    int error = backup_restore(process, path, fd, snapshot);
    free(snapshot);
    close(fd);
    return error;
}
