/* A leader that contradicts committed entries, wherever they are and whatever proves them. */
#include <criterion/criterion.h>

#include "tests/unit/core/node.h"

static struct node node;

static void conflict_free(void)
{
    node_free(&node);
}

TestSuite(conflict, .fini = conflict_free);

/* The entries up to 10 are cut, and end in term 2. Those up to 20 are of term 3. */
static void follower_start(uint64_t snapshot_index)
{
    node_free(&node);
    node_new(&node, 3);
    node.options.term = 3;
    node.options.base_index = 10;
    node.options.base_term = 2;
    node.options.snapshot_index = snapshot_index;
    raft_free(&node.raft);
    node.raft = raft_new(&node.options);
    for (uint64_t index = 11; index <= 20; index++)
        raft_load(node.raft, index, &(struct raft_entry){.term = 3, .bytes = 100});
    node_start(&node);
}

/* What a leader of term 5 has at an index, against a follower with a snapshot at 15. */
static const struct {
    uint64_t index, term;
    bool is_conflict;
} claims[] = {{5, 1, false}, {5, 2, false}, {5, 3, true},   {10, 1, true}, {10, 2, false},
              {10, 5, true}, {15, 2, true}, {15, 3, false}, {15, 5, true}, {16, 5, false},
              {16, 2, true}, {30, 2, true}, {30, 3, false}, {30, 5, false}};

static void expect_claim(size_t number)
{
    const bool is_conflict = claims[number].is_conflict;
    cr_assert_eq(node.update.damage, is_conflict ? RAFT_DAMAGE_CONFLICT : RAFT_DAMAGE_NONE,
                 "claim %zu", number);
    cr_assert(!is_conflict || (raft_last_index(node.raft) == 20 && !node.update.install));
}

Test(conflict, is_found_in_a_heartbeat_and_in_a_snapshot)
{
    for (size_t i = 0; i < sizeof(claims) / sizeof(claims[0]); i++) {
        follower_start(15);
        struct raft_message message =
            node_append(2, 5, claims[i].index, claims[i].term, NULL, 0, 0);
        cr_assert_eq(node_receive(&node, &message), 0);
        expect_claim(i);

        follower_start(15);
        const struct raft_event event = {
            .kind = RAFT_EVENT_SNAPSHOT_RECEIVED,
            .now_ns = node.now_ns,
            .snapshot_received = {2, 5, claims[i].index, claims[i].term, &node.options.config, 1}};
        cr_assert_eq(raft_step(node.raft, &event, &node.update), 0);
        expect_claim(i);
    }
}

Test(conflict, is_found_in_entries_below_the_cut)
{
    const struct raft_entry entries[] = {{.term = 2}, {.term = 5}};
    struct raft_message message = node_append(2, 5, 4, 1, entries, 2, 0);
    follower_start(10);
    node_receive(&node, &message);
    cr_assert_eq(node.update.damage, RAFT_DAMAGE_CONFLICT);
}

Test(conflict, needs_proof_that_the_entry_was_committed)
{
    const struct raft_entry entry = {.term = 5};
    struct raft_message message = node_append(2, 5, 14, 3, &entry, 1, 0);
    follower_start(14);
    node_receive(&node, &message);
    cr_assert(node.update.truncated && node.update.damage == RAFT_DAMAGE_NONE);
    follower_start(15);
    node_receive(&node, &message);
    cr_assert(!node.update.truncated && node.update.damage == RAFT_DAMAGE_CONFLICT);
}

Test(conflict, is_not_with_the_leader_of_an_old_term)
{
    struct raft_message message = node_append(2, 2, 15, 2, NULL, 0, 0);
    follower_start(15);
    node_receive(&node, &message);
    cr_assert_eq(node.update.damage, RAFT_DAMAGE_NONE);
}

Test(conflict, no_commit_is_handed_on_before_its_term_is_on_the_disk)
{
    struct raft_message message = node_append(2, 5, 20, 3, NULL, 0, 20);
    follower_start(10);
    node_receive(&node, &message);
    cr_assert_eq(node.update.commit_index, 10);
    node_persist(&node);
    cr_assert_eq(node.update.commit_index, 20);
}

Test(conflict, a_leader_shows_where_its_terms_began_before_it_sends_a_snapshot)
{
    node_new(&node, 3);
    node_load(&node, 2, 4);
    node_start(&node);
    node_lead(&node);
    node_propose(&node, 5);
    node_persist(&node);
    node_ack(&node, 2, 10);
    node_apply(&node, 10);
    const struct raft_event made = {
        .kind = RAFT_EVENT_SNAPSHOT_MADE, .now_ns = node.now_ns, .snapshot_made = {10, 10}};
    const struct raft_event up = {
        .kind = RAFT_EVENT_PEER, .now_ns = node.now_ns, .peer = {.id = 3, .up = true}};
    cr_assert_eq(raft_step(node.raft, &made, &node.update), 0);
    cr_assert_eq(raft_step(node.raft, &up, &node.update), 0);
    cr_assert_eq(node.update.snapshot_peer_count, 1);
    const struct raft_message *sent = node.update.messages;
    cr_assert(sent[0].append.prev_index == 1 && sent[0].append.prev_term == 2);
    cr_assert(sent[1].append.prev_index == 5 && sent[1].append.prev_term == node.update.term);
    cr_assert(sent[0].append.round == 0 && sent[1].append.round == 0);
}
