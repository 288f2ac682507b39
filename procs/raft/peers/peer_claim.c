/* peer_claim.c - see peer_claim.h, whose rules are cited by number. */
#include "procs/raft/peers/peer_claim.h"

#include "procs/raft/core/mutation.h"

static bool peer_claim_is_recent(uint64_t then_ns, uint64_t now_ns)
{
    return then_ns != 0 && now_ns - then_ns < PEER_CLAIM_SILENCE_NS;
}

bool peer_claim_is_outdated(const struct peer_seat *seat, const struct peer_process *process)
{
    const enum peer_intent intent = process->log.intent;
    const bool is_bound =
        intent == PEER_INTENT_TAKE_PART ||
        (intent == PEER_INTENT_ACCEPT_LOSS && RAFT_MUTANT(MIN_END_OVER_ACCEPTED_LOSS));
    return is_bound && process->raft_id == seat->member_id &&
           (process->start_id != seat->record.run || RAFT_MUTANT(RUN_IGNORED)) &&
           wal_entry_id_is_before(process->log.start, seat->record.min_log_end) &&
           !RAFT_MUTANT(MIN_END_IGNORED);
}

bool peer_claim_may_be_member(const struct peer_seat *seat, const struct peer_process *process)
{
    return process->raft_id == seat->member_id && process->log.intent != PEER_INTENT_REJOIN &&
           !peer_claim_is_outdated(seat, process);
}

static enum peer_ruling peer_claim_accept(struct peer_seat *seat, const struct peer_claim *claim)
{
    struct peer_rival *rival = &seat->rival;
    const struct peer_process *claimant = &claim->claimant;
    if (rival->process.start_id == claimant->start_id) {
        *rival = (struct peer_rival){.state = PEER_RIVAL_NONE};
    } else if (rival->state != PEER_RIVAL_NONE && claim->was_dialed &&
               peer_claim_may_be_member(seat, claimant)) {
        rival->state = PEER_RIVAL_REFUTED; /* rule 4 */
        rival->member_end = claimant->log.end;
    }
    return PEER_RULING_ACCEPT;
}

/* Rules 3 to 5, for a claimant that has dialed this node. */
static enum peer_ruling peer_claim_check(struct peer_seat *seat, const struct peer_claim *claim,
                                         bool is_held, bool holder_waits, uint64_t now_ns)
{
    struct peer_rival *rival = &seat->rival;
    const bool is_heard = peer_claim_is_recent(claim->heard_ns, now_ns);
    const bool is_rival = rival->process.start_id == claim->claimant.start_id;
    const bool is_beside = is_rival && rival->state == PEER_RIVAL_REFUTED && !claim->is_unreachable;
    if (is_held && claim->claimant.raft_id != seat->member_id && (is_beside || is_heard))
        return claim->has_leader && claim->is_committed ? PEER_RULING_TAKEN : PEER_RULING_WAIT;
    if (is_held && is_beside)
        return PEER_RULING_SECOND;
    const bool is_vacant = holder_waits || (claim->is_unreachable && !is_heard);
    if (is_rival && is_vacant && !peer_claim_is_recent(rival->first_ns, now_ns))
        return peer_claim_accept(seat, claim);
    if (peer_claim_is_recent(rival->last_ns, now_ns))
        return PEER_RULING_WAIT; /* one check at a time, because each breaks the connection */
    *rival = (struct peer_rival){PEER_RIVAL_CHECKING, claim->claimant, .first_ns = now_ns,
                                 .last_ns = now_ns};
    return PEER_RULING_CHECK;
}

/* Rules 3 to 5, for a claimant that the log neither names nor refuses. */
static enum peer_ruling peer_claim_contest(struct peer_seat *seat, const struct peer_claim *claim,
                                           uint64_t now_ns)
{
    struct peer_rival *rival = &seat->rival;
    const struct peer_process *claimant = &claim->claimant, *holder = &claim->holder;
    const bool may_be_member = peer_claim_may_be_member(seat, claimant);
    const bool holder_fits = peer_claim_may_be_member(seat, holder);
    const bool holder_waits = holder->start_id != 0 && !holder_fits; /* rule 5 */
    if (rival->process.start_id == claimant->start_id) {
        rival->last_ns = now_ns;
        if (rival->state == PEER_RIVAL_REFUTED && !RAFT_MUTANT(COPY_REFUTED_RETURNS) &&
            may_be_member && !wal_entry_id_is_before(rival->member_end, claimant->log.end))
            return PEER_RULING_SECOND;
    }
    if (claimant->start_id == holder->start_id || (may_be_member && holder_waits) ||
        RAFT_MUTANT(COPY_LET_IN))
        return peer_claim_accept(seat, claim);
    const bool is_held = holder_fits && claim->is_connected;
    const bool is_expected = holder_fits ? claim->is_at_holder : claim->is_at_home;
    if (claim->was_dialed)
        return is_expected || !is_held ? peer_claim_accept(seat, claim) : PEER_RULING_WAIT;
    const bool is_checking = /* during a check, this node has broken the connection itself */
        rival->state == PEER_RIVAL_CHECKING && peer_claim_is_recent(rival->first_ns, now_ns);
    if (!is_held && (claim->is_unreachable || (is_expected && !is_checking)))
        return peer_claim_accept(seat, claim);
    return peer_claim_check(seat, claim, is_held, holder_waits, now_ns);
}

static bool peer_claim_takes_part(const struct peer_process *process)
{
    return process->log.intent == PEER_INTENT_TAKE_PART ||
           process->log.intent == PEER_INTENT_ACCEPT_LOSS;
}

/* Rule 7. */
static enum peer_ruling peer_claim_without_member(const struct peer_claim *claim, uint64_t now_ns)
{
    const bool is_held = peer_claim_takes_part(&claim->holder) && claim->is_connected &&
                         peer_claim_is_recent(claim->heard_ns, now_ns);
    return is_held && !peer_claim_takes_part(&claim->claimant) ? PEER_RULING_WAIT
                                                               : PEER_RULING_ACCEPT;
}

/* Rule 9. An accepted loss is below min_log_end on purpose. */
static enum peer_ruling peer_claim_of_run(struct peer_seat *seat, const struct peer_claim *claim,
                                          uint64_t now_ns)
{
    const struct peer_log *log = &claim->claimant.log;
    if (log->intent != PEER_INTENT_TAKE_PART || claim->is_for_leader ||
        !wal_entry_id_is_before(log->end, seat->record.min_log_end) ||
        RAFT_MUTANT(RUN_REVERTED_VOTES)) {
        seat->reverted_ns = 0;
        return peer_claim_accept(seat, claim);
    }
    if (seat->reverted_ns == 0)
        seat->reverted_ns = now_ns;
    return peer_claim_is_recent(seat->reverted_ns, now_ns) ? PEER_RULING_WAIT
                                                           : PEER_RULING_REVERTED;
}

static void peer_claim_note_waiting(struct peer_seat *seat, const struct peer_log *log,
                                    uint64_t now_ns)
{
    seat->waiting_start = log->start;
    if (peer_claim_is_recent(seat->waiting_ns, now_ns) &&
        wal_entry_id_is_before(log->end, seat->waiting_end))
        return;
    seat->waiting_end = log->end;
    seat->waiting_ns = now_ns;
}

enum peer_ruling peer_claim_judge(struct peer_seat *seat, const struct peer_claim *claim,
                                  uint64_t now_ns)
{
    const struct peer_process *claimant = &claim->claimant;
    const bool rejoins = claimant->log.intent == PEER_INTENT_REJOIN;
    const bool may_be_member = peer_claim_may_be_member(seat, claimant);
    if (seat->member_id == RAFT_NONE)
        return peer_claim_without_member(claim, now_ns);
    if (claim->is_at_home)
        seat->home_start_id = claimant->start_id;
    if (peer_claim_is_outdated(seat, claimant))
        return PEER_RULING_OUTDATED;
    if (may_be_member && claimant->start_id == seat->record.run)
        return peer_claim_of_run(seat, claim, now_ns);
    if (rejoins && claimant->start_id != seat->home_start_id && !RAFT_MUTANT(COPY_REJOINS_ANYWHERE))
        return PEER_RULING_ELSEWHERE;
    if (!rejoins && claimant->raft_id != seat->member_id && !claim->has_leader)
        return PEER_RULING_ACCEPT; /* rule 6 */
    const enum peer_ruling ruling = peer_claim_contest(seat, claim, now_ns);
    if (ruling != PEER_RULING_ACCEPT && may_be_member)
        peer_claim_note_waiting(seat, &claimant->log, now_ns);
    return ruling;
}

struct wal_entry_id peer_claim_newer_rival(const struct peer_seat *seat,
                                           const struct peer_process *holder, uint64_t now_ns)
{
    const bool is_newer = peer_claim_may_be_member(seat, holder) &&
                          peer_claim_is_recent(seat->waiting_ns, now_ns) &&
                          wal_entry_id_is_before(holder->log.end, seat->waiting_end);
    return is_newer ? seat->waiting_end : (struct wal_entry_id){0};
}

bool peer_claim_calls_copy(enum peer_ruling ruling, const struct peer_log *claimant)
{
    return ruling == PEER_RULING_OUTDATED || ruling == PEER_RULING_ELSEWHERE ||
           (ruling == PEER_RULING_SECOND && claimant->intent == PEER_INTENT_REJOIN);
}
