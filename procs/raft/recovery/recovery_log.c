/* recovery_log.c - seals the log, and founds the new cluster from its last snapshot. */
#include "procs/raft/recovery/recovery_log.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/file.h"
#include "procs/raft/members/group.h"
#include "procs/raft/members/recovery_id.h"
#include "procs/raft/recovery/inquiry.h"
#include "procs/raft/recovery/recovery.h"
#include "procs/raft/recovery/survivors.h"
#include "procs/raft/start/opening.h"
#include "procs/raft/start/seal.h"

#define RECOVERY_CLOCK_BYTES 4096

struct recovery_log { /* the node's existing data */
    struct process *process;
    struct wal *wal;
    struct wal_state state;
    struct snapshot_list snapshots;
    const struct snapshot *from; /* NULL: the log has everything */
};

/* ---- where to begin ---- */

static bool recovery_log_take_term(const struct wal_entry *entry, void *arg)
{
    uint64_t *term = arg;
    *term = entry->term;
    return false;
}

static uint64_t recovery_log_term(struct recovery_log *old, uint64_t index)
{
    const struct wal_state *state = &old->state;
    uint64_t term = 0;
    if (index == state->base_index)
        return state->base_term;
    if (index > state->base_index && index <= state->last_index)
        (void)wal_read(old->wal, index, 1, recovery_log_take_term, &term);
    return term;
}

/* As a normal start does it (replica_load.c): if the log does not lead to the newest snapshot, a
 * crash came before the log was reset, and the snapshot counts alone. */
static int recovery_log_choose(struct recovery_log *old)
{
    struct wal_state *state = &old->state;
    for (size_t i = 0; i < old->snapshots.count; i++) {
        const struct snapshot *snapshot = old->snapshots.items[i];
        bool is_in_log = recovery_log_term(old, snapshot->index) == snapshot->term;
        if (!is_in_log && (i > 0 || snapshot->index < state->base_index))
            continue;
        old->from = snapshot;
        if (!is_in_log)
            state->last_index = snapshot->index;
        return 0;
    }
    if (state->base_index == 0)
        return 0;
    LOG_ERROR("snapshots_missing", LOG_STR("folder", old->process->paths.snapshots),
              LOG_STR("reason", "no usable snapshot reaches the beginning of the log"),
              LOG_U64("first_index", state->base_index + 1));
    return E_CORRUPT;
}

static int recovery_log_open(struct recovery_log *old, struct process *process)
{
    enum opening_damage damage;
    *old = (struct recovery_log){.process = process};
    int error = opening_log(process, nullptr, &old->wal, &old->state, &damage);
    if (error == 0 &&
        (!group_is_cluster(old->state.identity.cluster) || old->state.last_index == 0))
        error = E_NOT_FOUND;
    error = error != 0 ? error
                       : opening_snapshots(process, old->state.identity.cluster, &old->snapshots);
    return error != 0 ? error : recovery_log_choose(old);
}

/* ---- snapshot and clock ---- */

static int recovery_log_take_parts(const struct recovery_log *old, struct recovery *recovery)
{
    char path[PATH_JOIN_BYTES];
    int error = 0;
    for (unsigned i = 0; i < PROC_WORKER_COUNT && error == 0; i++) {
        snapshot_part_path(path, old->process->paths.snapshots, NULL, old->from->index,
                           SNAPSHOT_PROC(i));
        int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
        error = recovery_parts_take(&recovery->parts, SNAPSHOT_PROC(i), fd);
        if (fd >= 0)
            close(fd);
    }
    return error;
}

/* The cluster keeps its time. Without the file, it takes the time from the wall clock. */
static void recovery_log_copy_clock(const struct recovery_log *old, const struct recovery *recovery)
{
    char from[PATH_JOIN_BYTES], to[PATH_JOIN_BYTES];
    struct buf bytes;
    path_join(from, old->process->paths.log, "clock");
    path_join(to, recovery->log, "clock");
    buf_init(&bytes, RECOVERY_CLOCK_BYTES);
    if (file_read(&bytes, from) == 0)
        (void)file_replace(to, buf_slice(&bytes));
    buf_fini(&bytes);
}

static int recovery_log_make(const struct recovery_log *old, struct recovery *recovery)
{
    int error = recovery_log_take_parts(old, recovery);
    error = error != 0 ? error : recovery_begin_log(recovery, old->state.term);
    if (error == 0)
        recovery_log_copy_clock(old, recovery);
    return error;
}

/* ---- the founding ---- */

static void recovery_log_report(const struct recovery_log *old, const struct recovery *recovery)
{
    char id[2 * WAL_CLUSTER_BYTES + 1], replaced[2 * WAL_CLUSTER_BYTES + 1];
    char last_write[CLOCK_RFC3339_BYTES];
    clock_format_rfc3339(old->from->stamp_ms, last_write);
    hash_hex(recovery->to.cluster, WAL_CLUSTER_BYTES, id);
    hash_hex(old->state.identity.cluster, WAL_CLUSTER_BYTES, replaced);
    LOG_WARN("cluster_founded_anew", LOG_STR("cluster", id), LOG_STR("replaces", replaced),
             LOG_U64("last_index", old->from->index),
             LOG_U64("continues_after", recovery->to.index), LOG_STR("last_write", last_write),
             LOG_STR("reason",
                     "this node continues alone with everything in its log. Writes after the last "
                     "one in it are missing, if only lost nodes had them. Writes at its end may "
                     "now count although their clients were told that the outcome is unknown"));
}

/* The snapshot has everything that the log has. */
static int recovery_log_replace(struct recovery_log *old,
                                const uint8_t successor[WAL_CLUSTER_BYTES])
{
    struct recovery *recovery = mem_alloc(sizeof(*recovery));
    wal_close(&old->wal);
    int error = recovery_begin(recovery, old->process, old->from, successor);
    error = error != 0 ? error : recovery_log_make(old, recovery);
    error = error != 0 ? error : survivors_note_used(old->process, successor);
    error = recovery_end(recovery, error);
    if (error == 0)
        recovery_log_report(old, recovery);
    free(recovery);
    return error != 0 ? error : recovery_finish(&old->process->paths);
}

static int recovery_log_continue(struct recovery_log *old, const struct marks *marks)
{
    struct process *process = old->process;
    const uint8_t *cluster = old->state.identity.cluster;
    uint8_t successor[WAL_CLUSTER_BYTES];
    if (wal_has_lost_end(&old->state, old->from ? old->from->index : 0) || marks->has[MARK_LOST])
        return 0; /* the start reports it, and stops: the operator has to accept the loss first */
    memcpy(successor, marks->sealed_for, sizeof(successor));
    if (!marks->has[MARK_SEALED] && seal_mark(&process->paths, cluster, successor) != 0)
        return E_IO;
    if (!recovery_id_replaces(successor, cluster)) {
        LOG_ERROR("anew_failed", LOG_STR("path", process->paths.log),
                  LOG_STR("error", "the file sealed is unreadable, or names another cluster"));
        return E_CORRUPT;
    }
    if (old->from && old->from->index == old->state.last_index)
        return recovery_log_replace(old, successor);
    return seal_append(process, old->wal, &old->state);
}

int recovery_from_log(struct process *process, const struct marks *marks)
{
    struct recovery_log *old = mem_alloc(sizeof(*old));
    int error = recovery_log_open(old, process);
    error = error != 0 ? error : recovery_log_continue(old, marks);
    wal_close(&old->wal);
    snapshot_list_fini(&old->snapshots);
    free(old);
    return error;
}

int recovery_prepare_log(struct process *process)
{
    const bool replaces = process->founding.replaces_cluster;
    uint8_t cluster[WAL_CLUSTER_BYTES], successor[WAL_CLUSTER_BYTES];
    struct marks marks;
    struct inquiry inquiry;
    int error = replaces ? recovery_finish(&process->paths) : 0;
    error = error != 0 ? error : recovery_read_cluster(process, cluster);
    error = error != 0 ? error : marks_read(&marks, &process->paths);
    if (error != 0 || survivors_is_used(&marks, cluster))
        return error;
    inquiry_run(&inquiry, process);
    if (replaces && group_is_cluster(cluster)) {
        /* The new cluster has to replace the latest one, whatever this machine's clock says. */
        bool is_later = recovery_id_replaces(inquiry.cluster, cluster);
        return seal_mark(&process->paths, is_later ? inquiry.cluster : cluster, successor);
    }
    const char *objection = replaces ? "this node has no data of a cluster to continue with"
                                     : inquiry_objection(&inquiry);
    if (objection)
        LOG_ERROR("founding_anew_refused", LOG_STR("peer", inquiry.node),
                  LOG_STR("reason", objection));
    return objection ? E_EXISTS : 0;
}
