/* follow.c - replication at a follower (thesis 3.5).
 *
 *   1. An APPEND matches if the entry before its first one has the same term here. Every leader's
 *      log holds the committed entries (leader completeness), so those that were cut match too.
 *      A message that shows otherwise is a conflict: a majority has lost data.
 *   2. The log is cut only at the first entry whose term differs, never because a message is short
 *      or old (G1), and so never within the committed entries.
 *   3. commit = min(announced index, last entry that this message showed to be the leader's) (G5).
 *   4. An "ok" names what is on the disk. If there is nothing new to write, it leaves at once, so
 *      that a slow disk is not taken for a dead node. A parked answer follows when entries that
 *      are still being written reach the disk.
 *   5. An APPEND of round 0 only announces a commit index. It gets no answer, unless its term is
 *      old.
 *   6. A node that receives a leader's APPEND promises to vote for no other node within T ("The
 *      lease" in docs/internals/raft.md; thesis 4.2.3, 6.4.1).
 */
#include <sys/param.h>

#include "base/check.h"
#include "base/error.h"
#include "procs/raft/core/mutation.h"
#include "procs/raft/core/state.h"

void raft_follow_hear(struct raft *raft, uint64_t leader, uint64_t term, uint64_t round_floor)
{
    CHECK(raft->role != RAFT_LEADER || term > raft->term);
    raft_role_follow(raft, term, leader);
    raft_role_elected(raft);
    raft_role_restart_timer(raft);
    if (raft->promise.term != term || raft->promise.round_floor < round_floor)
        raft->promise.round_floor = round_floor;
    raft->promise.term = term;
    raft->promise.to = leader;
    raft->promise.until_ns = raft->now_ns + raft->options.election_timeout_ns;
}

uint64_t raft_committed_index(const struct raft *raft)
{
    const uint64_t proven =
        MIN(MAX(raft->proven_index, raft->snapshot_index), raft->log.last_index);
    return MAX(raft->commit_index, proven);
}

/* Terms never decrease along a log. So an entry says something about those around it too. */
bool raft_follow_is_conflict(const struct raft *raft, uint64_t index, uint64_t term)
{
    const uint64_t committed = raft_committed_index(raft);
    if (index < raft->log.base_index)
        return term > raft->log.base_term;
    if (index > committed)
        return term < raft_log_term(&raft->log, committed);
    return term != raft_log_term(&raft->log, index);
}

static bool raft_follow_has_conflict(const struct raft *raft, const struct raft_message *message)
{
    const uint64_t prev = message->append.prev_index, committed = raft_committed_index(raft);
    for (uint32_t i = 0; i < message->append.count && prev + i < committed; i++)
        if (raft_follow_is_conflict(raft, prev + 1 + i, message->append.entries[i].term))
            return true;
    return raft_follow_is_conflict(raft, prev, message->append.prev_term);
}

static struct raft_message raft_follow_reply(const struct raft_message *message)
{
    struct raft_message reply = {.kind = RAFT_MESSAGE_APPEND_REPLY, .to = message->from};
    reply.append_reply.prev_index = message->append.prev_index;
    reply.append_reply.round = message->append.round;
    reply.append_reply.sent_ns = message->append.sent_ns;
    return reply;
}

/* Rule 5: drops the reply to an APPEND of round 0. */
static void raft_follow_send(struct raft *raft, struct raft_message *reply, uint64_t after_write)
{
    if (reply->append_reply.round != 0)
        raft_send(raft, reply, after_write);
}

static void raft_follow_reject(struct raft *raft, const struct raft_message *message)
{
    struct raft_message reply = raft_follow_reply(message);
    uint64_t prev = message->append.prev_index;
    reply.append_reply.hint_index =
        raft_log_find_term_at_most(&raft->log, prev > 0 ? prev - 1 : 0, message->append.prev_term);
    reply.append_reply.hint_term = raft_log_term(&raft->log, reply.append_reply.hint_index);
    raft_follow_send(raft, &reply, RAFT_NONE);
}

/* Returns the number of the message's first entry that the log does not have yet; the count of
 * entries if it has them all. */
static uint32_t raft_follow_first_new(const struct raft *raft, const struct raft_message *message)
{
    for (uint32_t i = 0; i < message->append.count; i++) {
        uint64_t index = message->append.prev_index + 1 + i;
        if (index <= raft->log.base_index)
            continue;
        if (index > raft->log.last_index)
            return i;
        if (raft_log_term(&raft->log, index) == message->append.entries[i].term)
            continue;
        if (RAFT_MUTANT(KEEP_CONFLICT))
            continue;
        return i;
    }
    return message->append.count;
}

static void raft_follow_answer(struct raft *raft, const struct raft_message *message,
                               uint64_t matched, bool wrote)
{
    struct raft_message reply = raft_follow_reply(message);
    reply.append_reply.ok = true;
    reply.append_reply.match = matched;
    if (matched > raft->durable_index && (wrote || !raft_send_acks(raft, matched))) {
        raft_follow_send(raft, &reply, raft_write_of(raft, matched));
        if (wrote)
            return;
    }
    if (reply.append_reply.match > raft->durable_index)
        reply.append_reply.match = raft->durable_index;
    raft_follow_send(raft, &reply, RAFT_NONE);
}

static bool raft_follow_fits(const struct raft *raft, const struct raft_message *message)
{
    uint64_t prev = message->append.prev_index;
    return prev <= raft->commit_index ||
           (prev <= raft->log.last_index &&
            raft_log_term(&raft->log, prev) == message->append.prev_term);
}

static void raft_follow_append(struct raft *raft, const struct raft_message *message)
{
    uint64_t prev = message->append.prev_index, matched = prev + message->append.count;
    uint32_t skip = raft_follow_first_new(raft, message);
    bool wrote = skip < message->append.count;
    if (RAFT_MUTANT(TRUNCATE_SHORT) && !wrote && matched < raft->log.last_index &&
        message->append.count > 0) {
        skip = message->append.count - 1;
        wrote = matched > raft->log.base_index;
    }
    if (wrote)
        raft_write_received(raft, prev + 1 + skip, message->append.entries + skip,
                            message->append.count - skip, skip);
    uint64_t shown = RAFT_MUTANT(COMMIT_UNMATCHED) ? raft->log.last_index : matched;
    uint64_t commit = message->append.commit < shown ? message->append.commit : shown;
    raft->commit_index = raft_fillers_stop(raft, raft->commit_index, commit);
    raft->announced_index = raft_fillers_stop(raft, raft->announced_index, commit);
    if (matched < raft->commit_index) /* every later leader's log has what is committed */
        matched = raft->commit_index;
    raft_follow_answer(raft, message, matched, wrote);
}

/* Reports the new term to a former leader. It may lead that new term itself, so this must not pass
 * for an answer to one of its rounds: it names no round, and nothing about the log. */
static void raft_follow_on_old_term(struct raft *raft, const struct raft_message *message)
{
    struct raft_message reply = raft_follow_reply(message);
    reply.append_reply.busy = true;
    if (!RAFT_MUTANT(ANSWER_TO_OLD_TERM))
        reply.append_reply.round = reply.append_reply.sent_ns = 0;
    raft_send(raft, &reply, RAFT_NONE);
}

int raft_follow_on_append(struct raft *raft, const struct raft_message *message)
{
    if (message->term < raft->term) {
        raft_follow_on_old_term(raft, message);
        return 0;
    }
    if (raft->role == RAFT_LEADER && message->term == raft->term)
        return E_INVALID; /* two leaders in one term */
    raft_follow_hear(raft, message->from, message->term, message->append.round_floor);
    if (raft->installing && !RAFT_MUTANT(ACK_WHILE_INSTALLING)) {
        struct raft_message reply = raft_follow_reply(message);
        reply.append_reply.busy = true;
        raft_follow_send(raft, &reply, RAFT_NONE);
    } else if (raft_follow_has_conflict(raft, message)) {
        raft->damage = RAFT_DAMAGE_CONFLICT;
    } else if (message->append.match > raft->durable_index) {
        raft->damage = RAFT_DAMAGE_LOST_ENTRIES; /* this node acknowledged that entry before (G5) */
    } else if (raft_follow_fits(raft, message)) {
        raft_follow_append(raft, message);
    } else {
        raft_follow_reject(raft, message);
    }
    return 0;
}
