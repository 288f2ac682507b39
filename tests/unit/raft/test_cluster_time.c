/* insi-raft and cluster time: what it shows and takes before it knows it, and how it gets to know.
 * The other node is played by the test (friend.h). */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/error.h"
#include "tests/unit/raft/friend.h"

#define QUICK "raft: {electionTimeout: 200ms, heartbeat: 20ms}\n"
#define AHEAD_MS 1000000000 /* cluster time - wall time, so that nobody can guess it */

static void time_teardown(void)
{
    friend_close();
    rig_fini();
}

TestSuite(cluster_time, .fini = time_teardown, .timeout = 120);

static bool time_leads(void)
{
    struct board_lease lease;
    return board_read_lease(rig.board, &lease) == 0 && lease.role == BOARD_ROLE_LEADER;
}

static int64_t time_error_ms(void)
{
    return (int64_t)(board_cluster_time_ms(rig.board) - clock_wall_ms()) - AHEAD_MS;
}

/* node0 and the friend are voters. node0 was stopped, its machine too, and now it starts again: it
 * has no board, and its wall clock is of no use. */
static void time_restart(void)
{
    rig_init("# node1\n" QUICK);
    setenv("INSI_TEST_BOOT_ID", "first", 1);
    rig_start();
    rig_open_workers();
    rig_open_gateway();
    friend_open(0);
    friend_node.answers_joins = friend_node.answers_appends = friend_node.grants_votes = true;
    friend_node.join_answer = (struct peer_join_answer){.verdict = PEER_VERDICT_NO_CLUSTER,
                                                        .leader = slice_text("node0")};
    FRIEND_WAIT(time_leads() && friend_is_up() && rig_applied_index(PROC_STORAGE) == RIG_BEGINNING);
    friend_join(false);
    cr_assert_eq(friend_node.verdict, PEER_VERDICT_ACCEPTED);
    friend_set_cluster(friend_node.join_answer.cluster);
    FRIEND_WAIT(rig_applied_index(PROC_STORAGE) >= RIG_BEGINNING + 2); /* the friend is a voter */
    rig_kill();
    setenv("INSI_TEST_BOOT_ID", "second", 1);
    rig_renew_board();
    friend_node.clock_offset_ms = (int64_t)(clock_wall_ms() - clock_boot_ms()) + AHEAD_MS;
    friend_node.answers_joins = false;
    friend_node.clock_asks = 0;
}

/* A pause can cost node0 its leadership until the next election. So these two repeat what is
 * refused, as a gateway does. */
static void time_read(void)
{
    while (rig.gateway.answered == 0) {
        unsigned unanswered = rig.gateway.unanswered;
        FRIEND_WAIT(rig.gateway.leader_is_known);
        rig_ask(1);
        FRIEND_WAIT(rig.gateway.answered > 0 || rig.gateway.unanswered > unanswered);
    }
}

static uint64_t time_write(void)
{
    uint64_t sequence;
    do {
        FRIEND_WAIT(rig.gateway.leader_is_known);
        sequence = rig_propose(PROC_STORAGE, 10);
        FRIEND_WAIT(rig_has(PROC_STORAGE, sequence) || rig.gateway.refused_sequence == sequence);
    } while (!rig_has(PROC_STORAGE, sequence));
    return sequence;
}

/* Proposes until node0 refuses while it leads, and not because a pause has deposed it. Returns
 * the number of proposals. */
static unsigned time_write_in_vain(void)
{
    struct board_lease lease;
    unsigned count = 0;
    do {
        FRIEND_WAIT((lease = rig_lease()).role == BOARD_ROLE_LEADER && rig.gateway.leader_is_known);
        uint64_t sequence = rig_propose(PROC_STORAGE, 10);
        FRIEND_WAIT(rig.gateway.refused_sequence == sequence);
        count++;
    } while (!time_leads() || rig_lease().term != lease.term);
    return count;
}

Test(cluster_time, a_new_leader_asks_and_takes_no_command_before)
{
    time_restart();
    rig_start();
    unsigned proposals = time_write_in_vain();
    uint64_t until_ms = clock_boot_ms() + 300; /* longer than it waits for others than a majority */
    time_read();
    FRIEND_WAIT(rig.gateway.refused == proposals && friend_node.clock_asks > 3 &&
                clock_boot_ms() >= until_ms);
    cr_assert_eq(rig.gateway.refused_error, E_NO_LEADER);
    cr_assert_not(board_has_cluster_time(rig.board));
    unsigned before = rig.gateway.leaders;
    friend_node.clock_source = CLOCK_FOLLOWED;
    friend_node.answers_clocks = true;
    FRIEND_WAIT(board_has_cluster_time(rig.board));
    cr_assert_lt(llabs(time_error_ms()), 1000);
    FRIEND_WAIT(rig.gateway.leaders > before); /* to propose again */
    uint64_t sequence = time_write();
    int64_t ahead_ms = (int64_t)(rig_find(PROC_STORAGE, sequence)->stamp_ms - clock_wall_ms());
    cr_assert_lt(llabs(ahead_ms - AHEAD_MS), 5000);
}

Test(cluster_time, is_known_before_an_election_where_somebody_knows_it)
{
    time_restart();
    friend_node.clock_source = CLOCK_FOLLOWED;
    friend_node.answers_clocks = true;
    friend_node.grants_votes = false;
    rig_start();
    FRIEND_WAIT(board_has_cluster_time(rig.board));
    cr_assert_not(time_leads());
    cr_assert_lt(llabs(time_error_ms()), 1000);
}

Test(cluster_time, is_guessed_where_nobody_knows_it)
{
    time_restart();
    friend_node.clock_source = CLOCK_GUESSED;
    friend_node.answers_clocks = true;
    rig_start();
    FRIEND_WAIT(time_leads() && board_has_cluster_time(rig.board));
    int64_t ahead_ms = (int64_t)(board_cluster_time_ms(rig.board) - clock_wall_ms());
    cr_assert_lt(llabs(ahead_ms), 5000, "of two clocks the one that is behind");
    FRIEND_WAIT(board_has_date(rig.board)); /* the friend does not report its wall clock again */
    cr_assert_lt(llabs((int64_t)(board_date_ms(rig.board) - clock_wall_ms())), 1000);
}

/* Runs the node alone, with a wall clock that is ahead by this much. */
static void time_run(const char *boot_id, const char *wall_offset_ms)
{
    setenv("INSI_TEST_BOOT_ID", boot_id, 1);
    setenv("INSI_TEST_WALL_OFFSET_MS", wall_offset_ms, 1);
    rig_start();
    RIG_WAIT(time_leads() && board_has_cluster_time(rig.board));
}

Test(cluster_time, continues_over_restarts_whatever_is_done_to_the_wall_clock)
{
    char path[PATH_BYTES + 16];
    rig_init(NULL);
    snprintf(path, sizeof(path), "%s/clock", rig.paths.log);
    rig_open_workers();
    time_run("first", "7200000");
    RIG_WAIT(access(path, F_OK) == 0);
    int64_t offset_ms = board_clock_offset_ms(rig.board);
    rig_kill();
    rig_renew_board();
    time_run("first", "3600000000"); /* the wall clock was set meanwhile: boot time decides */
    cr_assert_lt(llabs(board_clock_offset_ms(rig.board) - offset_ms), 100);
    cr_assert_eq(rig_stop(SIGTERM), 0); /* it has noted how far the wall clock is ahead now */
    rig_renew_board();
    time_run("second", "3600000000");
    cr_assert_lt(llabs(board_clock_offset_ms(rig.board) - offset_ms), 100);
}
