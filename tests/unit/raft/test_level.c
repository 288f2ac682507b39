/* The cluster's level: when the leader raises it, what the log says of it, and how a node whose
 * release is too old is kept out. Node 0 is the one under test. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/error.h"
#include "base/os/path.h"
#include "base/version.h"
#include "ipc/entry.h"
#include "procs/raft/members/level.h"
#include "shm/pages/standing.h"
#include "tests/unit/raft/peer_nodes.h"

static struct group group;
static struct level level;
static struct board *board;
static char folder[64], board_path[96];
static unsigned proposals;
static uint32_t proposed; /* the last one */

static void on_propose(void *, struct slice bytes)
{
    struct entry entry;
    cr_assert_eq(entry_decode(&entry, bytes), 0);
    cr_assert_eq(entry.session, 0);
    cr_assert_eq(entry.part_count, PROC_WORKER_COUNT);
    proposals++;
    proposed = entry.level;
}

static void on_turn(void *)
{
    if (level.options.group)
        level_turn(&level, 0);
}

/* Three members, the last one a learner; nobody else is there yet. */
static void start(void)
{
    strcpy(folder, "/tmp/insi-level-XXXXXX");
    cr_assert_not_null(mkdtemp(folder));
    snprintf(board_path, sizeof(board_path), "%s/board", folder);
    cr_assert_eq(board_create(board_path), 0);
    cr_assert_eq(board_open(&board, board_path, true), 0);
    nodes_init(3, NULL);
    node_open(0, "c");
    group = (struct group){.raft_id = 100, .role = RAFT_LEADER, .members.count = 3};
    for (unsigned i = 0; i < 3; i++) {
        group.members.list[i].id = 100 + i;
        group.members.list[i].voter = i < 2;
    }
    const struct level_options options = {.group = &group,
                                          .peers = nodes.list[0].peers,
                                          .board = board,
                                          .loop = nodes.loop,
                                          .propose = on_propose};
    level = (struct level){0};
    proposals = 0;
    proposed = 0;
    level_start(&level, &options, true);
    cr_assert_eq(loop_add_runner(nodes.loop, on_turn, NULL), 0);
}

static void stop(void)
{
    level.options.group = NULL;
    nodes_fini();
    board_close(&board);
    path_remove_tree(folder);
}

TestSuite(level, .init = start, .fini = stop, .timeout = 60);

/* Opens a node with a release that knows this level, and has both speak to each other. */
static void have(unsigned i, uint32_t knows)
{
    nodes.list[i].level = knows;
    node_open(i, "c");
    NODES_WAIT(node_is_up(0, i) && node_is_up(i, 0));
}

/* The leader checks the level now, and then not for a second. */
static void check_now(void)
{
    level_recheck(&level);
    nodes_turn(1);
}

/* ---- raising ---- */

Test(level, absent_members_count_as_the_lowest_level)
{
    level_note(&level, 5, 2);
    check_now();
    cr_assert_eq(proposed, INSI_LOWEST_LEVEL);
}

Test(level, gateways_know_no_level_below_the_lowest)
{
    board_write_caught_up(board, 9);
    board_raise_level(board, INSI_LOWEST_LEVEL - 1);
    cr_assert_not(board_knows_level(board));
    char text[MISSING_TEXT_BYTES];
    cr_assert(standing_describe(text, nullptr, "node0", board, &(struct board_lease){}));
    cr_assert_not_null(strstr(text, "level 11, and needs level 12: start each member"));
    board_raise_level(board, INSI_LOWEST_LEVEL);
    cr_assert(board_knows_level(board));
}

Test(level, the_leader_raises_it_when_every_member_knows_it)
{
    level_note(&level, 5, INSI_LOWEST_LEVEL);
    check_now();
    cr_assert_eq(proposals, 0, "two members are missing");
    have(1, INSI_LEVEL);
    check_now();
    cr_assert_eq(proposals, 0, "the learner is missing");
    have(2, INSI_LEVEL);
    check_now();
    cr_assert_eq(proposals, 1);
    cr_assert_eq(proposed, INSI_LEVEL);
}

Test(level, one_old_member_holds_it_back_until_it_is_upgraded)
{
    level_note(&level, 5, INSI_LOWEST_LEVEL);
    have(1, INSI_LEVEL);
    have(2, INSI_LOWEST_LEVEL);
    check_now();
    cr_assert_eq(proposals, 0);
    node_close(2);
    NODES_WAIT(!node_is_up(0, 2));
    check_now();
    cr_assert_eq(proposals, 0, "nobody knows what it comes back with");
    have(2, INSI_LEVEL);
    NODES_WAIT(proposals > 0); /* by itself, within a second */
}

Test(level, it_rises_step_by_step_with_the_oldest_member)
{
    have(1, INSI_LEVEL + 1);
    level_note(&level, 5, 1);
    for (uint32_t to = INSI_LOWEST_LEVEL; to <= INSI_LEVEL; to++) {
        have(2, to);
        check_now();
        cr_assert_eq(proposed, to);
        level_note(&level, 10 + to, to);
        proposals = 0;
        check_now();
        cr_assert_eq(proposals, 0);
        cr_assert_not(peer_is_cut_off(node_peer(0, 2)));
        node_close(2);
        NODES_WAIT(!node_is_up(0, 2));
    }
    for (uint32_t at = INSI_LOWEST_LEVEL; at <= INSI_LEVEL; at++)
        cr_assert_eq(level_at(&level, 10 + at), at);
    level_note_end(&level, 10 + INSI_LOWEST_LEVEL);
    cr_assert_eq(level_at(&level, UINT64_MAX), INSI_LOWEST_LEVEL,
                 "only the later raises were overridden");
}

Test(level, a_follower_raises_nothing)
{
    group.role = RAFT_FOLLOWER;
    have(1, INSI_LEVEL);
    have(2, INSI_LEVEL);
    check_now();
    cr_assert_eq(proposals, 0);
}

Test(level, an_only_member_raises_it_at_once)
{
    group.members.count = 1;
    level_turn(&level, 0);
    cr_assert_eq(proposals, 1);
}

/* Machines of both releases found a cluster, and the first member is a new one. */
Test(level, an_old_node_that_is_about_to_join_holds_it_back)
{
    level_note(&level, 5, INSI_LOWEST_LEVEL);
    nodes.list[1].level = INSI_LOWEST_LEVEL;
    node_open(1, NULL);
    NODES_WAIT(node_is_up(0, 1) && node_is_up(1, 0));
    group.members.count = 1;
    check_now();
    cr_assert_eq(proposals, 0);
    node_close(1);
    NODES_WAIT(!node_is_up(0, 1));
    check_now();
    cr_assert_eq(proposals, 0, "its connection may have broken");
    nodes.list[1].level = INSI_LEVEL;
    node_open(1, NULL);
    NODES_WAIT(proposals > 0);
    cr_assert_eq(proposed, INSI_LEVEL);
}

/* A leader died between its proposal and the commit: its successor has the entry, or has not. */
Test(level, a_new_leader_goes_by_what_its_log_holds)
{
    group.role = RAFT_FOLLOWER;
    have(1, INSI_LEVEL);
    have(2, INSI_LEVEL);
    level_note(&level, 11, INSI_LEVEL);
    level_turn(&level, 10);
    cr_assert_eq(board_level(board), 0, "it is not committed");
    group.role = RAFT_LEADER;
    check_now();
    cr_assert_eq(proposals, 0, "it will be, with this leader's first entry");
    level_note_end(&level, 10); /* overridden by another leader, and then: */
    check_now();
    cr_assert_eq(proposals, 1);
}

/* ---- what the log says ---- */

Test(level, the_cluster_is_at_it_when_the_raise_is_committed)
{
    group.role = RAFT_FOLLOWER;
    for (uint64_t i = 1; i < 20; i++)
        level_note(&level, i, i == 12 || i == 15 ? INSI_LEVEL : 0);
    cr_assert_eq(level_at(&level, 11), 0);
    cr_assert_eq(level_at(&level, 12), INSI_LEVEL, "the first one counts");
    level_turn(&level, 11);
    cr_assert_eq(board_level(board), 0);
    level_turn(&level, 12);
    cr_assert_eq(board_level(board), INSI_LEVEL);
    level_note_end(&level, 0); /* the log restarts after a snapshot */
    level_note(&level, 500, INSI_LEVEL);
    cr_assert_eq(level_at(&level, 500), INSI_LEVEL);
    level_turn(&level, 500);
    cr_assert_eq(board_level(board), INSI_LEVEL);
}

Test(level, a_new_node_forgets_what_the_board_has_of_another_cluster)
{
    struct level_options options = level.options;
    board_raise_level(board, INSI_LEVEL);
    level_start(&level, &options, true);
    cr_assert_eq(board_level(board), INSI_LEVEL);
    board_write_caught_up(board, 9);
    level_start(&level, &options, false);
    cr_assert_eq(board_level(board), 0);
    cr_assert_not(board_knows_level(board));
}

Test(level, a_restarted_process_does_not_lower_the_level_on_the_board)
{
    board_raise_level(board, INSI_LEVEL);
    level_note(&level, 10, 1); /* the level of its snapshot */
    level_turn(&level, 10);
    cr_assert_eq(board_level(board), INSI_LEVEL);
}

/* ---- a lost snapshot ---- */

Test(level, a_state_replaces_a_lost_snapshot)
{
    level_note_base(&level, 100, 0);
    level_note(&level, 130, INSI_LEVEL); /* not committed */
    level_turn(&level, 100);
    cr_assert(level.awaits_state);
    cr_assert_eq(level_note_state(&level, 120, 3), 0);
    cr_assert_not(level.awaits_state);
    level_turn(&level, 100);
    cr_assert_eq(board_level(board), 3, "what a worker has applied is committed");
    level_note_end(&level, 125);
    cr_assert_eq(level_at(&level, 125), 3);
}

Test(level, a_state_confirms_level_0)
{
    level_note_base(&level, 100, 0);
    cr_assert_eq(level_note_state(&level, 100, 0), 0);
    cr_assert_not(level.awaits_state);
    cr_assert_eq(level_at(&level, 100), 0);
}

Test(level, a_state_does_not_overrule_a_snapshot)
{
    level_note_base(&level, 100, 3);
    cr_assert_eq(level_note_state(&level, 120, 7), 0);
    cr_assert_eq(level_at(&level, 120), 3);
}

Test(level, the_state_of_a_newer_release_is_refused)
{
    level_note_base(&level, 100, 0);
    cr_assert_eq(level_note_state(&level, 120, INSI_LEVEL + 1), E_VERSION);
}

/* ---- an old member that comes back ---- */

static unsigned joins_heard(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < nodes.list[0].message_count; i++)
        count += nodes.list[0].messages[i].number == PEER_JOIN;
    return count;
}

Test(level, who_does_not_know_it_is_cut_off_but_for_joining)
{
    have(1, INSI_LEVEL);
    have(2, INSI_LOWEST_LEVEL);
    node_send(0, 2, 7);
    node_send(2, 0, 8);
    NODES_WAIT(node_heard(2, 7) == 1 && node_heard(0, 8) == 1);
    group.role = RAFT_FOLLOWER;
    level_note(&level, 11, INSI_LEVEL);
    level_turn(&level, 11);
    cr_assert(peer_is_cut_off(node_peer(0, 2)));
    cr_assert_not(peer_is_cut_off(node_peer(0, 1)));
    cr_assert_eq(peer_send_status_ask(node_peer(0, 2), 9), E_PEER_DOWN);
    cr_assert_eq(peer_send_join(node_peer(0, 2), true), 0);
    node_send(2, 0, 10);
    node_send_join(2, 0, true);
    node_send(1, 0, 11);
    NODES_WAIT(node_heard(0, 11) == 1);
    NODES_WAIT(node_faults(0, PEER_FAULT_OLD) == 1);
    cr_assert_eq(node_heard(0, 10), 0);
    NODES_WAIT(joins_heard() == 1);
    node_close(2);
    have(2, INSI_LEVEL); /* the right release is installed */
    cr_assert_not(peer_is_cut_off(node_peer(0, 2)));
}
