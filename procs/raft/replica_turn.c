/* replica_turn.c - collects the requests of a turn, ends the turn, and stops the process. */
#include "procs/raft/replica_state.h"

#include <malloc.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "ipc/entry.h"

#define REPLICA_TRIM_BYTES (1u << 20)
#define REPLICA_TRIM_QUIET_NS NS_PER_S
#define REPLICA_STOP_POLL_NS NS_PER_MS /* interval between two checks for unsent messages */
/* How long a stop waits for workers that do not apply. */
#define REPLICA_STOP_WAIT_NS (NS_PER_S / 2)

/* ---- proposals ---- */

static int replica_refusal_error(enum raft_refusal refusal)
{
    switch (refusal) {
    case RAFT_REFUSED_BUSY:
        return E_BUSY;
    default: /* not the leader, or not for long: the next leader will accept it */
        return E_NO_LEADER;
    }
}

/* A new leader that does not know cluster time cannot stamp entries. The proposals are repeated as
 * soon as it does (replica_on_time_known). */
static enum raft_refusal replica_step_proposals(struct replica *replica)
{
    struct raft_event event = {.kind = RAFT_EVENT_PROPOSE};
    replica->lacks_time = group_leads(&replica->group) && !cluster_time_is_known(&replica->time);
    if (replica->lacks_time)
        return RAFT_REFUSED_NOT_LEADER;
    event.propose.count = replica->proposals.count;
    event.propose.bytes = replica->proposals.sizes;
    return replica_step(replica, &event);
}

void replica_on_time_known(void *arg)
{
    struct replica *replica = arg;
    if (replica->lacks_time)
        forwarding_lead_on(&replica->forwarding);
    replica->lacks_time = false;
}

static void replica_propose(struct replica *replica)
{
    struct proposals *proposals = &replica->proposals;
    if (proposals->count == 0)
        return;
    enum raft_refusal refusal = replica_step_proposals(replica);
    for (uint32_t i = 0; i < proposals->count && refusal != RAFT_TAKEN; i++)
        forwarding_refuse(&replica->forwarding, &proposals->origins[i],
                          replica_refusal_error(refusal));
    proposals_clear(proposals);
}

static void replica_add_proposal(struct replica *replica, const struct proposal_origin *origin,
                                 struct slice entry)
{
    if (proposals_is_full(&replica->proposals))
        replica_propose(replica);
    proposals_add(&replica->proposals, origin, entry);
}

void replica_take_proposal(struct replica *replica, const struct proposal_origin *origin,
                           struct slice entry)
{
    if (replica->group.is_stopping || replica->group.is_apart)
        forwarding_refuse(&replica->forwarding, origin, E_NO_LEADER);
    else if (cluster_space_refuses(&replica->space, entry))
        forwarding_refuse(&replica->forwarding, origin, E_STORAGE_FULL);
    else
        replica_add_proposal(replica, origin, entry);
}

static void replica_on_gateway_proposes(void *arg, const struct proposal_origin *origin,
                                        struct slice entry)
{
    struct replica *replica = arg;
    if (!group_leads(&replica->group) && !replica->group.is_stopping && !replica->group.is_apart)
        forwarding_pass_on(&replica->forwarding, origin, entry);
    else
        replica_take_proposal(replica, origin, entry);
}

void replica_propose_own(void *arg, struct slice entry)
{
    struct replica *replica = arg;
    static const struct proposal_origin origin = {.gateway = PROPOSAL_OF_WORKER};
    if (group_leads(&replica->group) && !replica->group.is_stopping && !replica->group.is_sealed &&
        !cluster_space_refuses_all(&replica->space, entry.len))
        replica_add_proposal(replica, &origin, entry);
}

/* Workers' own commands make the data smaller, so they are accepted while there is any space. */
static void replica_on_worker_proposes(void *arg, enum proc worker, struct slice command,
                                       bool is_for_all)
{
    struct replica *replica = arg;
    struct entry entry = {.part_count = 1, .parts = {{worker, command}}};
    if (is_for_all) {
        entry.part_count = PROC_WORKER_COUNT;
        for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
            entry.parts[i] = (struct entry_part){(enum proc)(PROC_FIRST_WORKER + i), command};
    }
    buf_clear(&replica->scratch);
    int error = entry_encode(&replica->scratch, &entry);
    if (error == 0)
        replica_propose_own(replica, buf_slice(&replica->scratch));
    else
        LOG_WARN("entry_refused", LOG_STR("worker", proc_name(worker)),
                 LOG_STR("error", error_text(error)));
}

/* ---- read-index requests ---- */

static void replica_on_gateway_asks(void *arg, const struct request_origin *origin)
{
    struct replica *replica = arg;
    if (replica->group.is_stopping || replica->group.is_apart ||
        !read_requests_add(&replica->reads, origin))
        gateways_answer(&replica->gateways, origin, E_NO_LEADER, 0);
}

static void replica_ask(struct replica *replica)
{
    uint64_t read_id = read_requests_ask(&replica->reads);
    if (read_id == 0)
        return;
    struct raft_event event = {.kind = RAFT_EVENT_READ, .read_id = read_id};
    if (replica_step(replica, &event) != RAFT_TAKEN)
        replica_answer_reads(replica, read_id, E_NO_LEADER, 0);
}

/* ---- workers ---- */

static void replica_on_applied(void *arg, uint64_t index)
{
    struct raft_event event = {.kind = RAFT_EVENT_APPLIED, .applied_index = index};
    replica_step(arg, &event);
}

static void replica_on_workers_ok(void *arg, bool ok)
{
    struct raft_event event = {.kind = RAFT_EVENT_WORKERS, .workers_ok = ok};
    replica_step(arg, &event);
}

static void replica_on_worker_accepted(void *arg, const struct msg_resume *resume)
{
    struct replica *replica = arg;
    const int error = level_note_state(&replica->level, resume->applied_index, resume->level);
    if (error == 0)
        return;
    LOG_ERROR("log_refused", LOG_STR("reason", "written by a newer release; install it again"),
              LOG_U64("level", resume->level));
    replica_give_up(replica, error);
}

static void replica_on_failed(void *arg, int error)
{
    replica_fail_read(arg, error);
}

static void replica_on_gateway_asks_cluster(void *arg, const struct request_origin *origin)
{
    struct replica *replica = arg;
    admin_status_ask(&replica->status, origin);
}

static void replica_on_gateway_changes(void *arg, const struct request_origin *origin,
                                       const struct msg_change *msg)
{
    struct replica *replica = arg;
    admin_changes_ask(&replica->changes, origin, msg);
}

static void replica_on_gateway_backs_up(void *arg, const struct request_origin *origin,
                                        uint64_t index)
{
    struct replica *replica = arg;
    backups_ask(&replica->backups, origin, index);
}

static void replica_on_gateway_asks_log(void *arg, const struct request_origin *origin,
                                        const struct msg_log_ask *ask)
{
    struct replica *replica = arg;
    excerpts_ask(&replica->excerpts, origin, ask);
}

void replica_hook_gateways(struct replica *replica, struct gateways_hooks *hooks)
{
    *hooks = (struct gateways_hooks){.propose = replica_on_gateway_proposes,
                                     .ask = replica_on_gateway_asks,
                                     .ask_cluster = replica_on_gateway_asks_cluster,
                                     .change = replica_on_gateway_changes,
                                     .ask_log = replica_on_gateway_asks_log,
                                     .ask_backup = replica_on_gateway_backs_up,
                                     .arg = replica};
}

static void replica_on_checkpoint(void *arg, enum proc worker, uint64_t index, uint64_t hash)
{
    struct replica *replica = arg;
    state_watch_on_checkpoint(&replica->watch, worker, index, hash);
}

void replica_hook_workers(struct replica *replica, struct worker_streams_hooks *hooks)
{
    *hooks = (struct worker_streams_hooks){.applied = replica_on_applied,
                                           .workers_ok = replica_on_workers_ok,
                                           .resumes = replica_on_worker_resumes,
                                           .accepted = replica_on_worker_accepted,
                                           .propose = replica_on_worker_proposes,
                                           .failed = replica_on_failed,
                                           .choose = replica_on_worker_lacks,
                                           .loaded = replica_on_worker_loaded,
                                           .part_made = replica_on_part_made,
                                           .checkpoint = replica_on_checkpoint,
                                           .arg = replica};
}

/* ---- the end of a turn ---- */

/* After many writes and a second with few, returns the memory that malloc keeps. A node in service
 * may never have a second without any. */
void replica_on_trim_timer(void *arg)
{
    struct replica *replica = arg;
    if (replica->trim.bytes - replica->trim.seen_bytes < REPLICA_TRIM_BYTES) {
        malloc_trim(0);
        replica->trim.trimmed_bytes = replica->trim.bytes;
        return;
    }
    replica->trim.seen_bytes = replica->trim.bytes;
    loop_timer_set(replica->loop, &replica->trim.timer,
                   loop_now_ns(replica->loop) + REPLICA_TRIM_QUIET_NS);
}

static void replica_watch_memory(struct replica *replica)
{
    replica->trim.bytes = replica->entry_bytes + replica->streams.sent_bytes +
                          replica->recipients.bytes + replica->intake.bytes;
    if (replica->trim.bytes - replica->trim.trimmed_bytes >= REPLICA_TRIM_BYTES &&
        replica->trim.timer.due_ns == 0)
        loop_timer_set(replica->loop, &replica->trim.timer,
                       loop_now_ns(replica->loop) + REPLICA_TRIM_QUIET_NS);
}

/* The next start of this process has no log and is a new node. */
[[noreturn]] static void replica_discard_log(struct replica *replica)
{
    int error = marks_write(&replica->process->paths, MARK_DISCARD, slice_text(""));
    if (error != 0)
        replica_give_up(replica, error);
    LOG_WARN("node_begins_anew", LOG_U64("raft_id", replica->group.raft_id),
             LOG_U64("last_index", raft_last_index(replica->raft)));
    process_exit(replica->process, 1); /* the supervisor restarts this process */
}

static void replica_report_space(struct replica *replica)
{
    if (group_leads(&replica->group) || !cluster_space_has_news(&replica->space))
        return;
    struct peer *leader = peers_by_id(replica->peers, replica->group.leader);
    if (leader)
        cluster_space_send(&replica->space, leader);
}

/* A new leader's commit index proves nothing until it includes an entry of the leader's term.
 * Gateways trust the level on the board from here on, so it must be known. */
static void replica_show_caught_up(struct replica *replica)
{
    const uint64_t index = replica->streams.commit_index;
    if (board_caught_up(replica->board) != BOARD_INDEX_UNKNOWN || replica->level.awaits_state ||
        replica->group.leader == RAFT_NONE || index == 0 ||
        raft_term_at(replica->raft, index) != replica->group.term)
        return;
    if (!group_leads(&replica->group) &&
        (replica->greeting.term != replica->group.term || index < replica->greeting.commit_index))
        return;
    board_write_caught_up(replica->board, index);
    worker_streams_want(&replica->streams, index); /* stale reads may wait for it */
}

/* A sole voter needs no peer: it leads as soon as it learns that its own vote is durable. Its new
 * entries would then take the place of lost ones, and hide the loss from the next start. */
void replica_activate(struct replica *replica)
{
    if (!replica_check_maps(replica) || replica->group.is_verified)
        return;
    replica->group.is_verified = true;
    abstention_begin(&replica->copies.abstention, clock_boot_ns(),
                     replica->process->config.raft.election_timeout_ms * NS_PER_MS);
    CHECK(loop_add_fd(replica->loop, wal_fd(replica->wal), replica_on_durable, replica) == 0);
    if (!replica->group.is_sealed && !replica->group.is_rescue)
        peers_listen(replica->peers);
}

static void replica_measure_delay(struct replica *replica)
{
    const uint64_t now_ns = loop_now_ns(replica->loop);
    slowness_note(&replica->slowness.disk, replica->persisted, replica->write, now_ns);
    slowness_note(&replica->slowness.workers, worker_streams_shown_index(&replica->streams),
                  replica->streams.commit_index, now_ns);
}

/* Wakes the log's thread first, so that it works in parallel with the rest. */
void replica_on_turn_end(void *arg)
{
    struct replica *replica = arg;
    level_turn(&replica->level, replica->streams.commit_index);
    replica_show_caught_up(replica);
    replica_end_accepted_loss(replica);
    replica_propose(replica);
    wal_flush(replica->wal);
    replica_ask(replica);
    cluster_time_check(&replica->time);
    admin_changes_serve(&replica->changes);
    replica_activate(replica);
    replica_update_peers(replica);
    replica_report_space(replica);
    if (cache_limits_have_news(&replica->limits))
        cache_limits_send(&replica->limits, replica->peers);
    peers_flush(replica->peers);
    if (replica->discards_log)
        replica_discard_log(replica);
    replica_consider_snapshot(replica);
    worker_streams_pump(&replica->streams);
    wal_flush(replica->wal);
    replica_measure_delay(replica);
    replica_watch_memory(replica);
}

/* ---- the stop ---- */

[[noreturn]] static void replica_finish(struct replica *replica)
{
    replica_close_snapshot_transfer(replica);
    history_close(&replica->history);
    snapshots_close(&replica->snapshots);
    cluster_time_close(&replica->time);
    gateways_close(&replica->gateways);
    worker_streams_close(&replica->streams);
    wal_close(&replica->wal);
    LOG_INFO("log_closed", LOG_U64("last_index", raft_last_index(replica->raft)));
    process_exit(replica->process, 0);
}

void replica_on_stop_timer(void *arg)
{
    struct replica *replica = arg;
    uint64_t now_ns = clock_boot_ns();
    bool done = replica->may_stop && replica->persisted == replica->write &&
                worker_streams_is_settled(&replica->streams) &&
                gateways_are_idle(&replica->gateways) && peers_are_idle(replica->peers);
    if (done || now_ns >= replica->stop_deadline_ns)
        replica_finish(replica); /* wal_close still writes what is queued */
    loop_timer_set(replica->loop, &replica->stop_timer, now_ns + REPLICA_STOP_POLL_NS);
}

void replica_finish_work(struct replica *replica)
{
    struct raft_event event = {.kind = RAFT_EVENT_STOP};
    replica_propose(replica);
    replica_ask(replica);
    replica->group.is_stopping = true;
    snapshots_drop(&replica->snapshots);
    replica->stop_deadline_ns = clock_boot_ns() + REPLICA_STOP_WAIT_NS;
    forwarding_notify(&replica->forwarding);
    replica_step(replica, &event);
    replica_on_stop_timer(replica);
}
