/* insi-raft among others: it joins, follows and is removed. */
#include <stdlib.h>

#include "base/error.h"
#include "procs/raft/wal/wal.h"
#include "tests/unit/raft/cluster.h"

TestSuite(joining, .fini = cluster_teardown, .timeout = 120);
TestSuite(following, .fini = cluster_teardown, .timeout = 120);
TestSuite(not_member, .fini = cluster_teardown, .timeout = 120);

/* ---- joining ---- */

Test(joining, a_new_node_asks_until_it_is_let_in_and_follows)
{
    cluster_start("defaultLeader: node1\n" RIG_PATIENT);
    FRIEND_WAIT(rig_lease().standing == BOARD_STANDING_WAITING);
    friend_open(CLUSTER);
    FRIEND_WAIT(friend_node.joins >= 3);
    cr_assert_not(friend_node.has_log);
    cr_assert_eq(rig_worker_of(PROC_STORAGE)->resumed, 0, "of which cluster it is is not known");
    cluster_answer_joins(PEER_VERDICT_ACCEPTED, CLUSTER);
    FRIEND_WAIT(rig_worker_of(PROC_STORAGE)->resumed == 1);
    cr_assert_eq(rig.lineage[0], CLUSTER);
    friend_append_config(3, true);
    friend_append_command(3, 1, 1000, 2);
    FRIEND_WAIT(rig_has(PROC_STORAGE, 1));
    cr_assert_eq(rig_find(PROC_STORAGE, 1)->index, 2);
    cr_assert_eq(rig_find(PROC_STORAGE, 1)->stamp_ms, 1000);
    cr_assert_eq(strcmp(rig_lease().leader, "node1"), 0);
    cr_assert_eq(rig_lease().standing, BOARD_STANDING_MEMBER);
    cr_assert_eq(rig_lease().commit_index, 2);
    FRIEND_WAIT(rig.gateway.term == 3);
}

Test(joining, messages_before_it_is_let_in_do_not_count)
{
    cluster_start("defaultLeader: node1\n" QUICK);
    friend_open(CLUSTER);
    FRIEND_WAIT(friend_node.joins >= 1 && friend_is_up());
    friend_lead(3, 0);
    unsigned joins = friend_node.joins;
    FRIEND_WAIT(friend_node.joins >= joins + 2);
    cr_assert_eq(friend_node.replies, 0);
    cr_assert_eq(rig_lease().term, 0);
}

Test(joining, a_joined_node_belongs_to_its_cluster_after_a_restart)
{
    cluster_follow();
    LEAD_WAIT(rig_applied_index(PROC_STORAGE) == 1);
    rig_kill();
    FRIEND_WAIT(!friend_is_up());
    rig_start();
    FRIEND_WAIT(friend_is_up());
    friend_append_command(3, 1, 1000, 2);
    LEAD_WAIT(rig_has(PROC_STORAGE, 1));
    cr_assert_eq(rig_logged("event=cluster_joined"), 1);
}

/* ---- following ---- */

Test(following, proposals_are_passed_on_to_the_leader_and_answered_by_the_own_worker)
{
    cluster_follow();
    uint64_t sequence = rig_propose(PROC_STORAGE, 10);
    LEAD_WAIT(friend_node.forwards == 1);
    cr_assert_eq(friend_node.forward_sequence, sequence);
    cr_assert_eq(friend_node.forward_term, 3);
    friend_append_command(3, sequence, 1000, 2);
    LEAD_WAIT(rig_has(PROC_STORAGE, sequence));
    cr_assert_eq(rig.gateway.refused, 0);
}

Test(following, a_refusal_of_the_leader_reaches_the_gateway)
{
    cluster_follow();
    uint64_t sequence = rig_propose(PROC_STORAGE, 10);
    LEAD_WAIT(friend_node.forwards == 1);
    const struct peer_forward_refused others = {RIG_SESSION + 1, sequence, E_BUSY};
    const struct peer_forward_refused refused = {RIG_SESSION, sequence, E_STORAGE_FULL};
    peer_forward_refused_pack(friend_begin(PEER_FORWARD_REFUSED), &others);
    friend_end();
    peer_forward_refused_pack(friend_begin(PEER_FORWARD_REFUSED), &refused);
    friend_end();
    LEAD_WAIT(rig.gateway.refused == 1);
    cr_assert_eq(rig.gateway.refused_error, E_STORAGE_FULL);
    cr_assert_eq(rig.gateway.refused_sequence, sequence);
}

Test(following, a_refusal_reaches_the_gateway_under_each_of_its_sessions)
{
    cluster_follow();
    struct buf out;
    struct entry entry = {
        .sequence = 1, .part_count = 1, .parts = {{PROC_STORAGE, slice_text("x")}}};
    buf_init(&out, 1000);
    for (unsigned i = 1; i <= 3; i++) {
        entry.session = RIG_SESSION + i;
        buf_clear(&out);
        cr_assert_eq(entry_encode(&out, &entry), 0);
        rig_propose_bytes(buf_slice(&out));
    }
    LEAD_WAIT(friend_node.forwards == 3);
    for (unsigned i = 1; i <= 3; i++) {
        const struct peer_forward_refused refused = {RIG_SESSION + i, 1, E_STORAGE_FULL};
        peer_forward_refused_pack(friend_begin(PEER_FORWARD_REFUSED), &refused);
        friend_end();
        LEAD_WAIT(rig.gateway.refused == i);
        cr_assert_eq(rig.gateway.refused_session, RIG_SESSION + i);
    }
    buf_fini(&out);
}

Test(following, gateways_propose_again_when_the_leader_leads_on)
{
    cluster_follow();
    unsigned leaders = rig.gateway.leaders;
    (void)friend_begin(PEER_FORWARD_AGAIN);
    friend_end();
    LEAD_WAIT(rig.gateway.leaders == leaders + 2);
    cr_assert(rig.gateway.leader_is_known);
}

Test(following, gateways_propose_again_when_the_leader_was_out_of_reach)
{
    cluster_follow();
    unsigned leaders = rig.gateway.leaders;
    friend_close();
    FRIEND_WAIT(!rig.gateway.leader_is_known);
    friend_open(CLUSTER);
    FRIEND_WAIT(friend_is_up());
    LEAD_WAIT(rig.gateway.leader_is_known);
    cr_assert_geq(rig.gateway.leaders, leaders + 2);
}

Test(following, without_a_leader_proposals_are_refused)
{
    cluster_follow();
    friend_close();
    FRIEND_WAIT(!rig.gateway.leader_is_known);
    rig_propose(PROC_STORAGE, 10);
    FRIEND_WAIT(rig.gateway.refused == 1);
    cr_assert_eq(rig.gateway.refused_error, E_NO_LEADER);
}

Test(following, a_read_index_comes_from_the_leader)
{
    cluster_follow();
    rig_ask(1);
    rig_ask(2);
    LEAD_WAIT(friend_node.reads >= 1);
    cr_assert_eq(rig.gateway.answered, 0);
    friend_answer_read(3, 1);
    LEAD_WAIT(rig.gateway.answered == 2);
    cr_assert_eq(rig.gateway.answer_index, 1);
}

Test(following, cluster_time_comes_from_the_leader)
{
    const uint64_t ahead_ns = 1000000 * NS_PER_S;
    cluster_follow();
    while (!board_has_cluster_time(rig.board)) { /* slow answers have it ask again */
        unsigned asks = friend_node.clock_asks;
        LEAD_WAIT(friend_node.clock_asks > asks || board_has_cluster_time(rig.board));
        const struct peer_time time = {friend_node.asked_ns, CLOCK_FOLLOWED,
                                       friend_node.asked_ns + ahead_ns, clock_wall_ms()};
        peer_time_pack(friend_begin(PEER_TIME), &time);
        friend_end();
    }
    uint64_t shown_ms = board_cluster_time_ms(rig.board);
    uint64_t expected_ms = clock_boot_ms() + ahead_ns / NS_PER_MS;
    cr_assert(shown_ms < expected_ms + 10 && shown_ms + 2000 > expected_ms);
    unsigned asks = friend_node.clock_asks;
    LEAD_WAIT(friend_node.clock_asks > asks);
}

Test(following, who_belongs_to_the_cluster_is_asked_at_the_leader)
{
    cluster_follow();
    rig_ask_cluster(5);
    LEAD_WAIT(friend_node.status_asks == 1);
    struct peer_status status = {.id = friend_node.status_id,
                                 .term = 3,
                                 .leader = slice_text("node1"),
                                 .member_count = 1,
                                 .members = {{.name = slice_text("node1"),
                                              .raft_address = slice_text("a:1"),
                                              .http_address = slice_text("a:2"),
                                              .is_voter = true}}};
    const struct peer_figures figures = {1, {{FRIEND_ID, {.data_bytes = 4096}}}};
    peer_figures_pack(friend_begin(PEER_FIGURES), &figures);
    friend_end();
    peer_status_pack(friend_begin(PEER_STATUS_ANSWER), &status);
    friend_end();
    LEAD_WAIT(rig.gateway.shown == 1);
    cr_assert_eq(rig.gateway.cluster.figures[0].data_bytes, 4096);
    cr_assert_eq(rig.gateway.cluster.id, 5);
    cr_assert(rig.gateway.cluster.is_of_leader);
    cr_assert_eq(rig.gateway.cluster.member_count, 1);
    cr_assert_str_eq(rig.gateway.cluster_leader, "node1");
}

Test(following, the_leader_gets_this_nodes_figures)
{
    cluster_follow();
    board_write_data(rig.board, PROC_STORAGE, 1000);
    board_write_data(rig.board, PROC_CACHEQ, 200);
    board_write_data(rig.board, PROC_EVENTS, 30);
    LEAD_WAIT(friend_node.figures.count == 1 &&
              friend_node.figures.list[0].figures.data_bytes == 1230);
    cr_assert_eq(friend_node.figures.list[0].figures.snapshot_age_seconds, MSG_FIGURE_UNKNOWN);
}

Test(following, a_leader_that_does_not_answer_is_not_waited_for)
{
    cluster_follow();
    rig_ask_cluster(5);
    LEAD_WAIT(rig.gateway.shown == 1);
    cr_assert_not(rig.gateway.cluster.is_of_leader);
    cr_assert_eq(rig.gateway.cluster.member_count, 2);
    cr_assert_eq(rig.gateway.cluster.cluster_id.len, MSG_CLUSTER_ID_BYTES);
}

Test(following, changes_are_passed_on_and_answered_once)
{
    cluster_follow();
    rig_change(MSG_CHANGE_REMOVE, "node7", "");
    LEAD_WAIT(friend_node.changes == 1);
    struct msg_change_answer answer = {friend_node.change_id, E_NOT_FOUND, slice_text("no node7")};
    for (unsigned i = 0; i < 2; i++) {
        peer_change_answer_pack(friend_begin(PEER_CHANGE_ANSWER), &answer);
        friend_end();
    }
    LEAD_WAIT(rig.gateway.changed == 1);
    cr_assert_eq(rig.gateway.change_error, E_NOT_FOUND);
    cr_assert_str_eq(rig.gateway.change_detail, "no node7");
    rig_change(MSG_CHANGE_REMOVE, "node7", "");
    LEAD_WAIT(friend_node.changes == 2);
    friend_close();
    FRIEND_WAIT(rig.gateway.changed == 2);
    cr_assert_eq(rig.gateway.change_error, E_OUTCOME_UNKNOWN);
    FRIEND_WAIT(!rig.gateway.leader_is_known);
    rig_change(MSG_CHANGE_REMOVE, "node7", "");
    FRIEND_WAIT(rig.gateway.changed == 3);
    cr_assert_eq(rig.gateway.change_error, E_NO_LEADER);
}

static void cluster_lead_commands(uint64_t first, uint64_t last)
{
    for (uint64_t sequence = first; sequence <= last; sequence++)
        friend_append_command(3, sequence, 1000, friend_node.log_index);
    LEAD_WAIT(rig_applied_index(PROC_STORAGE) == friend_node.log_index);
}

/* Appends large entries, which together exceed a segment of the log. */
static uint64_t cluster_outgrow_log(uint64_t sequence)
{
    static char bytes[100000];
    memset(bytes, 'x', sizeof(bytes));
    for (size_t sent = 0; sent < WAL_SEGMENT_BYTES * 5 / 4; sent += sizeof(bytes)) {
        friend_append_bytes(3, sequence++, 1000, friend_node.log_index,
                            slice_of(bytes, sizeof(bytes)));
        if (sequence % 10 == 0)
            LEAD_WAIT(rig_applied_index(PROC_STORAGE) == friend_node.log_index);
    }
    return sequence;
}

/* The index of a new snapshot of the whole log. No other is being made after it. */
static uint64_t cluster_lead_to_snapshot(uint64_t *sequence)
{
    cluster_lead_commands(*sequence, *sequence + 9);
    *sequence += 10;
    rig_ask_backup(1, friend_node.log_index);
    LEAD_WAIT(rig.gateway.backup_index == friend_node.log_index);
    return rig.gateway.backup_index;
}

/* Only whole segments of the log are removed. So the files may have entries that the core has given
 * up, and it could not use a snapshot among them. */
Test(following, a_snapshot_is_asked_for_that_the_log_of_the_core_continues)
{
    struct rig_worker *storage = rig_worker_of(PROC_STORAGE);
    cluster_follow_with("defaultLeader: node1\n"
                        "raft: {electionTimeout: 60s, heartbeat: 20ms, snapshotLogSize: 1KiB}\n");
    uint64_t sequence = cluster_outgrow_log(1);
    (void)cluster_lead_to_snapshot(&sequence);
    uint64_t older = cluster_lead_to_snapshot(&sequence);
    (void)cluster_lead_to_snapshot(&sequence);
    storage->load_error = E_CORRUPT;
    storage->count = 0;
    storage->applied_index = 0;
    rig_resume(storage);
    LEAD_WAIT(friend_node.snapshots_wanted > 0);
    cr_assert_geq(friend_node.wanted_index, older);
}

/* The leader answers until the answer has arrived, because the node may repeat its question. */
static void cluster_ask(uint64_t question, uint64_t index)
{
    rig_ask(question);
    FRIEND_WAIT((friend_is_up() && friend_node.reads > 0 ? friend_answer_read(3, index) : (void)0,
                 rig.gateway.answered == question));
}

/* Gateways may wait for any worker until it has reached their read index. */
Test(following, workers_are_notified_when_they_reach_a_read_index)
{
    cluster_follow();
    struct rig_worker *cacheq = rig_worker_of(PROC_CACHEQ);
    LEAD_WAIT(cacheq->applied_index == 1);
    cluster_lead_commands(1, 10);
    uint64_t notified_index = cacheq->applied_index, commit_index = friend_node.log_index;
    cr_assert_lt(notified_index, commit_index);
    LEAD_WAIT(rig_applied_index(PROC_CACHEQ) == commit_index);
    cluster_ask(1, commit_index);
    cluster_ask(2, commit_index + 2);
    cr_assert_eq(cacheq->applied_index, notified_index, "the board already shows the first index");
    cluster_ask(3, commit_index + 5);
    cluster_lead_commands(11, 13);
    LEAD_WAIT(cacheq->applied_index >= commit_index + 2); /* whatever later reads wait for */
    cluster_lead_commands(14, 16);
    LEAD_WAIT(cacheq->applied_index >= commit_index + 5);
}

/* A new leader announces less at first than the one before it, and a raft process that has just
 * started knows nothing else. */
Test(following, no_snapshot_is_made_of_less_than_workers_have_applied)
{
    cluster_follow_with("defaultLeader: node1\n"
                        "raft: {electionTimeout: 60s, heartbeat: 20ms, snapshotLogSize: 1KiB}\n");
    cluster_lead_commands(1, 40);
    LEAD_WAIT(rig_logged("event=snapshot_made") > 0);
    rig_worker_of(PROC_STORAGE)->keeps_parts = true; /* the next is due when raft starts again */
    cluster_lead_commands(41, 80);
    rig_kill();
    unsigned resumed = rig_worker_of(PROC_STORAGE)->resumed;
    rig_start();
    friend_join(true); /* both connections are new and open */
    FRIEND_WAIT(rig_worker_of(PROC_STORAGE)->resumed > resumed);
    FRIEND_WAIT(rig_logged("event=worker_resumed") == 2 * PROC_WORKER_COUNT);
    unsigned begun = rig_logged("event=snapshot_begun");
    for (unsigned i = 0; i < 100; i++) { /* time enough to begin one */
        unsigned replies = friend_node.replies;
        friend_lead(3, friend_node.log_index - 2);
        FRIEND_WAIT(friend_node.replies > replies);
    }
    LEAD_WAIT(rig_logged("event=snapshot_begun") > begun);
    cr_assert_eq(rig_logged("event=check_failed"), 0);
}

Test(following, who_does_not_lead_yields_at_once_and_does_not_stand)
{
    cluster_follow_with("defaultLeader: node1\n" QUICK);
    rig_yield();
    LEAD_WAIT(rig.has_yielded);
    friend_join(true); /* the answer follows what it may have asked before */
    friend_node.votes = 0;
    uint64_t until_ms = clock_boot_ms() + 1000; /* several election timeouts of silence */
    FRIEND_WAIT(clock_boot_ms() >= until_ms);
    cr_assert_eq(friend_node.votes, 0);
}

/* ---- nodes that are not members ---- */

static void cluster_become_non_member(enum peer_verdict verdict, uint8_t cluster)
{
    cluster_follow_with("defaultLeader: node1\n" QUICK);
    LEAD_WAIT(rig_applied_index(PROC_STORAGE) == 1);
    cluster_answer_joins(verdict, cluster);
}

Test(not_member, a_node_that_was_removed_while_away_learns_of_it_and_stays_out)
{
    cluster_become_non_member(PEER_VERDICT_REMOVED, CLUSTER);
    FRIEND_WAIT(rig_lease().standing == BOARD_STANDING_REMOVED);
    cr_assert(friend_node.has_log);
    cr_assert_eq(rig_logged("event=node_removed"), 1);
    unsigned joins = friend_node.joins;
    FRIEND_WAIT(friend_node.joins >= joins + 2);
    cr_assert_eq(rig_logged("event=node_removed"), 1, "not with every answer");
    cr_assert_eq(rig_logged("event=node_begins_anew"), 0);
    /* The node believes a leader that counts it as a member. */
    LEAD_WAIT(rig_lease().standing == BOARD_STANDING_MEMBER);
}

Test(not_member, a_removed_node_that_is_invited_starts_over_under_another_id)
{
    cluster_become_non_member(PEER_VERDICT_REMOVED, CLUSTER);
    FRIEND_WAIT(rig_lease().standing == BOARD_STANDING_REMOVED);
    uint64_t old_id = peer_info(friend_node.node)->id;
    (void)friend_begin(PEER_INVITE);
    friend_end();
    FRIEND_WAIT(friend_node.invites == 1);
    cr_assert_eq(friend_node.invited, PEER_INVITED_STARTS);
    cr_assert_eq(rig_wait_exit(), 1);
    friend_node.answers_joins = false;
    friend_node.joins = 0;
    rig_start();
    FRIEND_WAIT(friend_node.joins > 0);
    cr_assert_not(friend_node.has_log);
    cr_assert_neq(peer_info(friend_node.node)->id, old_id);
    cr_assert_eq(rig_logged("event=log_discarded"), 1);
}

Test(not_member, a_member_does_not_throw_its_log_away_for_an_invitation)
{
    cluster_follow();
    (void)friend_begin(PEER_INVITE);
    friend_end();
    LEAD_WAIT(friend_node.invites == 1);
    cr_assert_eq(friend_node.invited, PEER_INVITED_MEMBER);
}

Test(not_member, data_of_another_cluster_keep_a_node_out)
{
    cluster_become_non_member(PEER_VERDICT_FOREIGN, 'd');
    FRIEND_WAIT(rig_lease().standing == BOARD_STANDING_FOREIGN);
    cr_assert_eq(rig_logged("event=cluster_differs"), 1);
    cr_assert_eq(rig_logged("peer_cluster=64646464646464646464646464646464"), 1);
    /* A node of its own cluster exists after all. */
    cluster_answer_joins(PEER_VERDICT_NO_LEADER, CLUSTER);
    FRIEND_WAIT(rig_lease().standing == BOARD_STANDING_MEMBER);
}
