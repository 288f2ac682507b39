/* No index that the core hands out stops on a filler (I13). */
#include <criterion/criterion.h>

#include "tests/unit/core/node.h"

static struct node node;
/* A term's first entry, a command, and a merged pipeline of three calls. */
static const struct raft_entry entries[] = {
    {1, 0, NULL}, {1, 100, NULL}, {1, 0, NULL}, {1, 0, NULL}, {1, 100, NULL}};

static void fillers_new(void)
{
    node_new(&node, 3);
}

static void fillers_free(void)
{
    node_free(&node);
}

TestSuite(fillers, .init = fillers_new, .fini = fillers_free);

/* Receives the entries after `prev`, up to `last`. */
static void receive(uint64_t prev, uint64_t last, uint64_t commit)
{
    const struct raft_message append =
        node_append(2, 1, prev, prev > 0, entries + prev, (uint32_t)(last - prev), commit);
    cr_assert_eq(node_receive(&node, &append), 0);
}

Test(fillers, a_leader_commits_them_with_their_entry)
{
    static const uint32_t bytes[] = {100, 0, 0, 100};
    node_start(&node);
    node_lead(&node);
    const uint64_t first = raft_last_index(node.raft) + 1;
    node_propose_sizes(&node, bytes, 4);
    node_persist(&node);
    node_ack(&node, 2, first + 2);
    cr_assert_eq(raft_committed_index(node.raft), first);
    node_ack(&node, 2, first + 3);
    cr_assert_eq(node.update.commit_index, first + 3);
}

Test(fillers, a_follower_waits_for_the_rest_of_a_split_append)
{
    node_start(&node);
    receive(0, 4, 5);
    node_persist(&node);
    cr_assert_eq(node.update.commit_index, 2);
    cr_assert_eq(node.update.announced_index, 2);
    receive(4, 5, 5);
    cr_assert_eq(node.update.announced_index, 5);
    cr_assert_eq(node.update.commit_index, 2, "the disk still ends on a filler");
    node_persist(&node);
    cr_assert_eq(node.update.commit_index, 5);
}

Test(fillers, the_next_term_commits_those_whose_entry_was_lost)
{
    static const struct raft_entry first_of_term = {2, 0, NULL};
    node_start(&node);
    receive(0, 4, 2);
    const struct raft_message append = node_append(3, 2, 4, 1, &first_of_term, 1, 5);
    cr_assert_eq(node_receive(&node, &append), 0);
    node_persist(&node);
    cr_assert_eq(node.update.commit_index, 5);
}

Test(fillers, the_first_entry_after_a_snapshot_may_be_one)
{
    raft_free(&node.raft);
    node.options.term = node.options.base_term = 1;
    node.options.base_index = node.options.snapshot_index = 2;
    node.raft = raft_new(&node.options);
    node_start(&node);
    receive(2, 3, 5);
    node_persist(&node);
    cr_assert_eq(node.update.commit_index, 2);
}
