/* Which of two processes with a member's name a node talks to. tests/sim/copies.c mixes these. */
#include <criterion/criterion.h>

#include "procs/raft/peers/peer_claim.h"

static const struct peer_process original = {1, true, PEER_RANK_CONFIGURED};
static const struct peer_process elsewhere = {2, true, PEER_RANK_OTHER};
static const struct peer_process new_disk = {3, false, PEER_RANK_OTHER};

static struct peer_rival rival;
static uint64_t now_ns = 100 * NS_PER_S;

#define EXPECT(ruling, ...)                                                                        \
    cr_assert_eq(peer_claim_judge(&rival, &(struct peer_claim){__VA_ARGS__}, now_ns),              \
                 PEER_RULING_##ruling)

Test(peer_claim, a_copy_is_proven_by_a_later_answer_and_stays_refused)
{
    EXPECT(CHECK, .claimant = elsewhere, .holder = original, .is_connected = true);
    EXPECT(WAIT, .claimant = elsewhere, .holder = original, .is_connected = true);
    EXPECT(ACCEPT, .claimant = original, .holder = original, .was_dialed = true);
    EXPECT(COPY, .claimant = elsewhere, .holder = original, .is_connected = true);
    now_ns += 60 * NS_PER_S;
    EXPECT(COPY, .claimant = elsewhere, .holder = original, .is_unreachable = true);
}

Test(peer_claim, a_move_is_let_in_when_the_old_address_does_not_answer)
{
    EXPECT(CHECK, .claimant = elsewhere, .holder = original);
    EXPECT(ACCEPT, .claimant = elsewhere, .holder = original, .is_unreachable = true);
}

Test(peer_claim, a_connection_to_a_dead_process_delays_its_successor_only_briefly)
{
    struct peer_claim claim = {.claimant = elsewhere, .holder = original, .is_connected = true};
    cr_assert_eq(peer_claim_judge(&rival, &claim, now_ns), PEER_RULING_CHECK);
    claim.is_unreachable = true;
    now_ns += PEER_CLAIM_SILENCE_NS - 1;
    cr_assert_eq(peer_claim_judge(&rival, &claim, now_ns), PEER_RULING_WAIT);
    cr_assert_eq(peer_claim_judge(&rival, &claim, now_ns + 1), PEER_RULING_ACCEPT);
}

Test(peer_claim, the_original_displaces_a_copy_even_if_it_first_asks_under_another_id)
{
    const struct peer_process rejoining = {1, false, PEER_RANK_CONFIGURED};
    EXPECT(TAKEN, .claimant = rejoining, .holder = elsewhere, .is_connected = true,
           .heard_ns = now_ns);
    EXPECT(ACCEPT, .claimant = original, .holder = elsewhere, .is_connected = true);
    EXPECT(COPY, .claimant = elsewhere, .holder = original);
}

Test(peer_claim, a_worse_address_does_not_prove_a_copy)
{
    const struct peer_process restarted = {4, true, PEER_RANK_CONFIGURED};
    EXPECT(CHECK, .claimant = restarted, .holder = original, .is_connected = true);
    EXPECT(ACCEPT, .claimant = elsewhere, .holder = original, .was_dialed = true);
    EXPECT(ACCEPT, .claimant = restarted, .holder = elsewhere, .is_connected = true);
}

Test(peer_claim, a_new_disk_waits_only_while_the_member_runs)
{
    EXPECT(CHECK, .claimant = new_disk, .holder = original, .is_connected = true);
    EXPECT(ACCEPT, .claimant = original, .holder = original, .was_dialed = true);
    EXPECT(TAKEN, .claimant = new_disk, .holder = original, .is_connected = true);
    EXPECT(ACCEPT, .claimant = new_disk, .holder = original, .is_unreachable = true);
}

Test(peer_claim, a_copy_that_waits_to_rejoin_does_not_keep_a_moved_member_out)
{
    EXPECT(CHECK, .claimant = elsewhere, .holder = new_disk, .is_connected = true);
    EXPECT(ACCEPT, .claimant = new_disk, .holder = new_disk, .was_dialed = true);
    EXPECT(WAIT, .claimant = elsewhere, .holder = new_disk, .is_connected = true);
    now_ns += PEER_CLAIM_SILENCE_NS;
    EXPECT(ACCEPT, .claimant = elsewhere, .holder = new_disk, .is_connected = true,
           .heard_ns = now_ns);
}
