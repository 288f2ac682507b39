/* insi-raft as the leader of others, who are played by the test (friend.h): it lets them in,
 * replicates, hands over, and does what operators want. */
#include <signal.h>
#include <stdio.h>

#include "base/error.h"
#include "procs/raft/members/group.h"
#include "procs/raft/space/cluster_space.h"
#include "tests/unit/raft/friend.h"

static void leading_teardown(void)
{
    friend_close();
    rig_fini();
}

TestSuite(leading, .fini = leading_teardown, .timeout = 120);

/* For tests that wait for an election timeout. It is still longer than a busy machine's pauses. */
#define LEADING_TIMED "# node1\nraft: {electionTimeout: 3s}\nlimits: {requestTimeout: 30s}\n"
#define LEADING_GRACE_MS 3450 /* how long a new node cannot take over after its start */

static const char *leading_config = "# node1\n" RIG_PATIENT;

static void leading_start(void)
{
    rig_init(leading_config);
    rig_start();
    rig_open_workers();
    rig_open_gateway();
    friend_open(0);
    friend_node.answers_joins = true;
    friend_node.join_answer = (struct peer_join_answer){.verdict = PEER_VERDICT_NO_CLUSTER,
                                                        .leader = slice_text("node0")};
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER && friend_is_up());
    FRIEND_WAIT(rig_applied_index(PROC_STORAGE) == RIG_BEGINNING && rig.gateway.leader_is_known);
}

/* Lets the friend in as a learner. If it acknowledges, it becomes a voter. */
static void leading_let_in(bool acknowledges)
{
    leading_start();
    friend_node.answers_appends = acknowledges;
    friend_join(false);
    cr_assert_eq(friend_node.verdict, PEER_VERDICT_ACCEPTED);
    friend_set_cluster(friend_node.join_answer.cluster);
    FRIEND_WAIT(friend_node.appends > 0);
}

static void leading_ask_status(void)
{
    unsigned shown = rig.gateway.shown;
    rig_ask_cluster(1);
    FRIEND_WAIT(rig.gateway.shown > shown);
}

static void leading_have_voter(void)
{
    leading_let_in(true);
    /* One entry adds the friend, and one promotes it. */
    FRIEND_WAIT(rig_applied_index(PROC_STORAGE) == RIG_BEGINNING + 2);
}

Test(leading, a_new_node_is_let_in_and_becomes_a_voter)
{
    leading_have_voter();
    FRIEND_WAIT(rig_worker_of(PROC_STORAGE)->is_awaited); /* the other node learns of commits */
    leading_ask_status();
    cr_assert(rig.gateway.cluster.is_of_leader);
    cr_assert_eq(rig.gateway.cluster.member_count, 2);
    cr_assert(rig.gateway.cluster.members[0].is_voter && rig.gateway.cluster.members[1].is_voter);
    cr_assert_str_eq(rig.gateway.cluster_leader, "node0");
}

Test(leading, figures_of_members_are_shown_and_passed_on)
{
    const struct peer_figures reported = {1, {{FRIEND_ID, {.data_bytes = 4096}}}};
    leading_have_voter();
    peer_figures_pack(friend_begin(PEER_FIGURES), &reported);
    friend_end();
    peer_id_pack(friend_begin(PEER_STATUS_ASK), 1);
    friend_end();
    FRIEND_WAIT(friend_node.figures.count == 2);
    cr_assert_eq(friend_node.figures.list[0].id, FRIEND_ID);
    cr_assert_eq(friend_node.figures.list[0].figures.data_bytes, 4096);
    leading_ask_status();
    cr_assert_eq(rig.gateway.cluster.figures[1].data_bytes, 4096);
}

Test(leading, who_does_not_acknowledge_stays_a_learner_and_keeps_nobody_from_writing)
{
    leading_let_in(false);
    uint64_t sequence = rig_propose(PROC_STORAGE, 10);
    FRIEND_WAIT(rig_has(PROC_STORAGE, sequence));
    leading_ask_status();
    cr_assert_eq(rig.gateway.cluster.member_count, 2);
    cr_assert(rig.gateway.cluster.members[0].is_voter != rig.gateway.cluster.members[1].is_voter);
}

Test(leading, of_two_voters_both_have_to_have_an_entry)
{
    leading_have_voter();
    friend_node.answers_appends = false;
    uint64_t sequence = rig_propose(PROC_STORAGE, 10);
    unsigned appends = friend_node.appends;
    FRIEND_WAIT(friend_node.appends > appends + 1);
    cr_assert_not(rig_has(PROC_STORAGE, sequence));
    friend_node.answers_appends = true;
    FRIEND_WAIT(rig_has(PROC_STORAGE, sequence));
}

Test(leading, what_is_passed_on_for_another_term_is_refused)
{
    leading_have_voter();
    struct buf out;
    const struct entry entry = {
        .session = 99, .sequence = 1, .part_count = 1, .parts = {{PROC_STORAGE, slice_text("x")}}};
    buf_init(&out, 1000);
    cr_assert_eq(entry_encode(&out, &entry), 0);
    struct peer_forward forward = {rig_lease().term + 1, buf_slice(&out)};
    peer_forward_pack(friend_begin(PEER_FORWARD), &forward);
    friend_end();
    FRIEND_WAIT(friend_node.forwards_refused == 1);
    cr_assert_eq(friend_node.refused_error, E_NO_LEADER);
    forward.term = rig_lease().term;
    peer_forward_pack(friend_begin(PEER_FORWARD), &forward);
    friend_end();
    FRIEND_WAIT(rig_applied_index(PROC_STORAGE) == RIG_BEGINNING + 3);
    cr_assert_eq(rig_find(PROC_STORAGE, 1)->session, 99);
    buf_fini(&out);
}

static void leading_expect_refused(uint64_t sequence)
{
    FRIEND_WAIT(rig.gateway.refused_sequence == sequence);
    cr_assert_eq(rig.gateway.refused_error, E_STORAGE_FULL);
}

/* When node0 answers the next request, it has processed the friend's earlier messages. */
static void leading_be_heard(void)
{
    unsigned answers = friend_node.times;
    peer_id_pack(friend_begin(PEER_CLOCK_ASK), 1);
    friend_end();
    FRIEND_WAIT(friend_node.times > answers);
}

static void leading_friend_lacks(uint32_t lacks)
{
    peer_space_pack(friend_begin(PEER_SPACE), lacks);
    friend_end();
    leading_be_heard();
}

Test(leading, a_nearly_full_disk_of_a_voter_refuses_what_grows)
{
    leading_have_voter();
    leading_friend_lacks(SPACE_LACKS_GROWTH);
    leading_expect_refused(rig_propose(PROC_STORAGE, 10));
    uint64_t sequence = rig_propose_delete();
    FRIEND_WAIT(rig_has(PROC_STORAGE, sequence));
    leading_friend_lacks(SPACE_LACKS_GROWTH | SPACE_LACKS_LOG);
    leading_expect_refused(rig_propose_delete());
    leading_friend_lacks(0);
    sequence = rig_propose(PROC_STORAGE, 10);
    FRIEND_WAIT(rig_has(PROC_STORAGE, sequence));
}

/* The voter frees space while another node leads, and reports that only to that leader. */
Test(leading, a_node_that_leads_again_has_forgotten_who_lacked_space)
{
    leading_config = LEADING_TIMED;
    leading_have_voter();
    leading_friend_lacks(SPACE_LACKS_GROWTH);
    leading_expect_refused(rig_propose(PROC_STORAGE, 10));
    friend_node.log_index = 3;
    friend_node.log_term = rig_lease().term;
    friend_node.grants_votes = true;
    friend_lead(friend_node.log_term + 1, 3);
    FRIEND_WAIT(rig_lease().term > friend_node.log_term + 1 &&
                rig_lease().role == BOARD_ROLE_LEADER);
    uint64_t sequence = rig_propose(PROC_STORAGE, 10);
    FRIEND_WAIT(rig_has(PROC_STORAGE, sequence));
}

/* ---- tmpfs ---- */

Test(leading, a_short_tmpfs_of_a_voter_refuses_what_grows_there)
{
    leading_have_voter();
    leading_friend_lacks(SPACE_LACKS_CACHE);
    leading_expect_refused(rig_propose(PROC_CACHEQ, 10));
    uint64_t sequence = rig_propose(PROC_STORAGE, 10);
    FRIEND_WAIT(rig_has(PROC_STORAGE, sequence));
    leading_friend_lacks(0);
    sequence = rig_propose(PROC_CACHEQ, 10);
    FRIEND_WAIT(rig_has(PROC_CACHEQ, sequence));
}

Test(leading, a_cache_without_space_here_refuses_what_grows_there)
{
    leading_start();
    board_write_lack(rig.board, PROC_CACHEQ, BOARD_LACKS_ALL);
    leading_expect_refused(rig_propose(PROC_CACHEQ, 10));
    board_write_lack(rig.board, PROC_CACHEQ, BOARD_LACKS_NOTHING);
    uint64_t sequence = rig_propose(PROC_CACHEQ, 10);
    FRIEND_WAIT(rig_has(PROC_CACHEQ, sequence));
}

Test(leading, a_voter_without_space_for_large_commands_refuses_only_these)
{
    leading_have_voter();
    leading_friend_lacks(SPACE_LACKS_LARGE << PROC_WORKER_SLOT(PROC_CACHEQ));
    leading_expect_refused(rig_propose_large(PROC_CACHEQ));
    uint64_t sequence = rig_propose_large(PROC_STORAGE);
    FRIEND_WAIT(rig_has(PROC_STORAGE, sequence));
    sequence = rig_propose(PROC_CACHEQ, 10);
    FRIEND_WAIT(rig_has(PROC_CACHEQ, sequence));
}

Test(leading, no_space_for_large_commands_here_refuses_only_these)
{
    leading_start();
    board_write_lack(rig.board, PROC_CACHEQ, BOARD_LACKS_LARGE);
    leading_expect_refused(rig_propose_large(PROC_CACHEQ));
    uint64_t sequence = rig_propose(PROC_CACHEQ, 10);
    FRIEND_WAIT(rig_has(PROC_CACHEQ, sequence));
}

static uint64_t leading_id(void)
{
    return peer_info(friend_node.node)->id;
}

static void leading_friend_limits(uint64_t own, uint64_t leaders)
{
    const struct peer_limits limits = {2, {{FRIEND_ID, own}, {leading_id(), leaders}}};
    peer_limits_pack(friend_begin(PEER_LIMITS), &limits);
    friend_end();
    leading_be_heard();
}

Test(leading, the_smallest_limit_of_the_members_counts_until_that_one_is_removed)
{
    leading_have_voter();
    board_write_node_limit(rig.board, 5000);
    FRIEND_WAIT(friend_node.limits.count == 1);
    cr_assert_eq(friend_node.limits.list[0].bytes, 5000);
    leading_friend_limits(700, 3); /* the leader knows its own better */
    FRIEND_WAIT(board_cluster_limit(rig.board) == 700);
    FRIEND_WAIT(friend_node.limits.count == 2); /* so that it knows when it leads */
    leading_friend_limits(900, 3);
    FRIEND_WAIT(board_cluster_limit(rig.board) == 900);
    rig_change(MSG_CHANGE_REMOVE, "node1", "");
    FRIEND_WAIT(board_cluster_limit(rig.board) == UINT64_MAX);
}

Test(leading, cluster_time_is_sent_to_nodes_that_ask)
{
    leading_have_voter();
    peer_id_pack(friend_begin(PEER_CLOCK_ASK), 12345);
    friend_end();
    FRIEND_WAIT(friend_node.times == 1);
    cr_assert_eq(friend_node.time.asked_ns, 12345);
    cr_assert_eq(friend_node.time.source, CLOCK_FOLLOWED);
    uint64_t shown_ms = board_cluster_time_ms(rig.board);
    uint64_t reported_ms = friend_node.time.cluster_ns / NS_PER_MS;
    cr_assert(reported_ms <= shown_ms && reported_ms + 5000 > shown_ms);
}

/* ---- operators ---- */

Test(leading, a_member_can_be_removed_and_learns_of_it)
{
    leading_have_voter();
    rig_change(MSG_CHANGE_REMOVE, "node1", "");
    FRIEND_WAIT(rig.gateway.changed == 1);
    cr_assert_eq(rig.gateway.change_error, 0, "%s", rig.gateway.change_detail);
    leading_ask_status();
    cr_assert_eq(rig.gateway.cluster.member_count, 1);
    friend_join(true);
    cr_assert_eq(friend_node.verdict, PEER_VERDICT_REMOVED);
    uint64_t sequence = rig_propose(PROC_STORAGE, 10);
    FRIEND_WAIT(rig_has(PROC_STORAGE, sequence));
}

Test(leading, an_impossible_removal_gets_an_error)
{
    leading_start();
    rig_change(MSG_CHANGE_REMOVE, "node7", "");
    FRIEND_WAIT(rig.gateway.changed == 1);
    cr_assert_eq(rig.gateway.change_error, E_NOT_FOUND);
    rig_change(MSG_CHANGE_REMOVE, "node0", "");
    FRIEND_WAIT(rig.gateway.changed == 2);
    cr_assert_eq(rig.gateway.change_error, E_CONFLICT);
    cr_assert_str_eq(rig.gateway.change_detail, "'node0' is the only voter");
}

Test(leading, an_invited_node_is_waited_for)
{
    char address[64];
    leading_start();
    snprintf(address, sizeof(address), "127.0.0.1:%u", rig.other_port);
    rig_change(MSG_CHANGE_JOIN, "node1", address);
    FRIEND_WAIT(friend_node.invites > 0);
    cr_assert_eq(rig.gateway.changed, 0);
    friend_send_join(false);
    FRIEND_WAIT(rig.gateway.changed == 1);
    cr_assert_eq(rig.gateway.change_error, 0, "%s", rig.gateway.change_detail);
    leading_ask_status();
    cr_assert_eq(rig.gateway.cluster.member_count, 2);
    rig_change(MSG_CHANGE_JOIN, "node1", address);
    FRIEND_WAIT(rig.gateway.changed == 2);
    cr_assert_eq(rig.gateway.change_error, E_CONFLICT);
}

Test(leading, a_release_that_is_too_old_is_not_let_in)
{
    char address[64];
    leading_start(); /* the cluster is at this release's level */
    friend_close();
    friend_node.is_old = true;
    friend_open(0);
    FRIEND_WAIT(friend_is_up());
    friend_join(false);
    cr_assert_eq(friend_node.verdict, PEER_VERDICT_OLD);
    cr_assert(group_is_cluster(friend_node.join_answer.cluster),
              "else it would found another cluster");
    cr_assert_eq(rig_logged("event=peer_refused fault=old peer=node1"), 1);
    snprintf(address, sizeof(address), "127.0.0.1:%u", rig.other_port);
    rig_change(MSG_CHANGE_JOIN, "node1", address);
    FRIEND_WAIT(rig.gateway.changed == 1);
    cr_assert_eq(rig.gateway.change_error, E_CONFLICT);
    cr_assert_eq(friend_node.invites, 0, "it would throw its data away for nothing");
    leading_ask_status();
    cr_assert_eq(rig.gateway.cluster.member_count, 1);
}

Test(leading, a_node_that_cannot_join_is_reported)
{
    leading_start();
    rig_change(MSG_CHANGE_JOIN, "node1", "nonsense");
    FRIEND_WAIT(rig.gateway.changed == 1);
    cr_assert_eq(rig.gateway.change_error, E_BAD_COMMAND);
    peer_invite_answer_pack(friend_begin(PEER_INVITE_ANSWER), PEER_INVITED_FOREIGN);
    friend_end(); /* nobody asked */
    rig_change(MSG_CHANGE_JOIN, "node1", "127.0.0.1:9");
    FRIEND_WAIT(friend_node.invites > 0); /* where it is known to be */
    peer_invite_answer_pack(friend_begin(PEER_INVITE_ANSWER), PEER_INVITED_FOREIGN);
    friend_end();
    FRIEND_WAIT(rig.gateway.changed == 2);
    cr_assert_eq(rig.gateway.change_error, E_CONFLICT);
    rig_change(MSG_CHANGE_JOIN, "node7", "127.0.0.1:9");
    FRIEND_WAIT(rig.gateway.changed == 3);
    cr_assert_eq(rig.gateway.change_error, E_NO_LEADER);
    cr_assert_str_eq(rig.gateway.change_detail, "'node7' cannot be reached at 127.0.0.1:9");
}

Test(leading, leadership_that_is_not_taken_over_stays)
{
    leading_config = LEADING_TIMED;
    leading_have_voter();
    rig_change(MSG_CHANGE_TRANSFER, "node1", "");
    FRIEND_WAIT(friend_node.timeouts == 1);
    unsigned leaders = rig.gateway.leaders;
    rig_propose(PROC_STORAGE, 10);
    FRIEND_WAIT(rig.gateway.refused == 1);
    FRIEND_WAIT(rig.gateway.changed == 1);
    cr_assert_eq(rig.gateway.change_error, E_CONFLICT);
    FRIEND_WAIT(rig.gateway.leaders == leaders + 2); /* propose again */
    FRIEND_WAIT(friend_node.agains == 1);
    cr_assert_eq(rig_lease().role, BOARD_ROLE_LEADER);
    rig_change(MSG_CHANGE_TRANSFER, "node0", "");
    FRIEND_WAIT(rig.gateway.changed == 2);
    cr_assert_eq(rig.gateway.change_error, 0);
}

Test(leading, leadership_that_is_taken_over_is_reported)
{
    leading_config = LEADING_TIMED;
    leading_have_voter();
    uint64_t term = rig_lease().term;
    rig_change(MSG_CHANGE_TRANSFER, "node1", "");
    FRIEND_WAIT(friend_node.timeouts == 1);
    friend_node.log_index = 3;
    friend_node.log_term = term;
    friend_lead(term + 1, 3);
    FRIEND_WAIT(rig.gateway.changed == 1);
    cr_assert_eq(rig.gateway.change_error, 0, "%s", rig.gateway.change_detail);
    cr_assert_eq(strcmp(rig_lease().leader, "node1"), 0);
}

Test(leading, a_leader_hands_over_before_the_node_stops)
{
    leading_config = LEADING_TIMED;
    leading_have_voter();
    uint64_t until_ms = clock_boot_ms() + LEADING_GRACE_MS;
    FRIEND_WAIT(clock_boot_ms() >= until_ms);
    rig_yield();
    FRIEND_WAIT(friend_node.timeouts == 1);
    cr_assert_not(rig.has_yielded);
    friend_node.log_index = 3;
    friend_node.log_term = rig_lease().term;
    friend_lead(rig_lease().term + 1, 3);
    FRIEND_WAIT(rig.has_yielded);
    cr_assert_eq(rig_stop(SIGTERM), 0);
}

/* A disk was lost: the same name, and another id. */
Test(leading, a_member_that_comes_back_as_another_takes_its_own_place)
{
    leading_config = LEADING_TIMED;
    leading_let_in(false);
    friend_close();
    friend_open_as(0, FRIEND_ID + 1);
    FRIEND_WAIT(friend_is_up());
    uint64_t asked_ms = 0;
    while (rig_logged("event=member_added member=node1") < 2) {
        if (clock_boot_ms() > asked_ms + 100) {
            friend_send_join(false);
            asked_ms = clock_boot_ms();
        }
        friend_turn();
    }
    cr_assert_eq(rig_logged("event=member_replaced"), 1);
    leading_ask_status();
    cr_assert_eq(rig.gateway.cluster.member_count, 2);
}
