/* anew.c - see anew.h, whose rules are cited by number. */
#include "procs/raft/anew/anew.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/failpoint.h"
#include "base/log.h"
#include "base/token.h"
#include "procs/raft/space/disk_guard.h"
#include "procs/raft/wal/wal_meta.h"

#define ANEW_FOLDER "anew"
#define ANEW_WHOLE ANEW_FOLDER "/whole"
#define ANEW_WAIT_MS 100                  /* between two looks at the supervisor's messages */
#define ANEW_EARLIEST_MS 1577836800000ull /* 2020: a clock before it was never set */
#define ANEW_LATEST_MS 7258118400000ull   /* 2200: leaves 2^50 indexes */
#define ANEW_JUMP_LEAST (1ull << 40)
#define ANEW_JUMP_SPREAD (1ull << 42)

static int anew_failed(const char *path, int error)
{
    LOG_ERROR("anew_failed", LOG_STR("path", path), LOG_CAUSE(error, errno));
    return error;
}

static int anew_path(char out[PATH_BYTES], const struct node_paths *paths, const char *name)
{
    int len = snprintf(out, PATH_BYTES, "%s/%s", paths->data, name);
    return len > 0 && len < PATH_BYTES ? 0 : anew_failed(paths->data, E_TOO_LARGE);
}

static bool anew_has_log(const struct node_paths *paths)
{
    char identity[PATH_BYTES + 16];
    snprintf(identity, sizeof(identity), "%s/identity", paths->log);
    return access(identity, F_OK) == 0;
}

int anew_read_cluster(const struct process *process, uint8_t cluster[WAL_CLUSTER_BYTES])
{
    struct wal_identity identity = {0};
    int error = anew_has_log(&process->paths)
                    ? wal_load_identity(process->paths.log, process->node, &identity)
                    : 0;
    memcpy(cluster, identity.cluster, WAL_CLUSTER_BYTES);
    return error;
}

/* ---- putting it in place ----------------------------------------------------------------------
 */

static int anew_replace(const struct node_paths *paths, const char *from, const char *to)
{
    char path[PATH_BYTES];
    int error = anew_path(path, paths, from);
    if (error || access(path, F_OK) != 0)
        return error; /* it is in place */
    if (path_remove_tree(to) != 0 || rename(path, to) != 0)
        return anew_failed(to, E_IO);
    return path_sync_folder(paths->data) == 0 ? 0 : anew_failed(paths->data, E_IO);
}

/* The mark goes first, because it must not outlive what it vouches for. */
static int anew_remove(const struct node_paths *paths)
{
    char folder[PATH_BYTES], whole[PATH_BYTES];
    int error = anew_path(folder, paths, ANEW_FOLDER);
    error = error ? error : anew_path(whole, paths, ANEW_WHOLE);
    if (error || access(folder, F_OK) != 0)
        return error;
    bool is_unmarked = (unlink(whole) == 0 || errno == ENOENT) && path_sync_folder(folder) == 0;
    return is_unmarked && path_remove_tree(folder) == 0 ? 0 : anew_failed(folder, E_IO);
}

int anew_finish(const struct node_paths *paths)
{
    char whole[PATH_BYTES];
    int error = anew_path(whole, paths, ANEW_WHOLE);
    if (!error && access(whole, F_OK) == 0) {
        error = anew_replace(paths, ANEW_FOLDER "/log", paths->log);
        FAILPOINT("anew_log_replaced");
        error = error ? error : anew_replace(paths, ANEW_FOLDER "/snapshots", paths->snapshots);
    }
    error = error ? error : anew_remove(paths);
    if (!error && anew_has_log(paths) && unlink(paths->restoring) != 0 && errno != ENOENT)
        error = anew_failed(paths->restoring, E_IO);
    return error;
}

static int anew_mark_whole(const struct node_paths *paths)
{
    char folder[PATH_BYTES], whole[PATH_BYTES];
    int error = anew_path(folder, paths, ANEW_FOLDER);
    error = error ? error : anew_path(whole, paths, ANEW_WHOLE);
    if (error)
        return error;
    FAILPOINT("anew_unmarked");
    int fd = open(whole, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0)
        return anew_failed(whole, E_IO);
    error = fsync(fd) == 0 && path_sync_folder(folder) == 0 && path_sync_folder(paths->data) == 0
                ? 0
                : anew_failed(whole, E_IO);
    close(fd);
    FAILPOINT("anew_marked");
    return error;
}

/* ---- making it --------------------------------------------------------------------------------
 */

void anew_progress(void *arg)
{
    process_drain_control(arg); /* the supervisor would take a long silence for a hang */
}

static int anew_open_log(struct anew *anew, uint64_t *raft_id)
{
    const struct wal_options options = {.folder = anew->log,
                                        .node = anew->process->node,
                                        .progress = anew_progress,
                                        .arg = anew->parts.arg};
    struct wal_state state;
    int error = wal_open(&anew->wal, &options, &state);
    *raft_id = state.identity.raft_id;
    return error ? error : wal_set_cluster(anew->wal, anew->to.cluster, true);
}

uint64_t anew_choose_index(const struct snapshot *from, uint64_t wall_ms, uint64_t random)
{
    uint64_t wall_us = wall_ms * 1000, least = anew_parts_least_index(from);
    if (wall_ms >= ANEW_EARLIEST_MS && wall_ms < ANEW_LATEST_MS && wall_us > from->index)
        return wall_us > least ? wall_us : least;
    uint64_t index = least + ANEW_JUMP_LEAST + random % ANEW_JUMP_SPREAD;
    return index < ANEW_INDEX_LIMIT - ANEW_JUMP_SPREAD ? index : 0;
}

static int anew_describe(struct anew *anew, const struct snapshot *from,
                         const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    uint64_t raft_id, random;
    token_random(&random, sizeof(random));
    anew->to = (struct snapshot){.index = anew_choose_index(from, clock_wall_ms(), random),
                                 .term = from->term,
                                 .level = from->level,
                                 .stamp_ms = from->stamp_ms};
    memcpy(anew->to.cluster, cluster, WAL_CLUSTER_BYTES);
    if (anew->to.index == 0)
        return anew_failed(anew->log, E_TOO_LARGE);
    int error = anew_open_log(anew, &raft_id);
    return error ? error : members_of_self(&anew->to.members, raft_id, anew->process->self);
}

static int anew_make_folders(struct anew *anew, const struct snapshot *from)
{
    const struct node_paths *paths = &anew->process->paths;
    char folder[PATH_BYTES];
    int error = anew_path(folder, paths, ANEW_FOLDER);
    error = error ? error : anew_path(anew->log, paths, ANEW_FOLDER "/log");
    error = error ? error : anew_path(anew->snapshots, paths, ANEW_FOLDER "/snapshots");
    error = error ? error : anew_remove(paths);
    if (error)
        return error;
    if (path_make_folder(anew->log) != 0 || path_make_folder(anew->snapshots) != 0)
        return anew_failed(folder, E_IO);
    path_write_in_place(anew->log);
    error = snapshot_store_begin(anew->snapshots, SNAPSHOT_MAKING, snapshot_bytes(from),
                                 anew->parts.reserve_bytes);
    return error ? anew_failed(folder, error) : 0;
}

int anew_begin(struct anew *anew, struct process *process, const struct snapshot *from,
               const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    *anew = (struct anew){.process = process};
    anew->parts = (struct anew_parts){.snapshots = anew->snapshots,
                                      .from = from,
                                      .to = &anew->to,
                                      .reserve_bytes = disk_guard_reserve(process->paths.data),
                                      .progress = anew_progress,
                                      .arg = process};
    int error = anew_make_folders(anew, from);
    return error ? error : anew_describe(anew, from, cluster);
}

/* wal_fd becomes readable when something is durable. */
static void anew_wait(const struct anew *anew)
{
    struct pollfd event = {.fd = wal_fd(anew->wal), .events = POLLIN};
    (void)poll(&event, 1, ANEW_WAIT_MS);
    anew_progress(anew->parts.arg);
}

static void anew_sync_log(struct anew *anew)
{
    wal_flush(anew->wal);
    while (wal_take_durable(anew->wal).write < anew->write)
        anew_wait(anew);
}

int anew_begin_log(struct anew *anew, uint64_t term)
{
    int error = snapshot_store_finish(anew->snapshots, SNAPSHOT_MAKING, &anew->to);
    if (error)
        return error;
    wal_reset(anew->wal, anew->to.index, anew->to.term);
    wal_flush(anew->wal);
    while (wal_take_durable(anew->wal).reset_index != anew->to.index)
        anew_wait(anew);
    wal_begin_write(anew->wal, ++anew->write);
    wal_add_hard_state(anew->wal, term > anew->to.term ? term : anew->to.term, 0);
    wal_end_write(anew->wal);
    anew_sync_log(anew);
    return 0;
}

int anew_end(struct anew *anew, int error)
{
    wal_close(&anew->wal);
    error = error ? error : anew_mark_whole(&anew->process->paths);
    if (error)
        (void)anew_remove(&anew->process->paths); /* otherwise the next start does it */
    return error;
}
