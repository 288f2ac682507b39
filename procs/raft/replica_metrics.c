/* replica_metrics.c - the replica's own metrics (shm/pages/metrics.h) and figures for operators. */
#include "base/backup/archive/archive_mark.h"
#include "procs/raft/replica_state.h"

#include <stdio.h>

#include "base/clock.h"
#include "shm/pages/load.h"
#include "shm/pages/metrics.h"

#define REPLICA_METRICS_NS NS_PER_S

/* ---- commits ---- */

/* Measures one batch of proposals at a time. That is enough, and needs no queue. */
void replica_time_commit(struct replica *replica, const struct raft_update *update)
{
    if (update->role != RAFT_LEADER || update->truncated)
        replica->timed.index = 0; /* the next leader decides about the batch */
    if (replica->timed.index != 0 && update->commit_index >= replica->timed.index) {
        metric_time(&metrics->raft_commit_duration_seconds,
                    clock_boot_ns() - replica->timed.proposed_ns);
        replica->timed.index = 0;
    }
    if (replica->timed.index == 0 && update->write != 0 && update->role == RAFT_LEADER &&
        update->append_kind == RAFT_APPEND_PROPOSED) {
        replica->timed.index = update->append_last;
        replica->timed.proposed_ns = clock_boot_ns();
    }
}

/* A term has at most one leader. The board remembers the last term over a restart of raft. */
void replica_count_leader(struct replica *replica, const struct raft_update *update)
{
    if (update->leader == RAFT_NONE || update->term == replica->led_term)
        return;
    if (replica->led_term != 0)
        metric_add(&metrics->raft_leader_changes_total, 1);
    replica->led_term = update->term;
}

/* ---- once a second ---- */

static uint64_t replica_lag(const struct replica *replica, const struct raft_peer_status *peer)
{
    uint64_t last_index = raft_last_index(replica->raft);
    return last_index > peer->match_index ? last_index - peer->match_index : 0;
}

static void replica_show_peers(const struct replica *replica)
{
    const struct members *members = &replica->group.members;
    struct raft_peer_status known[RAFT_MEMBERS_MAX];
    struct metrics_peer shown[LIMIT_NODES] = {0};
    bool leads = group_leads(&replica->group);
    uint32_t known_count = leads ? raft_peers(replica->raft, clock_boot_ns(), known) : 0;
    unsigned count = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        const struct peer *peer = peers_by_id(replica->peers, member->id);
        if (member->id == replica->group.raft_id)
            continue;
        struct metrics_peer *row = &shown[count++];
        snprintf(row->name, sizeof(row->name), "%s", member->name);
        row->is_up = peer && peer_info(peer)->is_up && !peer_is_cut_off(peer);
        row->lag_entries = UINT64_MAX;
        for (uint32_t at = 0; at < known_count; at++) {
            if (known[at].id != member->id)
                continue;
            row->is_up = known[at].active;
            row->lag_entries = replica_lag(replica, &known[at]);
        }
    }
    metrics_show_peers(shown, count);
}

void replica_on_metrics_timer(void *arg)
{
    struct replica *replica = arg;
    const struct snapshot *newest = snapshots_newest(&replica->snapshots);
    metric_set(&metrics->log_bytes, wal_kept_bytes(replica->wal));
    metric_set(&metrics->snapshot_timestamp_seconds, newest ? newest->since_ms / 1000 : 0);
    replica_show_peers(replica);
    if (replica->group.members.count > 1)
        replica_show_metrics_soon(replica);
}

/* An idle node without peers does not wake up for this. */
void replica_show_metrics_soon(struct replica *replica)
{
    if (replica->metrics_timer.due_ns == 0)
        loop_timer_set(replica->loop, &replica->metrics_timer,
                       loop_now_ns(replica->loop) + REPLICA_METRICS_NS);
}

/* ---- figures (admin/figures.h) ---- */

uint64_t replica_data_bytes(const struct replica *replica)
{
    uint64_t sum = 0;
    for (unsigned part = 0; part < PROC_WORKER_COUNT; part++) {
        uint64_t bytes = board_read_data(replica->board, SNAPSHOT_PROC(part));
        if (bytes == 0)
            return 0;
        sum += bytes;
    }
    return sum;
}

static uint64_t replica_known(uint64_t figure, bool is_known)
{
    return is_known ? figure : MSG_FIGURE_UNKNOWN;
}

static uint64_t replica_archive_age_seconds(const struct replica *replica)
{
    const uint64_t now_s = board_date_ms(replica->board) / 1000;
    const uint64_t date_s = archive_mark_read_s(&replica->process->paths, now_s);
    return replica_known(now_s > date_s ? now_s - date_s : 0, date_s != 0);
}

void replica_read_figures(void *arg, struct msg_figures *out)
{
    const struct replica *replica = arg;
    uint64_t data_bytes = replica_data_bytes(replica);
    uint64_t age_ms = snapshots_age_ms(&replica->snapshots);
    struct load load;
    static_assert(LOAD_UNKNOWN == MSG_FIGURE_UNKNOWN, "latencies are passed on as they are");
    load_measure(&load, metrics_page(), &replica->process->paths);
    *out = (struct msg_figures){.data_bytes = replica_known(data_bytes, data_bytes > 0),
                                .snapshot_age_seconds =
                                    replica_known(age_ms / 1000, age_ms != UINT64_MAX),
                                .memory_bytes = load.memory_bytes,
                                .reads_per_second = load.reads.per_second,
                                .read_p50_us = load.reads.p50_us,
                                .read_p99_us = load.reads.p99_us,
                                .writes_per_second = load.writes.per_second,
                                .write_p50_us = load.writes.p50_us,
                                .write_p99_us = load.writes.p99_us};
    out->storage_on_disk = board_read_place(replica->board, PROC_STORAGE) == BOARD_PLACE_DISK;
    out->cacheq_on_disk = board_read_place(replica->board, PROC_CACHEQ) == BOARD_PLACE_DISK;
    out->events_on_disk = board_read_place(replica->board, PROC_EVENTS) == BOARD_PLACE_DISK;
    out->history_seconds = history_seconds(&replica->history);
    out->archive_age_seconds = replica_archive_age_seconds(replica);
}
