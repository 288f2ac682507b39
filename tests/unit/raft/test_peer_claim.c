/* Which of the processes with a member's name a node talks to. tests/sim/copies.h mixes these. */
#include <criterion/criterion.h>

#include "procs/raft/peers/peer_claim.h"

#define MEMBER 100
#define AT(index, term)                                                                            \
    {                                                                                              \
        PEER_INTENT_TAKE_PART, {index, term},                                                      \
        {                                                                                          \
            index, term                                                                            \
        }                                                                                          \
    }

static const struct peer_process original = {1, MEMBER, AT(50, 3)};
static const struct peer_process elsewhere = {2, MEMBER, AT(40, 3)};
static const struct peer_process new_disk = {3, MEMBER + 1, AT(0, 0)};
static const struct peer_process rejoining = {4, MEMBER, {.intent = PEER_INTENT_REJOIN}};
static const struct peer_process restarted = {7, MEMBER, AT(50, 3)};
static const struct peer_process other_disk = {8, MEMBER + 2, AT(0, 0)};

static struct peer_seat seat = {.member_id = MEMBER};
static uint64_t now_ns = 100 * NS_PER_S;

#define RUNS .is_connected = true, .heard_ns = now_ns /* the holder */
#define SETTLED .has_leader = true, .is_committed = true
#define EXPECT(ruling, ...)                                                                        \
    cr_assert_eq(peer_claim_judge(&seat, &(struct peer_claim){__VA_ARGS__}, now_ns),               \
                 PEER_RULING_##ruling)

/* ---- without a record ---- */

Test(peer_claim, a_copy_is_proven_by_a_later_answer_and_stays_refused)
{
    EXPECT(CHECK, .claimant = elsewhere, .holder = original, .is_connected = true);
    EXPECT(WAIT, .claimant = elsewhere, .holder = original, .is_connected = true);
    EXPECT(ACCEPT, .claimant = original, .holder = original, .was_dialed = true);
    EXPECT(SECOND, .claimant = elsewhere, .holder = original, .is_connected = true);
    now_ns += 60 * NS_PER_S;
    EXPECT(SECOND, .claimant = elsewhere, .holder = original, .is_unreachable = true);
    cr_assert_not(peer_claim_calls_copy(PEER_RULING_SECOND, &elsewhere.log));
    cr_assert_eq(seat.waiting_start.index, 40);
}

Test(peer_claim, a_second_process_with_the_newer_log_waits_only_while_the_holder_runs)
{
    EXPECT(CHECK, .claimant = original, .holder = elsewhere, .is_connected = true,
           .is_at_home = true);
    EXPECT(ACCEPT, .claimant = elsewhere, .holder = elsewhere, .was_dialed = true);
    EXPECT(SECOND, .claimant = original, .holder = elsewhere, .is_connected = true,
           .is_at_home = true);
    EXPECT(ACCEPT, .claimant = original, .holder = elsewhere, .is_unreachable = true);
}

Test(peer_claim, a_newer_log_that_waits_counts_while_it_insists_and_the_holder_is_older)
{
    const struct peer_process third = {5, MEMBER, AT(45, 3)};
    EXPECT(CHECK, .claimant = original, .holder = elsewhere, .is_connected = true);
    EXPECT(WAIT, .claimant = third, .holder = elsewhere, .is_connected = true);
    cr_assert_eq(peer_claim_newer_rival(&seat, &elsewhere, now_ns).index, 50);
    cr_assert_eq(peer_claim_newer_rival(&seat, &original, now_ns).index, 0);
    now_ns += PEER_CLAIM_SILENCE_NS;
    cr_assert_eq(peer_claim_newer_rival(&seat, &elsewhere, now_ns).index, 0);
    EXPECT(CHECK, .claimant = third, .holder = elsewhere, .is_connected = true);
    cr_assert_eq(peer_claim_newer_rival(&seat, &elsewhere, now_ns).index, 45);
}

Test(peer_claim, a_move_is_let_in_when_the_old_address_does_not_answer)
{
    EXPECT(CHECK, .claimant = elsewhere, .holder = original);
    EXPECT(ACCEPT, .claimant = elsewhere, .holder = original, .is_unreachable = true);
}

Test(peer_claim, a_connection_to_a_dead_process_delays_its_successor_only_briefly)
{
    struct peer_claim claim = {.claimant = elsewhere, .holder = original, .is_connected = true};
    cr_assert_eq(peer_claim_judge(&seat, &claim, now_ns), PEER_RULING_CHECK);
    claim.is_unreachable = true;
    now_ns += PEER_CLAIM_SILENCE_NS - 1;
    cr_assert_eq(peer_claim_judge(&seat, &claim, now_ns), PEER_RULING_WAIT);
    cr_assert_eq(peer_claim_judge(&seat, &claim, now_ns + 1), PEER_RULING_ACCEPT);
}

Test(peer_claim, a_new_disk_waits_only_while_the_member_runs)
{
    EXPECT(CHECK, .claimant = new_disk, .holder = original, .is_connected = true, SETTLED);
    EXPECT(ACCEPT, .claimant = original, .holder = original, .was_dialed = true);
    EXPECT(TAKEN, .claimant = new_disk, .holder = original, .is_connected = true, SETTLED);
    EXPECT(ACCEPT, .claimant = new_disk, .holder = original, .is_unreachable = true, SETTLED);
}

Test(peer_claim, another_raft_id_may_be_the_successor_but_keeps_nobody_out)
{
    EXPECT(ACCEPT, .claimant = new_disk, .holder = original, .is_connected = true);
    EXPECT(ACCEPT, .claimant = elsewhere, .holder = new_disk, .is_connected = true,
           .heard_ns = now_ns);
}

/* Each new record is an uncommitted config at first, and the holder may be the leader. */
Test(peer_claim, a_replaced_disk_does_not_displace_the_member_while_there_is_a_leader)
{
    const struct peer_process replaced = {5, MEMBER - 1, AT(10, 2)};
    EXPECT(WAIT, .claimant = replaced, .holder = original, RUNS, .has_leader = true);
    EXPECT(TAKEN, .claimant = replaced, .holder = original, RUNS, SETTLED);
    EXPECT(ACCEPT, .claimant = replaced, .holder = original, RUNS, .is_committed = true);
}

Test(peer_claim, a_node_rejoins_only_at_home_and_while_the_member_is_down)
{
    EXPECT(ELSEWHERE, .claimant = rejoining, .holder = original, .is_unreachable = true);
    EXPECT(CHECK, .claimant = rejoining, .holder = original, .is_connected = true,
           .is_at_home = true);
    EXPECT(ACCEPT, .claimant = original, .holder = original, .was_dialed = true);
    EXPECT(SECOND, .claimant = rejoining, .holder = original, .is_connected = true);
    cr_assert(peer_claim_calls_copy(PEER_RULING_SECOND, &rejoining.log));
    EXPECT(ACCEPT, .claimant = rejoining, .holder = original, .is_unreachable = true);
}

Test(peer_claim, a_waiting_copy_does_not_displace_the_leader_of_a_node_that_joins)
{
    seat.member_id = RAFT_NONE;
    EXPECT(WAIT, .claimant = rejoining, .holder = original, .is_connected = true,
           .heard_ns = now_ns);
    EXPECT(ACCEPT, .claimant = original, .holder = rejoining, .is_connected = true,
           .heard_ns = now_ns);
    EXPECT(ACCEPT, .claimant = rejoining, .holder = original, .is_connected = true);
}

Test(peer_claim, a_node_that_joins_keeps_only_a_connected_holder_that_takes_part)
{
    const struct peer_process with_loss = {5, MEMBER, {.intent = PEER_INTENT_ACCEPT_LOSS}};
    seat.member_id = RAFT_NONE;
    EXPECT(WAIT, .claimant = rejoining, .holder = with_loss, RUNS);
    EXPECT(ACCEPT, .claimant = restarted, .holder = original, RUNS);
    EXPECT(ACCEPT, .claimant = rejoining, .holder = rejoining, RUNS);
    EXPECT(ACCEPT, .claimant = rejoining, .holder = original, .heard_ns = now_ns);
}

/* ---- the rival's states ---- */

static void refute(struct peer_process rival, struct peer_process member)
{
    EXPECT(CHECK, .claimant = rival, .holder = member, .is_connected = true, .is_at_home = true,
           SETTLED);
    cr_assert_eq(seat.rival.state, PEER_RIVAL_CHECKING);
    EXPECT(ACCEPT, .claimant = member, .holder = member, .was_dialed = true);
    cr_assert_eq(seat.rival.state, PEER_RIVAL_REFUTED);
}

Test(peer_claim, a_member_that_has_moved_does_not_refute_itself)
{
    EXPECT(CHECK, .claimant = restarted, .holder = original);
    EXPECT(ACCEPT, .claimant = restarted, .holder = original, .is_unreachable = true);
    EXPECT(ACCEPT, .claimant = restarted, .holder = restarted, .was_dialed = true);
    cr_assert_eq(seat.rival.state, PEER_RIVAL_NONE);
    EXPECT(ACCEPT, .claimant = restarted, .holder = restarted, RUNS);
}

Test(peer_claim, a_late_hello_of_a_dead_process_does_not_lock_out_its_successor)
{
    EXPECT(CHECK, .claimant = restarted, .holder = original);
    EXPECT(ACCEPT, .claimant = original, .holder = original);
    EXPECT(ACCEPT, .claimant = restarted, .holder = original, .is_unreachable = true);
}

Test(peer_claim, an_answer_of_another_raft_id_does_not_lock_out_the_member)
{
    const struct peer_process removed = {5, MEMBER - 1, AT(60, 3)};
    EXPECT(CHECK, .claimant = restarted, .holder = original, SETTLED);
    EXPECT(ACCEPT, .claimant = removed, .holder = original, .was_dialed = true, SETTLED);
    EXPECT(ACCEPT, .claimant = restarted, .holder = removed, RUNS, SETTLED);
}

Test(peer_claim, a_refuted_copy_does_not_hold_up_a_restart_of_the_member)
{
    refute(elsewhere, original);
    EXPECT(WAIT, .claimant = restarted, .holder = original, RUNS, .is_at_holder = true);
    EXPECT(ACCEPT, .claimant = restarted, .holder = original, .is_at_holder = true);
}

Test(peer_claim, a_copy_with_the_members_host_name_does_not_slip_in_during_its_check)
{
    EXPECT(CHECK, .claimant = elsewhere, .holder = original, RUNS, .is_at_holder = true);
    EXPECT(WAIT, .claimant = elsewhere, .holder = original, .is_at_holder = true);
    now_ns += PEER_CLAIM_SILENCE_NS;
    EXPECT(ACCEPT, .claimant = restarted, .holder = original, .is_at_holder = true);
}

Test(peer_claim, neither_a_slow_dial_nor_a_one_way_firewall_gives_the_name_to_a_copy)
{
    EXPECT(CHECK, .claimant = elsewhere, .holder = original, RUNS);
    now_ns += PEER_CLAIM_SILENCE_NS;
    EXPECT(WAIT, .claimant = elsewhere, .holder = original);
    EXPECT(WAIT, .claimant = elsewhere, .holder = original, RUNS, .is_unreachable = true);
}

Test(peer_claim, a_node_that_has_just_booted_dials_the_member_before_it_accepts_a_stranger)
{
    now_ns = NS_PER_S;
    EXPECT(CHECK, .claimant = elsewhere);
    now_ns += PEER_CLAIM_SILENCE_NS;
    EXPECT(WAIT, .claimant = elsewhere);
}

Test(peer_claim, an_answer_displaces_a_connected_member_only_at_its_address)
{
    EXPECT(WAIT, .claimant = elsewhere, .holder = original, RUNS, .was_dialed = true,
           .is_at_home = true);
    EXPECT(ACCEPT, .claimant = restarted, .holder = original, RUNS, .was_dialed = true,
           .is_at_holder = true);
}

Test(peer_claim, a_name_is_called_taken_only_while_its_member_is_connected)
{
    EXPECT(TAKEN, .claimant = new_disk, .holder = original, RUNS, SETTLED);
    EXPECT(CHECK, .claimant = new_disk, .holder = original, .heard_ns = now_ns, SETTLED);
}

Test(peer_claim, a_node_that_rejoins_is_not_called_a_copy_after_the_member_has_died)
{
    refute(rejoining, original);
    EXPECT(WAIT, .claimant = rejoining, .holder = original);
    cr_assert_not(peer_claim_calls_copy(PEER_RULING_WAIT, &rejoining.log));
    now_ns += PEER_CLAIM_SILENCE_NS;
    EXPECT(ACCEPT, .claimant = rejoining, .holder = original, .is_connected = true,
           .is_unreachable = true);
}

Test(peer_claim, a_node_that_is_unsure_of_the_members_lets_a_rejoining_successor_wait)
{
    const struct peer_process successor = {5, MEMBER + 1, {.intent = PEER_INTENT_REJOIN}};
    EXPECT(WAIT, .claimant = successor, .holder = original, RUNS, .is_at_home = true);
    EXPECT(WAIT, .claimant = successor, .holder = original, RUNS, .is_committed = true);
    EXPECT(TAKEN, .claimant = successor, .holder = original, RUNS, SETTLED);
}

Test(peer_claim, a_holder_that_only_waits_gives_way_to_a_new_disk_after_a_check)
{
    EXPECT(CHECK, .claimant = new_disk, .holder = other_disk, RUNS, SETTLED);
    EXPECT(WAIT, .claimant = new_disk, .holder = other_disk, RUNS, SETTLED);
    now_ns += PEER_CLAIM_SILENCE_NS;
    EXPECT(ACCEPT, .claimant = new_disk, .holder = other_disk, RUNS, SETTLED);
}

/* Any other log would stop elections for no reason. */
Test(peer_claim, only_a_log_that_waits_and_may_be_the_members_counts_as_newer)
{
    const struct peer_process removed = {5, MEMBER - 1, AT(70, 3)}, newest = {6, MEMBER, AT(60, 3)};
    EXPECT(ACCEPT, .claimant = original, .is_at_home = true);
    EXPECT(TAKEN, .claimant = removed, .holder = elsewhere, RUNS, SETTLED);
    cr_assert_eq(peer_claim_newer_rival(&seat, &elsewhere, now_ns).index, 0);
    EXPECT(CHECK, .claimant = original, .holder = elsewhere, RUNS);
    EXPECT(WAIT, .claimant = newest, .holder = elsewhere, RUNS);
    cr_assert_eq(peer_claim_newer_rival(&seat, &elsewhere, now_ns).index, 60);
    cr_assert_eq(peer_claim_newer_rival(&seat, &new_disk, now_ns).index, 0);
}

/* ---- with a record ---- */

Test(peer_claim, the_record_does_not_bind_a_new_disk)
{
    seat.record = (struct member_record){original.start_id, {51, 3}};
    EXPECT(ACCEPT, .claimant = new_disk, .holder = original, .is_unreachable = true, SETTLED);
}

Test(peer_claim, a_holder_that_has_become_outdated_keeps_nobody_out)
{
    seat.record = (struct member_record){original.start_id, {45, 3}};
    EXPECT(ACCEPT, .claimant = restarted, .holder = elsewhere, RUNS);
}

Test(peer_claim, the_start_id_of_the_run_is_not_enough_to_displace_the_member)
{
    const struct peer_process other = {original.start_id, MEMBER + 1, AT(50, 3)};
    seat.record = (struct member_record){original.start_id, {45, 3}};
    EXPECT(TAKEN, .claimant = other, .holder = restarted, RUNS, SETTLED);
}

Test(peer_claim, an_outdated_process_learns_why_it_is_refused)
{
    cr_assert(peer_claim_calls_copy(PEER_RULING_OUTDATED, &elsewhere.log));
    cr_assert(peer_claim_calls_copy(PEER_RULING_ELSEWHERE, &rejoining.log));
}

Test(peer_claim, a_start_below_min_log_end_is_outdated_at_any_address)
{
    struct peer_process process = {5, MEMBER, AT(900, 2)}; /* a long tail that was overridden */
    seat.record = (struct member_record){original.start_id, {51, 3}};
    EXPECT(OUTDATED, .claimant = process, .is_unreachable = true, .is_at_home = true);
    process.log.start = (struct wal_entry_id){50, 3};
    process.log.end = (struct wal_entry_id){60, 3};
    EXPECT(OUTDATED, .claimant = process, .was_dialed = true);
    process.log.start.index = 51;
    EXPECT(ACCEPT, .claimant = process, .was_dialed = true);
}

Test(peer_claim, the_recorded_run_displaces_a_holder)
{
    const struct peer_process holder = {5, MEMBER, AT(60, 3)};
    struct peer_process run = original;
    run.log.end.index = 51;
    seat.record = (struct member_record){original.start_id, {51, 3}};
    EXPECT(ACCEPT, .claimant = run, .holder = holder, .is_connected = true, .heard_ns = now_ns);
    cr_assert_not(peer_claim_is_outdated(&seat, &original));
    seat.record = (struct member_record){holder.start_id, {61, 3}};
    cr_assert(peer_claim_is_outdated(&seat, &original));
}

Test(peer_claim, only_a_leader_hears_a_run_whose_log_ends_before_min_log_end)
{
    struct peer_process run = original;
    seat.record = (struct member_record){run.start_id, {51, 3}};
    EXPECT(WAIT, .claimant = run, .holder = run, .is_at_home = true, SETTLED);
    now_ns += PEER_CLAIM_SILENCE_NS;
    EXPECT(REVERTED, .claimant = run, .holder = run, .was_dialed = true);
    cr_assert_not(peer_claim_calls_copy(PEER_RULING_REVERTED, &run.log));
    EXPECT(ACCEPT, .claimant = run, .holder = run, .is_for_leader = true);
    run.log.intent = PEER_INTENT_ACCEPT_LOSS;
    EXPECT(ACCEPT, .claimant = run, .holder = run);
}

Test(peer_claim, a_run_with_an_old_hello_passes_at_its_next_one)
{
    struct peer_process run = original;
    for (uint64_t min_log_end = 51; min_log_end <= 52; min_log_end++, now_ns += 60 * NS_PER_S) {
        seat.record = (struct member_record){run.start_id, {min_log_end, 3}};
        EXPECT(WAIT, .claimant = run, .holder = run);
        run.log.end.index = min_log_end;
        EXPECT(ACCEPT, .claimant = run, .holder = run);
    }
}

Test(peer_claim, an_accepted_loss_overrides_min_log_end_but_not_the_holder)
{
    struct peer_process process = elsewhere;
    process.log.intent = PEER_INTENT_ACCEPT_LOSS;
    seat.record = (struct member_record){original.start_id, {51, 3}};
    EXPECT(CHECK, .claimant = process, .holder = original, .is_connected = true);
    EXPECT(ACCEPT, .claimant = process, .holder = original, .is_unreachable = true);
}
