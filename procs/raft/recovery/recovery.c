/* recovery.c - see recovery.h, whose rules are cited by number. */
#include "procs/raft/recovery/recovery.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/model/token.h"
#include "base/node/root_scope_file.h"
#include "base/os/failpoint.h"
#include "procs/raft/space/disk_guard.h"
#include "procs/raft/start/marks.h"
#include "procs/raft/wal/wal_meta.h"

#define RECOVERY_FOLDER "anew"
#define RECOVERY_WAIT_MS 100 /* interval between two checks for the supervisor's messages */
#define RECOVERY_EARLIEST_MS 1577836800000ull /* 2020: a clock before it was never set */
#define RECOVERY_LATEST_MS 7258118400000ull   /* 2200: leaves 2^50 indexes */
#define RECOVERY_JUMP_LEAST (1ull << 40)
#define RECOVERY_JUMP_SPREAD (1ull << 42)

static int recovery_failed(const char *path, int error)
{
    LOG_ERROR("anew_failed", LOG_STR("path", path), LOG_CAUSE(error, errno));
    return error;
}

static bool recovery_has_log(const struct node_paths *paths)
{
    char identity[PATH_JOIN_BYTES];
    return path_find(path_join(identity, paths->log, "identity")) != E_NOT_FOUND;
}

int recovery_read_cluster(const struct process *process, uint8_t cluster[WAL_CLUSTER_BYTES])
{
    struct wal_identity identity = {0};
    int error = recovery_has_log(&process->paths)
                    ? wal_load_identity(process->paths.log, process->node, &identity)
                    : 0;
    memcpy(cluster, identity.cluster, WAL_CLUSTER_BYTES);
    return error;
}

/* ---- installing the new log ---- */

static int recovery_replace(const struct node_paths *paths, const char *from, const char *to)
{
    char path[PATH_JOIN_BYTES];
    const int error = path_find(path_join(path, paths->data, from));
    if (error == E_NOT_FOUND)
        return 0; /* the folder is already in place */
    if (error != 0 || path_remove_tree(to) != 0 || rename(path, to) != 0)
        return recovery_failed(to, E_IO);
    return path_sync_folder(paths->data) == 0 ? 0 : recovery_failed(paths->data, E_IO);
}

/* Removes the mark first, because it claims that the other files are complete. */
int recovery_remove(const struct node_paths *paths)
{
    char folder[PATH_JOIN_BYTES];
    if (path_find(path_join(folder, paths->data, RECOVERY_FOLDER)) == E_NOT_FOUND)
        return 0;
    bool is_unmarked = marks_remove(paths, MARK_RECOVERED) == 0 && path_sync_folder(folder) == 0;
    return is_unmarked && path_remove_tree(folder) == 0 ? 0 : recovery_failed(folder, E_IO);
}

int recovery_finish(const struct node_paths *paths)
{
    int error = marks_find(paths, MARK_RECOVERED, NULL);
    if (error == 0) {
        error = recovery_replace(paths, RECOVERY_FOLDER "/log", paths->log);
        FAILPOINT("anew_log_replaced");
        error = error != 0
                    ? error
                    : recovery_replace(paths, RECOVERY_FOLDER "/snapshots", paths->snapshots);
    }
    if (error == 0 || error == E_NOT_FOUND)
        error = recovery_remove(paths);
    return error == 0 && recovery_has_log(paths) ? marks_remove(paths, MARK_RESTORING) : error;
}

static int recovery_mark_whole(const struct node_paths *paths)
{
    FAILPOINT("anew_unmarked");
    int error = marks_write(paths, MARK_RECOVERED, slice_text(""));
    if (error == 0 && path_sync_folder(paths->data) != 0)
        error = recovery_failed(paths->data, E_IO);
    FAILPOINT("anew_marked");
    return error;
}

/* ---- making the new log ---- */

void recovery_progress(void *arg)
{
    process_drain_control(arg); /* the supervisor would take a long silence for a hang */
}

static int recovery_open_log(struct recovery *recovery, uint64_t *raft_id)
{
    const struct wal_options options = {.folder = recovery->log,
                                        .node = recovery->process->node,
                                        .progress = recovery_progress,
                                        .arg = recovery->parts.arg};
    struct wal_state state;
    int error = wal_open(&recovery->wal, &options, &state);
    *raft_id = state.identity.raft_id;
    return error != 0 ? error : wal_set_cluster(recovery->wal, recovery->to.cluster, true);
}

uint64_t recovery_choose_index(const struct snapshot *from, uint64_t wall_ms, uint64_t random)
{
    uint64_t wall_us = wall_ms * 1000, least = recovery_parts_least_index(from);
    if (wall_ms >= RECOVERY_EARLIEST_MS && wall_ms < RECOVERY_LATEST_MS && wall_us > from->index)
        return wall_us > least ? wall_us : least;
    uint64_t index = least + RECOVERY_JUMP_LEAST + random % RECOVERY_JUMP_SPREAD;
    return index < RECOVERY_INDEX_LIMIT - RECOVERY_JUMP_SPREAD ? index : 0;
}

static int recovery_describe(struct recovery *recovery, const struct snapshot *from,
                             const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    uint64_t raft_id, random;
    token_random(&random, sizeof(random));
    const uint64_t index = recovery->process->founding.rescue
                               ? from->index
                               : recovery_choose_index(from, clock_wall_ms(), random);
    recovery->to = (struct snapshot){
        .index = index, .term = from->term, .level = from->level, .stamp_ms = from->stamp_ms};
    memcpy(recovery->to.cluster, cluster, WAL_CLUSTER_BYTES);
    if (recovery->to.index == 0)
        return recovery_failed(recovery->log, E_TOO_LARGE);
    int error = recovery_open_log(recovery, &raft_id);
    return error != 0 ? error
                      : members_of_self(&recovery->to.members, raft_id, recovery->process->self);
}

static int recovery_make_folders(struct recovery *recovery, const struct snapshot *from)
{
    const struct node_paths *paths = &recovery->process->paths;
    char folder[PATH_JOIN_BYTES];
    path_join(folder, paths->data, RECOVERY_FOLDER);
    path_join(recovery->log, folder, "log");
    path_join(recovery->snapshots, folder, "snapshots");
    int error = recovery_remove(paths);
    if (error != 0)
        return error;
    if (path_make_folder(recovery->log) != 0 || path_make_folder(recovery->snapshots) != 0)
        return recovery_failed(folder, E_IO);
    path_write_in_place(recovery->log);
    error = snapshot_store_begin(recovery->snapshots, SNAPSHOT_MAKING, snapshot_bytes(from),
                                 recovery->parts.reserve_bytes);
    return error != 0 ? recovery_failed(folder, error) : 0;
}

int recovery_begin(struct recovery *recovery, struct process *process, const struct snapshot *from,
                   const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    *recovery = (struct recovery){.process = process};
    recovery->parts =
        (struct recovery_parts){.snapshots = recovery->snapshots,
                                .from = from,
                                .to = &recovery->to,
                                .reserve_bytes = disk_guard_reserve(process->paths.data),
                                .progress = recovery_progress,
                                .arg = process};
    int error = recovery_make_folders(recovery, from);
    return error != 0 ? error : recovery_describe(recovery, from, cluster);
}

/* wal_fd becomes readable when something is durable. */
static void recovery_wait(const struct recovery *recovery)
{
    struct pollfd event = {.fd = wal_fd(recovery->wal), .events = POLLIN};
    (void)poll(&event, 1, RECOVERY_WAIT_MS);
    recovery_progress(recovery->parts.arg);
}

void recovery_sync_log(struct recovery *recovery)
{
    wal_flush(recovery->wal);
    while (wal_take_durable(recovery->wal).write < recovery->write)
        recovery_wait(recovery);
}

int recovery_begin_log(struct recovery *recovery, uint64_t term)
{
    int error = snapshot_store_finish(recovery->snapshots, SNAPSHOT_MAKING, &recovery->to);
    if (error != 0)
        return error;
    wal_reset(recovery->wal, recovery->to.index, recovery->to.term);
    wal_flush(recovery->wal);
    while (wal_take_durable(recovery->wal).reset_index != recovery->to.index)
        recovery_wait(recovery);
    wal_begin_write(recovery->wal, ++recovery->write);
    wal_add_hard_state(recovery->wal, term > recovery->to.term ? term : recovery->to.term, 0);
    wal_end_write(recovery->wal);
    recovery_sync_log(recovery);
    return 0;
}

int recovery_end(struct recovery *recovery, int error)
{
    wal_close(&recovery->wal);
    error = error != 0 ? error : recovery_mark_whole(&recovery->process->paths);
    if (error != 0)
        (void)recovery_remove(&recovery->process->paths); /* otherwise the next start does it */
    return error;
}

void recovery_seek_root_scope(struct recovery *recovery)
{
    token_root_scope(slice_text(recovery->process->config.root_prefix), &recovery->root_scope);
    recovery->parts.root_scope = &recovery->root_scope;
}

void recovery_store_root_scope(const struct recovery *recovery)
{
    root_scope_file_store(recovery->process->paths.data, &recovery->root_scope);
}
