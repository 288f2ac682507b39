/* replica_conflict.c - the leader contradicts entries that are committed on a node.
 *
 * A majority has then lost acknowledged writes, and that node may have the last copy. It tells the
 * leader, and halts. The leader only raises the alarm: its own files prove nothing, and the word of
 * one node must not stop a cluster.
 */
#include <inttypes.h>

#include "base/log.h"
#include "procs/raft/rejoin/rejoin.h"
#include "procs/raft/replica_state.h"
#include "shm/pages/metrics.h"

#define CONFLICT_POLL_NS (10 * NS_PER_MS)
#define CONFLICT_REPORT_NS (3 * NS_PER_S) /* the connection to the leader may not be up yet */

/* ---- the node that has the entries ---- */

static void replica_on_conflict_timer(void *arg)
{
    struct replica *replica = arg;
    struct replica_conflict *conflict = &replica->conflict;
    struct peer *leader = peers_by_id(replica->peers, conflict->leader);
    const uint64_t now_ns = loop_now_ns(replica->loop);
    const uint64_t index = raft_committed_index(replica->raft);
    if ((conflict->is_sent && peers_are_idle(replica->peers)) || now_ns >= conflict->deadline_ns)
        rejoin_mark_and_exit(replica->process, MARK_HALTED,
                             FINDING_TEXT_CONFLICT
                             ": the leader %s of term %" PRIu64
                             " contradicts this log, which is committed up to entry %" PRIu64,
                             group_name_of(&replica->group, replica->peers, conflict->leader),
                             conflict->term, index);
    conflict->is_sent = conflict->is_sent || peer_send_conflict(leader, index) == 0;
    loop_timer_set(replica->loop, &conflict->timer, now_ns + CONFLICT_POLL_NS);
}

void replica_halt_for_conflict(struct replica *replica, const struct raft_update *update)
{
    struct replica_conflict *conflict = &replica->conflict;
    const uint64_t now_ns = loop_now_ns(replica->loop);
    if (conflict->leader != RAFT_NONE)
        return;
    conflict->leader = update->leader;
    conflict->term = update->term;
    conflict->deadline_ns = now_ns + CONFLICT_REPORT_NS;
    conflict->timer = (struct loop_timer){.fire = replica_on_conflict_timer, .arg = replica};
    loop_timer_set(replica->loop, &conflict->timer, now_ns);
    replica->group.is_apart = true;
}

/* ---- the leader ---- */

void replica_report_conflict(const struct peer *member, uint64_t index)
{
    metric_add(&metrics->log_conflicts_total, 1);
    LOG_ERROR("log_conflict", LOG_STR("member", peer_info(member)->name),
              LOG_U64("committed_index", index),
              LOG_STR("reason", "the member has committed writes that this node's log lacks"),
              LOG_STR("help", "see 'A conflict' in the runbook"));
}
