/* Who may found a cluster: the rules of founding.h, with answers and times of the test's choice. */
#include "procs/raft/members/founding.h"
#include "tests/unit/raft/peer_nodes.h"

#define START_NS (1000 * NS_PER_S)
#define ASK_NS (NS_PER_S / 4)

static struct founding founding;

TestSuite(founders, .fini = nodes_fini, .timeout = 60);

/* node0 of three, connected with the others, which belong to these clusters (NULL: to none). */
static void founders_meet(const char *first, const char *second, bool is_default, bool is_forced)
{
    nodes_init(3, NULL);
    node_open(0, NULL);
    node_open(1, first);
    node_open(2, second);
    NODES_WAIT(node_is_up(0, 1) && node_is_up(0, 2));
    founding = (struct founding){.config = &nodes.list[0].config,
                                 .node = "node0",
                                 .peers = nodes.list[0].peers,
                                 .is_default = is_default,
                                 .is_forced = is_forced,
                                 .since_ns = START_NS};
}

/* A node without a cluster answers. leader: the node that is to found one. */
static void founders_answer(unsigned node, enum peer_verdict verdict, const char *leader,
                            uint64_t now_ns)
{
    const struct peer_join_answer answer = {.verdict = verdict, .leader = slice_text(leader)};
    founding_note(&founding, node_peer(0, node), &answer, now_ns);
}

Test(founders, the_default_leader_needs_every_node)
{
    founders_meet(NULL, NULL, true, false);
    cr_assert_eq(founding_missing(&founding, START_NS), 6);
    founders_answer(1, PEER_VERDICT_NO_CLUSTER, "node0", START_NS);
    cr_assert_eq(founding_missing(&founding, START_NS), 4);
    cr_assert_not(founding_is_due(&founding, START_NS + FOUNDING_FRESH_NS - 1));
    founders_answer(2, PEER_VERDICT_NO_CLUSTER, "node0", START_NS);
    cr_assert(founding_is_due(&founding, START_NS));
}

Test(founders, an_old_answer_does_not_count)
{
    founders_meet(NULL, NULL, true, false);
    founders_answer(1, PEER_VERDICT_NO_CLUSTER, "node0", START_NS);
    founders_answer(2, PEER_VERDICT_NO_CLUSTER, "node0", START_NS + FOUNDING_FRESH_NS);
    cr_assert_not(founding_is_due(&founding, START_NS + FOUNDING_FRESH_NS));
    founders_answer(1, PEER_VERDICT_NO_CLUSTER, "node0", START_NS + FOUNDING_FRESH_NS);
    cr_assert(founding_is_due(&founding, START_NS + FOUNDING_FRESH_NS));
}

Test(founders, a_node_that_was_started_again_with_data_is_noticed)
{
    founders_meet(NULL, NULL, true, false);
    founders_answer(1, PEER_VERDICT_NO_CLUSTER, "node0", START_NS);
    node_close(1);
    NODES_WAIT(!node_is_up(0, 1));
    founders_answer(2, PEER_VERDICT_NO_CLUSTER, "node0", START_NS);
    cr_assert_not(founding_is_due(&founding, START_NS), "its answer went with its connection");
    node_open(1, "c"); /* its disk is mounted now */
    NODES_WAIT(node_is_up(0, 1));
    cr_assert_not(founding_is_due(&founding, START_NS));
    cr_assert_eq(founding_member(&founding), node_peer(0, 1));
}

Test(founders, nobody_founds_beside_a_node_that_is_too_old_to_be_asked)
{
    founders_meet(nullptr, nullptr, true, true);
    cr_assert(founding_is_due(&founding, START_NS + FOUNDING_GRACE_NS));
    node_close(1);
    nodes.list[1].level = INSI_LOWEST_LEVEL - 1;
    node_open(1, "c");
    NODES_WAIT(peers_too_old(founding.peers));
    cr_assert_not(founding_is_due(&founding, START_NS + FOUNDING_GRACE_NS));
    node_close(1);
    NODES_WAIT(founding_is_due(&founding, START_NS + FOUNDING_GRACE_NS));
}

Test(founders, nobody_founds_while_a_node_belongs_to_a_cluster)
{
    founders_meet(NULL, "c", true, true);
    founders_answer(1, PEER_VERDICT_NO_CLUSTER, "node0", START_NS);
    founders_answer(2, PEER_VERDICT_NO_CLUSTER, "node0", START_NS);
    cr_assert_not(founding_is_due(&founding, START_NS));
    cr_assert_not(founding_is_due(&founding, START_NS + 10 * FOUNDING_GRACE_NS));
    cr_assert_eq(founding_member(&founding), node_peer(0, 2));
}

Test(founders, found_does_without_silent_nodes_after_a_while)
{
    founders_meet(NULL, NULL, false, true);
    founders_answer(1, PEER_VERDICT_NO_CLUSTER, "node1", START_NS);
    founders_answer(2, PEER_VERDICT_NO_CLUSTER, "node1", START_NS);
    cr_assert_not(founding_is_due(&founding, START_NS + FOUNDING_GRACE_NS - 1));
    cr_assert(founding_is_due(&founding, START_NS + FOUNDING_GRACE_NS));
    founding.is_forced = false;
    cr_assert_not(founding_is_due(&founding, START_NS + FOUNDING_GRACE_NS), "it is no founder");
}

Test(founders, files_that_name_other_default_leaders_found_nothing)
{
    founders_meet(NULL, NULL, true, false);
    founders_answer(1, PEER_VERDICT_NO_CLUSTER, "node1", START_NS);
    founders_answer(2, PEER_VERDICT_NO_CLUSTER, "node0", START_NS);
    cr_assert_not(founding_is_due(&founding, START_NS));
    cr_assert_eq(founding_missing(&founding, START_NS), 2);
}

Test(founders, of_several_with_found_the_smaller_name_goes_first)
{
    uint64_t now_ns = START_NS + FOUNDING_GRACE_NS;
    founders_meet(NULL, NULL, true, true);
    founders_answer(1, PEER_VERDICT_WAIT, "node1", now_ns);
    founders_answer(2, PEER_VERDICT_WAIT, "node2", now_ns);
    cr_assert_not(founding_is_due(&founding, now_ns - ASK_NS), "not at once: they may be faster");
    cr_assert(founding_is_due(&founding, now_ns));
    founding.node = "node3"; /* as that one judges */
    founding.is_default = false;
    founders_answer(1, PEER_VERDICT_WAIT, "node1", now_ns);
    cr_assert_not(founding_is_due(&founding, now_ns));
    cr_assert(founding_is_due(&founding, now_ns + FOUNDING_FRESH_NS), "that node is gone");
}

Test(founders, a_node_without_a_cluster_names_the_node_that_is_to_found_one)
{
    struct peer_join_answer answer = {.verdict = PEER_VERDICT_NO_CLUSTER};
    founders_meet(NULL, NULL, true, false);
    founding.node = "node2";
    founding_answer(&founding, &answer);
    cr_assert_eq(answer.verdict, PEER_VERDICT_NO_CLUSTER);
    cr_assert(slice_equal(answer.leader, slice_text("node0")), "defaultLeader");
    founding.is_forced = true;
    founding_answer(&founding, &answer);
    cr_assert_eq(answer.verdict, PEER_VERDICT_WAIT);
    cr_assert(slice_equal(answer.leader, slice_text("node2")));
}
