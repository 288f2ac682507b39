/* replica_copies.c - keeps outdated disks from voting: reports this process's log, has the leader
 * renew the records, and acts when a peer calls this process outdated. The decisions are in
 * members/records.h, members/abstention.h and peers/peer_claim.h. */
#include <inttypes.h>

#include "base/log.h"
#include "procs/raft/rejoin/rejoin.h"
#include "procs/raft/replica_state.h"
#include "shm/pages/metrics.h"

#define COPIES_LOG_NS (60 * NS_PER_S)

/* ---- this process ---- */

/* The operator accepts a loss by removing log-end, as insid --resolve does. */
void replica_note_start(struct replica *replica, const struct wal_state *state)
{
    const bool accepts_loss = state->is_end_deleted;
    replica->copies.log =
        (struct peer_log){.intent = accepts_loss ? PEER_INTENT_ACCEPT_LOSS : PEER_INTENT_TAKE_PART,
                          .start = records_log_end(replica->raft)};
    if (accepts_loss)
        LOG_WARN("loss_accepted", LOG_U64("last_index", replica->copies.log.start.index),
                 LOG_STR("reason",
                         "log-end was removed, as by --resolve accept-loss, so this node votes "
                         "although it may lack writes that it has acknowledged"),
                 LOG_STR("help", "see 'A lost end of the log' in the runbook"));
}

/* The process continues as if it had started now. Otherwise no record could ever make it outdated,
 * not even after the member has moved to another machine. */
void replica_end_accepted_loss(struct replica *replica)
{
    if (replica->copies.log.intent != PEER_INTENT_ACCEPT_LOSS ||
        !records_has_caught_up(replica->raft, replica->group.leader, replica->group.term))
        return;
    replica->copies.log =
        (struct peer_log){.intent = PEER_INTENT_TAKE_PART, .start = records_log_end(replica->raft)};
    wal_resume_end_record(replica->wal);
}

void replica_report_log(struct replica *replica)
{
    replica->copies.log.end = records_log_end(replica->raft);
    peers_set_log(replica->peers, &replica->copies.log);
}

static bool replica_is_only_voter(const struct replica *replica)
{
    const struct members *members = &replica->group.members;
    for (uint32_t i = 0; i < members->count; i++)
        if (members->list[i].voter && members->list[i].id != replica->group.raft_id)
            return false;
    return members->count > 0;
}

void replica_on_called_outdated(struct replica *replica, const struct peer *peer)
{
    const struct member *self = members_find(&replica->group.members, replica->group.raft_id);
    const bool is_recorded = self && self->record.run == replica->process->start_id;
    const char *name = peer_info(peer)->name;
    const uint64_t now_ns = loop_now_ns(replica->loop);
    if (abstention_note_outdated(&replica->copies.abstention, is_recorded, now_ns)) {
        LOG_ERROR("node_is_copy", LOG_STR("peer", name),
                  LOG_STR("reason", "this member has acknowledged entries that this disk lacks"),
                  LOG_STR("help", PROC_DIAGNOSE_HELP "; see 'A copy of a node' in the runbook"));
        rejoin_mark_and_exit(replica->process, MARK_LOST,
                             "%s: the log ends at entry %" PRIu64
                             ", but %s knows that this member has acknowledged more",
                             replica_is_only_voter(replica) ? FINDING_TEXT_ALONE
                                                            : FINDING_TEXT_OUTDATED,
                             replica->copies.log.start.index, name);
    }
    if (!log_limit_allows(&replica->copies.log_limit, now_ns, COPIES_LOG_NS))
        return;
    metric_add(&metrics->log_conflicts_total, 1);
    LOG_ERROR("log_conflict", LOG_STR("member", name),
              LOG_U64("committed_index", peer_info(peer)->log.end.index),
              LOG_STR("reason", "the member's log records another process as this node"),
              LOG_STR("help", "see 'A conflict' in the runbook"));
}

bool replica_abstains(const struct replica *replica, const struct raft_message *message)
{
    const struct members *members = &replica->group.members;
    struct abstention_member known[RAFT_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        const struct peer *peer = peers_by_id(replica->peers, member->id);
        if (peer)
            known[count++] = (struct abstention_member){.is_voter = member->voter,
                                                        .is_up = peer_info(peer)->is_up,
                                                        .end = peer_info(peer)->log.end,
                                                        .rival_end = peer_newer_rival(peer)};
        else if (member->id != replica->group.raft_id)
            known[count++] = (struct abstention_member){.is_voter = member->voter};
    }
    return abstention_drops(&replica->copies.abstention, replica->raft, message, known, count,
                            loop_now_ns(replica->loop));
}

/* ---- records ---- */

/* A copy of the leader dials only the followers. */
void replica_send_rival(struct replica *replica, struct peer *leader)
{
    const struct member *member = members_find(&replica->group.members, replica->group.leader);
    const struct wal_entry_id start = peer_waiting_start(leader);
    if (member && member->record.run != 0 &&
        !wal_entry_id_is_before(start, member->record.min_log_end))
        (void)peer_send_rival(leader, &start);
}

void replica_on_rival(struct replica *replica, struct unpack *body)
{
    struct wal_entry_id start;
    if (peer_rival_decode(&start, body) == 0)
        replica->copies.waiting_start = start;
}

/* A single member has no peer that could refuse a copy. */
void replica_renew_members(struct replica *replica)
{
    const struct records_process self = {.start_id = replica->process->start_id,
                                         .start = replica->copies.log.start,
                                         .waiting_start = replica->copies.waiting_start,
                                         .match_index = raft_durable_index(replica->raft)};
    admission_renew(&replica->admission, replica->group.members.count > 1 ? &self : nullptr);
}
