/* opening.c - waits for read errors to pass, and lets the log begin after a verified snapshot. */
#include "procs/raft/start/opening.h"

#include "base/error.h"
#include "base/log.h"
#include "base/node/read_error.h"
#include "procs/raft/wal/wal_meta.h"
#include "procs/raft/wal/wal_salvage.h"
#include "shm/pages/metrics.h"

/* The supervisor would otherwise take a long start for a hang. */
static void opening_on_progress(void *arg)
{
    process_drain_signals(arg);
    process_drain_control(arg);
}

/* ---- snapshots ---- */

static struct snapshot_reading opening_reading(struct process *process)
{
    return (struct snapshot_reading){.folder = process->paths.snapshots,
                                     .log_folder = process->paths.log,
                                     .progress = opening_on_progress,
                                     .arg = process};
}

int opening_snapshots(struct process *process, const uint8_t cluster[WAL_CLUSTER_BYTES],
                      struct snapshot_list *list)
{
    const struct snapshot_reading reading = opening_reading(process);
    return snapshot_store_open(&reading, cluster, list);
}

/* ---- the log ---- */

/* E_CORRUPT: no intact snapshot covers the damage. */
static int opening_salvage(struct process *process, const struct wal_options *options)
{
    const struct snapshot_reading reading = opening_reading(process);
    struct snapshot_list list = {0};
    struct wal_identity identity;
    size_t at = 0;
    if (wal_load_identity(options->folder, options->node, &identity) != 0)
        return E_CORRUPT;
    int error = snapshot_store_open(&reading, identity.cluster, &list);
    for (; error == 0 && at < list.count; at++) {
        const int verdict = snapshot_store_verify(&reading, list.items[at]->index, NULL);
        if (verdict == 0)
            break;
        error = verdict == E_CORRUPT ? 0 : verdict;
    }
    if (error == 0)
        error = at < list.count
                    ? wal_salvage(options, &identity, list.items[at]->index, list.items[at]->term)
                    : E_CORRUPT;
    if (error == 0) {
        LOG_WARN("log_damage_cut", LOG_U64("snapshot_index", list.items[at]->index),
                 LOG_STR("folder", options->folder));
        metric_add(&metrics->log_repairs_total, 1);
    }
    snapshot_list_fini(&list);
    return error;
}

static int opening_try_log(const struct wal_options *options, struct wal **wal,
                           struct wal_state *state, enum opening_damage *damage)
{
    for (uint64_t since_ns = 0;; opening_on_progress(options->arg)) {
        const int error = wal_open(wal, options, state);
        const bool may_pass = error == E_IO && wal_has_bad_sector(options->folder);
        if (may_pass && read_error_wait(&since_ns))
            continue;
        if (may_pass || error == E_CORRUPT)
            *damage = OPENING_DAMAGED;
        return error;
    }
}

int opening_log(struct process *process, struct board *board, struct wal **wal,
                struct wal_state *state, enum opening_damage *damage)
{
    const struct wal_options options = {.folder = process->paths.log,
                                        .end_path = process->paths.log_end,
                                        .node = process->node,
                                        .board = board,
                                        .progress = opening_on_progress,
                                        .arg = process};
    *damage = OPENING_NO_DAMAGE;
    const int error = opening_try_log(&options, wal, state, damage);
    if (*damage != OPENING_DAMAGED)
        return error;
    const int salvage_error = opening_salvage(process, &options);
    if (salvage_error != 0 && salvage_error != E_IO)
        return error;
    *damage = salvage_error == 0 ? OPENING_REPAIRED : OPENING_NO_DAMAGE;
    return salvage_error == 0 ? opening_try_log(&options, wal, state, damage) : E_IO;
}
