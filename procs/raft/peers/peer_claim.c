/* peer_claim.c - see peer_claim.h, whose rules are cited by number. */
#include "procs/raft/peers/peer_claim.h"

#include "procs/raft/core/mutation.h"

static bool peer_claim_is_recent(uint64_t then_ns, uint64_t now_ns)
{
    return then_ns != 0 && now_ns - then_ns < PEER_CLAIM_SILENCE_NS;
}

static enum peer_ruling peer_claim_accept(struct peer_rival *rival, const struct peer_claim *claim)
{
    if (rival->process.start_id == claim->claimant.start_id)
        *rival = (struct peer_rival){0};
    else if (rival->process.start_id != 0 && claim->was_dialed && claim->claimant.has_member_id &&
             claim->claimant.rank >= rival->process.rank)
        rival->is_refuted = true; /* rule 2 */
    return PEER_RULING_ACCEPT;
}

/* Rule 1, for a claimant that has dialed this node. */
static enum peer_ruling peer_claim_check(struct peer_rival *rival, const struct peer_claim *claim,
                                         uint64_t now_ns)
{
    const struct peer_process *claimant = &claim->claimant, *holder = &claim->holder;
    const bool is_heard = peer_claim_is_recent(claim->heard_ns, now_ns);
    const bool is_rival = rival->process.start_id == claimant->start_id;
    if (!claimant->has_member_id && holder->has_member_id && claim->is_connected &&
        (is_heard || (is_rival && rival->is_refuted && !claim->is_unreachable)))
        return PEER_RULING_TAKEN;
    if (is_rival && rival->is_refuted && claimant->has_member_id) {
        rival->process = *claimant; /* a node that rejoins first asks under another id */
        return PEER_RULING_COPY;
    }
    if (is_rival) {
        const bool is_vacant = (claim->is_unreachable && !is_heard) ||
                               (holder->start_id != 0 && !holder->has_member_id &&
                                claimant->rank >= holder->rank); /* rule 4 */
        return is_vacant && !peer_claim_is_recent(rival->first_ns, now_ns)
                   ? peer_claim_accept(rival, claim)
                   : PEER_RULING_WAIT;
    }
    if (peer_claim_is_recent(rival->last_ns, now_ns))
        return PEER_RULING_WAIT; /* two rivals must not take turns at breaking the connection */
    *rival = (struct peer_rival){.process = *claimant, .first_ns = now_ns, .last_ns = now_ns};
    return PEER_RULING_CHECK;
}

enum peer_ruling peer_claim_judge(struct peer_rival *rival, const struct peer_claim *claim,
                                  uint64_t now_ns)
{
    const struct peer_process *claimant = &claim->claimant, *holder = &claim->holder;
    const bool is_held = holder->has_member_id && claim->is_connected;
    if (rival->process.start_id == claimant->start_id) {
        rival->last_ns = now_ns;
        if (rival->is_refuted && rival->process.has_member_id)
            return PEER_RULING_COPY;
    }
    if (claimant->start_id == holder->start_id || RAFT_MUTANT(COPY_LET_IN))
        return peer_claim_accept(rival, claim);
    if (claimant->has_member_id && holder->has_member_id && claimant->rank > holder->rank) {
        *rival = (struct peer_rival){.process = *holder, .is_refuted = true};
        return PEER_RULING_ACCEPT; /* rule 3 */
    }
    if (claim->was_dialed)
        return claim->is_expected || !is_held ? peer_claim_accept(rival, claim) : PEER_RULING_WAIT;
    const bool is_checking = !rival->is_refuted && peer_claim_is_recent(rival->first_ns, now_ns);
    const bool is_plausible = claim->is_expected || claimant->rank == PEER_RANK_CONFIGURED;
    if (!is_held && (claim->is_unreachable || (is_plausible && !is_checking)))
        return peer_claim_accept(rival, claim);
    return peer_claim_check(rival, claim, now_ns);
}
