/* vote.c - elections, at candidates and at voters (thesis 3.4, 3.6.1, 9.6).
 *
 *   1. A pre-vote asks how a vote would go. It changes nothing at the voter: no term, vote, timer
 *      or promise (9.6; E1, E2). A node stands for election only if it would win.
 *   2. A voter gives its vote once per term, to a candidate whose log is at least as up to date as
 *      its own. The vote is on the disk before the answer leaves (3.4, 3.6.1; P1). The same holds
 *      for the candidate's own vote.
 *   3. For T after it received a leader's message, a voter ignores the requests of all other nodes,
 *      and does not adopt their term (4.2.3; E4, L8). The leader's lease rests on that. But the
 *      voter listens to that leader itself, which has stepped down if it asks (E3).
 *   4. A leader ignores all requests. A node that is stuck at a higher term reports that term in
 *      its answers to APPENDs, and the leader steps down once (E5).
 *   5. After a restart, a node gives no vote for T and the drift margin, because it may have
 *      forgotten a promise (I7, L5).
 *   6. The request of a transfer passes rules 3 and 4, because the leader gave up its lease for it.
 *      The request names the leader's term and the transfer's round. If the voter has since
 *      received a higher floor from that leader, it knows that the leader abandoned the transfer,
 *      and rule 3 holds (L6, L7).
 *   7. A candidate that is not in the voter's config may get the vote (4.2.2; E6), and a learner
 *      may give one, because either's config may be old. Only votes of the current voters count.
 */
#include "base/check.h"
#include "procs/raft/core/mutation.h"
#include "procs/raft/core/quorum.h"
#include "procs/raft/core/state.h"

/* ---- the candidate ---- */

static void raft_vote_ask(struct raft *raft, bool pre, const struct raft_message *timeout_now)
{
    const struct raft_config *config = raft_conf(raft)->config;
    for (uint32_t i = 0; i < config->count; i++) {
        if (!config->members[i].voter || config->members[i].id == raft->self)
            continue;
        struct raft_message message = {.kind = RAFT_MESSAGE_VOTE, .to = config->members[i].id};
        message.vote.pre = pre;
        message.vote.asked_term = pre ? raft->term + 1 : raft->term;
        message.vote.last_index = raft->log.last_index;
        message.vote.last_term = raft_log_last_term(&raft->log);
        if (timeout_now) {
            message.vote.transfer = true;
            message.vote.transfer_term = timeout_now->term;
            message.vote.transfer_round = timeout_now->timeout_now.round;
        }
        raft_send(raft, &message, RAFT_NONE);
    }
}

static bool raft_vote_is_noted(const struct raft *raft, uint64_t id)
{
    for (uint32_t i = 0; i < raft->vote_count; i++)
        if (raft->votes[i].id == id)
            return true;
    return false;
}

static void raft_vote_note(struct raft *raft, uint64_t id, bool granted)
{
    if (raft->vote_count == RAFT_MEMBERS_MAX || !raft_conf_is_voter(raft, id) ||
        raft_vote_is_noted(raft, id))
        return;
    raft->votes[raft->vote_count].id = id;
    raft->votes[raft->vote_count].granted = granted;
    raft->vote_count++;
}

static uint32_t raft_vote_tally(const struct raft *raft, bool granted)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < raft->vote_count; i++)
        count += raft->votes[i].granted == granted && raft_conf_is_voter(raft, raft->votes[i].id);
    return count;
}

/* A new leader appends an entry of its term at once: it does not know what is committed until such
 * an entry is (3.6.2, 6.4; G4). If the log has no config, this entry is the config, so that nodes
 * that join later find it in the log. */
static void raft_vote_win(struct raft *raft)
{
    raft_role_leader(raft);
    const struct raft_conf *conf = raft_conf(raft);
    if (conf->index == 0) {
        struct raft_config config = *conf->config;
        raft_write_local(raft, RAFT_APPEND_CONFIG, 1, NULL);
        raft_conf_append(raft, raft->log.last_index, &config);
    } else {
        raft_write_local(raft, RAFT_APPEND_EMPTY, 1, NULL);
    }
    raft_peer_sync(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++)
        raft->peers[i].next = raft->term_first_index;
}

static void raft_vote_elect(struct raft *raft, const struct raft_message *timeout_now)
{
    raft_role_candidate(raft);
    raft_vote_ask(raft, false, timeout_now);
}

static void raft_vote_count(struct raft *raft)
{
    uint32_t majority = raft_majority(raft_conf_voters(raft_conf(raft)->config));
    bool won = raft_vote_tally(raft, true) >= majority;
    bool lost = raft_vote_tally(raft, false) >= majority;
    if (raft->role == RAFT_PRE_CANDIDATE && won)
        raft_vote_elect(raft, NULL);
    else if (raft->role == RAFT_CANDIDATE && won)
        raft_vote_win(raft);
    else if (lost)
        raft->role = RAFT_FOLLOWER; /* its timer is already running */
}

void raft_vote_stand(struct raft *raft)
{
    if (raft_conf_is_sole_voter(raft)) {
        raft_vote_elect(raft, NULL);
        return;
    }
    raft_role_pre_candidate(raft);
    raft_vote_note(raft, raft->self, true);
    raft_vote_ask(raft, true, NULL);
}

/* A candidate's own vote counts when it is on the disk. Only then are the other nodes asked. */
void raft_vote_on_persisted(struct raft *raft)
{
    if (raft->role != RAFT_CANDIDATE || raft->write_durable < raft->term_write ||
        raft_vote_is_noted(raft, raft->self))
        return;
    raft_role_retry_soon(raft);
    raft_vote_note(raft, raft->self, true);
    raft_vote_count(raft);
}

void raft_vote_on_reply(struct raft *raft, const struct raft_message *message)
{
    bool pre = message->vote_reply.pre;
    bool mine =
        pre ? raft->role == RAFT_PRE_CANDIDATE && message->vote_reply.asked_term == raft->term + 1
            : raft->role == RAFT_CANDIDATE && message->vote_reply.asked_term == raft->term;
    if (RAFT_MUTANT(PREVOTE_COUNTS) && raft->role == RAFT_CANDIDATE)
        mine = message->vote_reply.asked_term == raft->term;
    if (!mine)
        return;
    raft_vote_note(raft, message->from, message->vote_reply.granted);
    raft_vote_count(raft);
}

/* A node ignores TIMEOUT_NOW while entries or a snapshot are still being written (P5): the leader
 * handed over to a node with a complete log. It also does so while its workers are down, or leaders
 * without workers would hand over to each other for ever (E8). */
void raft_vote_on_timeout_now(struct raft *raft, const struct raft_message *message)
{
    bool current = message->term == raft->term && raft->role == RAFT_FOLLOWER &&
                   raft->leader == message->from && raft->promise.term == message->term &&
                   raft->promise.round_floor <= message->timeout_now.round;
    bool able = raft_conf_is_voter(raft, raft->self) && !raft->installing && !raft->stopping &&
                raft->damage == RAFT_DAMAGE_NONE && raft->now_ns >= raft->grace_until_ns &&
                raft->durable_index == raft->log.last_index && raft->workers_ok;
    if (current && able)
        raft_vote_elect(raft, message);
}

/* ---- the voter ---- */

static bool raft_vote_is_up_to_date(const struct raft *raft, const struct raft_message *message)
{
    uint64_t last_term = raft_log_last_term(&raft->log);
    if (RAFT_MUTANT(VOTE_SHORT_LOG))
        return message->vote.last_term >= last_term;
    return message->vote.last_term > last_term ||
           (message->vote.last_term == last_term &&
            message->vote.last_index >= raft->log.last_index);
}

/* Rule 6: whether the request belongs to a leadership transfer that is still valid. */
static bool raft_vote_is_transfer(const struct raft *raft, const struct raft_message *message)
{
    if (!message->vote.transfer)
        return false;
    bool leads = raft->role == RAFT_LEADER;
    uint64_t term = leads ? raft->term : raft->promise.term;
    uint64_t floor = leads ? raft->round_floor : raft->promise.round_floor;
    return term < message->vote.transfer_term ||
           (term == message->vote.transfer_term &&
            (floor <= message->vote.transfer_round || RAFT_MUTANT(TRANSFER_UNENDING)));
}

/* Rules 3 to 6: whether this node may consider the request at all. */
static bool raft_vote_may_listen(const struct raft *raft, const struct raft_message *message)
{
    if (raft->damage != RAFT_DAMAGE_NONE || raft->now_ns < raft->grace_until_ns)
        return false;
    if (raft_vote_is_transfer(raft, message) || RAFT_MUTANT(VOTE_UNDER_PROMISE))
        return true;
    if (raft->role == RAFT_LEADER)
        return RAFT_MUTANT(LEASE_OVER_VOTE);
    return raft->now_ns >= raft->promise.until_ns || raft->promise.to == message->from;
}

static void raft_vote_answer(struct raft *raft, const struct raft_message *message, bool granted)
{
    struct raft_message reply = {.kind = RAFT_MESSAGE_VOTE_REPLY, .to = message->from};
    reply.vote_reply.pre = message->vote.pre;
    reply.vote_reply.asked_term = message->vote.asked_term;
    reply.vote_reply.granted = granted;
    raft_send(raft, &reply, RAFT_NONE);
}

static void raft_vote_on_pre_vote(struct raft *raft, const struct raft_message *message)
{
    bool granted = raft_vote_may_listen(raft, message) && message->vote.asked_term > raft->term &&
                   raft_vote_is_up_to_date(raft, message);
    raft_vote_answer(raft, message, granted);
}

void raft_vote_on_request(struct raft *raft, const struct raft_message *message)
{
    if (message->vote.pre) {
        raft_vote_on_pre_vote(raft, message);
        return;
    }
    if (message->term < raft->term) { /* reports the new term to the candidate */
        raft_vote_answer(raft, message, false);
        return;
    }
    if (!raft_vote_may_listen(raft, message))
        return;
    if (message->term > raft->term)
        raft_role_follow(raft, message->term, RAFT_NONE);
    bool free = raft->vote == RAFT_NONE || raft->vote == message->from ||
                (RAFT_MUTANT(VOTE_TWICE) && raft->role == RAFT_FOLLOWER);
    bool granted = free && raft_vote_is_up_to_date(raft, message);
    if (granted) {
        raft_write_hard_state(raft, raft->term, message->from);
        raft_role_restart_timer(raft); /* E2: otherwise it would stand against its choice */
    }
    raft_vote_answer(raft, message, granted);
}
