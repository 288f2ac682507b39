/* replica_snapshots.c - connects snapshots to the core: makes them, cuts the log, has workers load
 * them, and hands the parts that send and receive them their messages. */
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "procs/raft/replica_state.h"

#define REPLICA_STRANDED_NS (10 * NS_PER_S)

/* ---- making ---- */

static bool replica_on_snapshot_begins(void *arg, struct snapshot *out)
{
    struct replica *replica = arg;
    const struct snapshot *newest = snapshots_newest(&replica->snapshots);
    uint64_t index = replica->streams.commit_index;
    if (replica->group.is_stopping || replica->installing || index == 0 ||
        (newest && newest->index >= index))
        return false;
    if (replica->group.is_sealed && index < raft_last_index(replica->raft))
        return false;
    out->index = index;
    out->term = raft_term_at(replica->raft, index);
    out->stamp_ms = cluster_time_last_ms(&replica->time);
    if (out->stamp_ms == 0) { /* the last stamp may be lost with a snapshot, but it has passed */
        if (!board_has_cluster_time(replica->board))
            return false;
        out->stamp_ms = board_cluster_time_ms(replica->board);
    }
    out->level = level_at(&replica->level, index);
    memcpy(out->cluster, replica->streams.lineage, sizeof(out->cluster));
    (void)raft_config_at(replica->raft, index, &out->config_index);
    int error = out->term != 0 ? 0 : E_NOT_FOUND;
    if (out->config_index == replica->config_index && replica->group.members.count > 0)
        out->members = replica->group.members; /* log and snapshots may be damaged */
    else if (error == 0)
        error = replica_members_at(replica, out->config_index, &out->members);
    if (error != 0)
        LOG_WARN("snapshot_not_begun", LOG_U64("index", index), LOG_STR("error", error_text(error)),
                 LOG_STR("reason", "the member list at this index is unknown"));
    return error == 0;
}

/* ---- cutting the log ---- */

/* The log keeps entries that an active peer still lacks. Otherwise the peer would need one snapshot
 * after another. But it keeps only a limited number of bytes, because a very slow peer would fill
 * the disk (N5). */
static bool replica_may_keep_more(struct replica *replica)
{
    const struct snapshot *newest = snapshots_newest(&replica->snapshots);
    uint64_t period = snapshots_period_bytes(&replica->snapshots);
    uint64_t extra = replica->process->config.raft.snapshot_log_bytes;
    if (newest && snapshot_bytes(newest) > extra)
        extra = snapshot_bytes(newest);
    return replica->space.guard.state == DISK_HAS_SPACE &&
           wal_kept_bytes(replica->wal) < 2 * period + extra;
}

/* An archiver gets the same allowance, on any node. After a large delete all nodes cut their logs
 * within seconds, and the archive would lose the very point before that mistake. */
static bool replica_keeps_for_archiver(struct replica *replica)
{
    const uint64_t wanted = replica->excerpts.wanted_index;
    return wanted >= wal_first_index(replica->wal) &&
           wanted <= snapshots_floor(&replica->snapshots) && replica_may_keep_more(replica);
}

static uint64_t replica_floor(struct replica *replica)
{
    struct raft_peer_status peers[RAFT_MEMBERS_MAX];
    uint64_t floor = snapshots_floor(&replica->snapshots);
    const uint64_t keep_bytes = snapshots_log_to_keep(&replica->snapshots);
    if (keep_bytes > 0 && replica->space.guard.state == DISK_HAS_SPACE)
        floor = MIN(floor, wal_index_before_last(replica->wal, keep_bytes));
    if (!group_leads(&replica->group) || floor == 0 || !replica_may_keep_more(replica))
        return floor;
    uint32_t count = raft_peers(replica->raft, clock_boot_ns(), peers);
    for (uint32_t i = 0; i < count; i++) {
        bool is_there = peers[i].active || peers[i].snapshot;
        if (is_there && peers[i].match_index < floor)
            floor = peers[i].match_index;
    }
    return floor;
}

/* Removes the log up to floor. */
static void replica_cut_log(void *arg, uint64_t floor)
{
    struct replica *replica = arg;
    const struct snapshot *newest = snapshots_newest(&replica->snapshots);
    if (!newest || newest->index > replica->streams.commit_index)
        return;
    uint64_t term = raft_term_at(replica->raft, floor);
    if (term == 0) /* already cut, or not in the log */
        floor = 0;
    struct raft_event event = {.kind = RAFT_EVENT_SNAPSHOT_MADE,
                               .snapshot_made = {newest->index, floor}};
    replica_step(replica, &event);
    if (floor == 0)
        return;
    wal_cut(replica->wal, floor, term);
    LOG_INFO("log_cut", LOG_U64("index", floor), LOG_U64("snapshot_index", newest->index));
    FAILPOINT("log_cut");
}

static void replica_cut_unneeded(struct replica *replica)
{
    uint64_t floor = replica_floor(replica);
    replica->owes_cut = replica_keeps_for_archiver(replica);
    if (replica->owes_cut)
        floor = MIN(floor, replica->excerpts.wanted_index - 1);
    replica_cut_log(replica, floor);
}

/* On an idle node, or a full disk, no further snapshot may come. */
static void replica_make_owed_cut(struct replica *replica)
{
    if (!replica->owes_cut || replica->installing != 0 || replica_keeps_for_archiver(replica))
        return;
    replica_cut_unneeded(replica);
    loop_run_again(replica->loop);
}

static void replica_cut_damaged_log(void *arg, uint64_t floor)
{
    struct replica *replica = arg;
    history_on_log_repair(&replica->history);
    replica_cut_log(replica, floor);
}

static void replica_on_snapshot_made(void *arg)
{
    struct replica *replica = arg;
    if (replica->group.is_sealed)
        process_exit(replica->process,
                     1); /* the next start continues the founding (recovery_log.h) */
    wal_repeat_hard_state(replica->wal); /* see wal_salvage.h */
    loop_run_again(replica->loop);
    replica_cut_unneeded(replica);
    snapshot_intake_on_newest(&replica->intake);
    snapshot_recipients_on_newest(&replica->recipients);
    backups_on_newest(&replica->backups);
    replica_show_metrics_soon(replica);
    history_on_snapshot(&replica->history);
}

static void replica_on_snapshot_relied(void *arg)
{
    replica_cut_unneeded(arg);
}

static void replica_on_snapshot_verified(void *arg)
{
    struct replica *replica = arg;
    backups_on_newest(&replica->backups);
}

static void replica_on_snapshots_distrusted(void *arg)
{
    struct replica *replica = arg;
    history_on_wrong_state(&replica->history);
}

void replica_hook_snapshots(struct replica *replica, struct snapshots_hooks *hooks)
{
    *hooks = (struct snapshots_hooks){.begin = replica_on_snapshot_begins,
                                      .made = replica_on_snapshot_made,
                                      .relied = replica_on_snapshot_relied,
                                      .verified = replica_on_snapshot_verified,
                                      .distrusted = replica_on_snapshots_distrusted,
                                      .arg = replica};
}

/* ---- what cannot be read ---- */

/* Only the core forgets the entries, so that it sends a snapshot instead. The files stay as they
 * are, because the error may pass. */
static void replica_skip_unreadable(struct replica *replica)
{
    const struct snapshot *newest = snapshots_newest(&replica->snapshots);
    if (replica->unreadable.index <= raft_base_index(replica->raft)) {
        replica->unreadable.index = 0;
    } else if (!newest || newest->index < replica->unreadable.index) {
        replica->snapshots.is_wanted = true;
    } else if (newest->index <= replica->streams.commit_index) {
        struct raft_event event = {.kind = RAFT_EVENT_SNAPSHOT_MADE,
                                   .snapshot_made = {newest->index, newest->index}};
        replica_step(replica, &event);
        loop_run_again(replica->loop);
    }
}

/* The node needs a snapshot that it has set aside as unreadable, and no other node sends one: they
 * may all have the same fault. A start checks that snapshot again. */
static void replica_retry_snapshots(struct replica *replica)
{
    const struct group *group = &replica->group;
    const uint64_t now_ns = loop_now_ns(replica->loop);
    const bool is_stranded =
        replica->snapshots.list.has_unreadable &&
        (group->members.count == 0 || worker_streams_lacks_snapshot(&replica->streams)) &&
        !snapshot_receive_is_busy(&replica->intake.receive);
    if (!is_stranded) {
        replica->stranded_since_ns = 0;
    } else if (replica->stranded_since_ns == 0) {
        replica->stranded_since_ns = now_ns;
    } else if (now_ns - replica->stranded_since_ns >= REPLICA_STRANDED_NS) {
        replica->stranded_since_ns = 0;
        LOG_WARN("raft_restarts", LOG_STR("reason", "trying an unreadable snapshot again"));
        handover_begin(&replica->handover, true);
    }
}

/* ---- when to make one, and the space for it ---- */

bool replica_free_space(void *arg)
{
    struct replica *replica = arg;
    return history_free_space(&replica->history);
}

static bool replica_lacks_space(const struct replica *replica)
{
    bool lacks = replica->snapshots.full_tries > 0;
    for (unsigned part = 0; part < PROC_WORKER_COUNT; part++)
        lacks |= board_read_lack(replica->board, SNAPSHOT_PROC(part)) != BOARD_LACKS_NOTHING;
    return lacks;
}

void replica_consider_snapshot(struct replica *replica)
{
    const struct disk_guard *disk = &replica->space.guard;
    struct snapshots_space space = {.free_bytes = UINT64_MAX,
                                    .data_bytes = replica_data_bytes(replica)};
    if (replica->group.is_stopping)
        return;
    replica_make_owed_cut(replica);
    if (disk->state != DISK_HAS_SPACE) {
        space.free_bytes = disk->free_bytes;
        space.log_bytes = wal_kept_bytes(replica->wal);
        space.is_full = disk->state == DISK_FULL;
    }
    replica_skip_unreadable(replica);
    replica_retry_snapshots(replica);
    scrub_turn(&replica->scrub);
    if (replica_lacks_space(replica))
        (void)replica_free_space(replica);
    if (history_is_freeing(&replica->history))
        return;
    snapshots_consider(&replica->snapshots, &space);
    if (replica->snapshots.freeing.is_urgent)
        wal_hurry_removal(replica->wal);
}

struct disk_needs replica_snapshot_needs(void *arg)
{
    const struct replica *replica = arg;
    struct disk_needs needs = snapshots_needs(&replica->snapshots);
    /* The map must be able to leave memory, and to be saved when the node stops. */
    if (board_read_place(replica->board, PROC_STORAGE) != BOARD_PLACE_DISK)
        needs.next_bytes += board_read_data(replica->board, PROC_STORAGE);
    return needs;
}

/* ---- the history ---- */

static void replica_read_history_needs(void *arg, struct history_facts *out)
{
    const struct replica *replica = arg;
    const struct snapshot *newest = snapshots_newest(&replica->snapshots);
    out->snapshot_bytes = MAX(replica_data_bytes(replica), newest ? snapshot_bytes(newest) : 0);
    out->needed_bytes = replica_snapshot_needs(arg).next_bytes;
}

void replica_open_history(struct replica *replica)
{
    const struct process *process = replica->process;
    const struct history_options options = {.paths = &process->paths,
                                            .max_age_ms = process->config.history.max_age_ms,
                                            .max_bytes = process->config.history.max_bytes,
                                            .snapshots = &replica->snapshots,
                                            .wal = replica->wal,
                                            .board = replica->board,
                                            .loop = replica->loop,
                                            .read_needs = replica_read_history_needs,
                                            .arg = replica};
    history_open(&replica->history, &options);
}

/* ---- workers load snapshots ---- */

/* No snapshot reaches the beginning of the log. A node that is alone cannot ask anybody. */
static void replica_lack_snapshot(struct replica *replica, enum proc worker, uint64_t applied_index)
{
    bool is_alone = replica->process->config.node_count == 1 && replica->group.members.count <= 1;
    uint64_t now_ns = loop_now_ns(replica->loop);
    if (log_limit_allows(&replica->lack_log_limit, now_ns, REPLICA_LACK_NS))
        LOG_ERROR("snapshot_missing", LOG_STR("worker", proc_name(worker)),
                  LOG_U64("applied_index", applied_index),
                  LOG_U64("first_index", wal_first_index(replica->wal)),
                  LOG_STR("reason", "no usable snapshot reaches the beginning of the log"));
    if (is_alone)
        replica_give_up(replica, replica->snapshots.list.has_unreadable ? E_IO : E_CORRUPT);
    snapshot_intake_ask(&replica->intake);
    loop_timer_set(replica->loop, &replica->load_timer, now_ns + REPLICA_LOAD_NS);
}

bool replica_on_worker_lacks(void *arg, enum proc worker, uint64_t applied_index,
                             struct msg_snapshot_load *load)
{
    struct replica *replica = arg;
    const struct snapshot *snapshot =
        snapshots_leading_to(&replica->snapshots, wal_first_index(replica->wal));
    if (!snapshot) {
        replica_lack_snapshot(replica, worker, applied_index);
        return false;
    }
    const struct snapshot_part *part = &snapshot->parts[PROC_WORKER_SLOT(worker)];
    snapshot_part_path(replica->load_path, replica->process->paths.snapshots, NULL, snapshot->index,
                       worker);
    *load = (struct msg_snapshot_load){.index = snapshot->index,
                                       .bytes = part->bytes,
                                       .sum = slice_of(part->sum, sizeof(part->sum)),
                                       .state_hash = part->state_hash,
                                       .path = slice_text(replica->load_path)};
    return true;
}

void replica_on_load_timer(void *arg)
{
    struct replica *replica = arg;
    worker_streams_offer_snapshot(&replica->streams);
}

void replica_on_worker_loaded(void *arg, enum proc worker, uint64_t index, int error)
{
    struct replica *replica = arg;
    if (error == 0)
        return;
    if (error == E_NOT_FOUND && !snapshots_find(&replica->snapshots, index)) {
        /* The snapshot was removed before the worker opened it. */
        worker_streams_offer_snapshot(&replica->streams);
        return;
    }
    LOG_WARN("worker_not_loaded", LOG_STR("worker", proc_name(worker)),
             LOG_U64("snapshot_index", index), LOG_STR("error", error_text(error)));
    if (error == E_CORRUPT || error == E_NOT_FOUND) {
        snapshots_set_damaged(&replica->snapshots, index);
        worker_streams_offer_snapshot(&replica->streams);
        return;
    }
    if (error == E_IO) /* finds out whether it is a read error that lasts */
        snapshots_verify(&replica->snapshots, index, true);
    if (error == E_STORAGE_FULL)
        (void)replica_free_space(replica);
    /* For example there was no space, and there may be soon. */
    loop_timer_set(replica->loop, &replica->load_timer,
                   loop_now_ns(replica->loop) + REPLICA_LOAD_NS);
}

void replica_on_part_made(void *arg, enum proc worker, const struct msg_snapshot_made *made)
{
    struct replica *replica = arg;
    snapshots_on_part(&replica->snapshots, worker, made);
}

/* ---- snapshots between nodes: hooks ---- */

static void replica_on_sent(void *arg, uint64_t to, uint64_t index, bool ok)
{
    struct raft_event event = {.kind = RAFT_EVENT_SNAPSHOT_SENT, .snapshot_sent = {to, index, ok}};
    replica_step(arg, &event);
}

static bool replica_on_received(void *arg, uint64_t from, uint64_t term,
                                const struct snapshot *snapshot)
{
    struct replica *replica = arg;
    struct raft_config config;
    struct raft_event event = {.kind = RAFT_EVENT_SNAPSHOT_RECEIVED};
    uint64_t index = snapshot->index;
    event.snapshot_received.from = from;
    event.snapshot_received.leader_term = term;
    event.snapshot_received.index = index;
    event.snapshot_received.term = snapshot->term;
    event.snapshot_received.config = &config;
    event.snapshot_received.config_index = snapshot->config_index;
    members_to_config(&snapshot->members, &config);
    replica_step(replica, &event);
    if (replica->installing == 0)
        wal_repeat_hard_state(replica->wal); /* as for a snapshot of its own */
    return replica->installing == index;
}

static bool replica_is_installing(void *arg)
{
    const struct replica *replica = arg;
    return replica->installing != 0;
}

static void replica_on_restart(void *arg)
{
    struct replica *replica = arg;
    handover_begin(&replica->handover, true);
}

/* ---- snapshots between nodes: messages ---- */

static void replica_on_snapshot_offer(struct replica *replica, uint64_t from, struct unpack *body)
{
    struct peer_snapshot_offer offer;
    if (peer_snapshot_offer_decode(&offer, body) == 0)
        snapshot_intake_on_offer(&replica->intake, from, &offer);
}

static void replica_on_snapshot_chunk(struct replica *replica, uint64_t from, struct unpack *body)
{
    struct peer_snapshot_chunk chunk;
    if (peer_snapshot_chunk_decode(&chunk, body) == 0)
        snapshot_intake_on_chunk(&replica->intake, from, &chunk);
}

static void replica_on_snapshot_ack(struct replica *replica, uint64_t from, struct unpack *body)
{
    struct peer_snapshot_ack ack;
    if (peer_snapshot_ack_decode(&ack, body) == 0 &&
        snapshot_recipients_on_ack(&replica->recipients, from, &ack) != 0)
        unpack_refuse(body);
}

static void replica_on_snapshot_abort(struct replica *replica, uint64_t from, struct unpack *body)
{
    struct peer_snapshot_abort abort;
    if (peer_snapshot_abort_decode(&abort, body) != 0)
        return;
    snapshot_intake_on_abort(&replica->intake, from, &abort);
    snapshot_recipients_on_abort(&replica->recipients, from, &abort);
}

static void replica_on_snapshot_wanted(struct replica *replica, uint64_t from, struct unpack *body)
{
    uint64_t index;
    if (peer_snapshot_wanted_decode(&index, body) == 0)
        snapshot_recipients_on_wanted(&replica->recipients, from, index);
}

void replica_on_snapshot_message(struct replica *replica, struct peer *from,
                                 enum peer_message number, struct unpack *body)
{
    uint64_t id = peer_info(from)->id;
    switch (number) {
    case PEER_SNAPSHOT_OFFER:
        replica_on_snapshot_offer(replica, id, body);
        break;
    case PEER_SNAPSHOT_CHUNK:
        replica_on_snapshot_chunk(replica, id, body);
        break;
    case PEER_SNAPSHOT_ACK:
        replica_on_snapshot_ack(replica, id, body);
        break;
    case PEER_SNAPSHOT_ABORT:
        replica_on_snapshot_abort(replica, id, body);
        break;
    default:
        replica_on_snapshot_wanted(replica, id, body);
    }
}

/* ---- snapshots between nodes: opening and closing ---- */

/* Runs before the end of the turn, so that its messages leave in the same turn. */
static void replica_on_snapshot_turn(void *arg)
{
    struct replica *replica = arg;
    state_watch_turn(&replica->watch);
    snapshot_recipients_resume(&replica->recipients);
}

void replica_open_snapshot_transfer(struct replica *replica)
{
    const char *folder = replica->process->paths.snapshots;
    const struct snapshot_recipients_options recipients = {.folder = folder,
                                                           .group = &replica->group,
                                                           .peers = replica->peers,
                                                           .snapshots = &replica->snapshots,
                                                           .loop = replica->loop,
                                                           .sent = replica_on_sent,
                                                           .arg = replica};
    const struct snapshot_intake_options intake = {
        .folder = folder,
        .group = &replica->group,
        .peers = replica->peers,
        .snapshots = &replica->snapshots,
        .streams = &replica->streams,
        .loop = replica->loop,
        .hooks = {replica_on_received, replica_is_installing, replica_on_restart,
                  replica_free_space, replica}};
    const struct state_watch_options watch = {.group = &replica->group,
                                              .peers = replica->peers,
                                              .streams = &replica->streams,
                                              .snapshots = &replica->snapshots,
                                              .loop = replica->loop};
    const struct scrub_options scrub = {
        .process = replica->process,
        .group = &replica->group,
        .wal = replica->wal,
        .board = replica->board,
        .streams = &replica->streams,
        .snapshots = &replica->snapshots,
        .intake = &replica->intake,
        .loop = replica->loop,
        .hooks = {replica_cut_damaged_log, replica_hand_over, replica}};
    snapshot_recipients_init(&replica->recipients, &recipients);
    snapshot_intake_init(&replica->intake, &intake);
    state_watch_init(&replica->watch, &watch);
    scrub_init(&replica->scrub, &scrub);
    CHECK(loop_add_runner(replica->loop, replica_on_snapshot_turn, replica) == 0);
}

void replica_close_snapshot_transfer(struct replica *replica)
{
    snapshot_recipients_close(&replica->recipients);
    snapshot_intake_close(&replica->intake);
    state_watch_fini(&replica->watch);
}
