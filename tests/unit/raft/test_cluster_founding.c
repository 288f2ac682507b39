/* insi-raft founds a cluster, or leaves that to another node. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "procs/raft/members/founding.h"
#include "tests/unit/raft/cluster.h"

TestSuite(founding, .fini = cluster_teardown, .timeout = 120);

Test(founding, a_new_default_leader_asks_the_others_first)
{
    cluster_start("# node1\n");
    friend_open(0);
    cluster_answer_joins(PEER_VERDICT_NO_CLUSTER, 0);
    FRIEND_WAIT(friend_node.joins > 0);
    cr_assert_not(friend_node.has_log); /* it has one when it asks again after founding */
    FRIEND_WAIT(rig_logged("event=cluster_founded") == 1);
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
    FRIEND_WAIT(rig_applied_index(PROC_STORAGE) == RIG_BEGINNING);
}

Test(founding, it_waits_for_a_silent_node_and_names_it)
{
    cluster_start("# node1\n");
    FRIEND_WAIT(rig_logged("event=founding_waits reason=\"waits for node1: ") == 1);
    cr_assert_eq(rig_lease().standing, BOARD_STANDING_WAITING);
    cr_assert_eq(rig_lease().missing, 2, "the second node of the file");
    cr_assert_eq(rig_logged("event=cluster_founded"), 0);
    friend_open(0);
    cluster_answer_joins(PEER_VERDICT_NO_CLUSTER, 0);
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
    cr_assert_eq(rig_lease().missing, 0);
}

Test(founding, with_found_it_does_not_wait_for_ever_for_those_who_are_silent)
{
    cluster_start_with_found("defaultLeader: node1\n");
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
    cr_assert_eq(rig_logged("event=cluster_founded"), 1);
    uint64_t sequence = rig_propose(PROC_STORAGE, 10);
    FRIEND_WAIT(rig_has(PROC_STORAGE, sequence));
    cr_assert_eq(rig_stop(SIGTERM), 0);
    rig_start();
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
    cr_assert_eq(rig_logged("event=cluster_founded"), 1, "not a second time");
    cr_assert_eq(rig_logged("event=found_ignored"), 1);
    cr_assert(rig_has(PROC_STORAGE, sequence));
}

Test(founding, found_is_refused_while_a_node_with_data_answers)
{
    cluster_start_with_found("# node1\n");
    friend_open(CLUSTER);
    cluster_answer_joins(PEER_VERDICT_NO_LEADER, CLUSTER);
    FRIEND_WAIT(rig_logged("event=founding_refused peer=node1") == 1);
    friend_close(); /* what was known of it stays */
    uint64_t until_ms = clock_boot_ms() + FOUNDING_GRACE_NS / NS_PER_MS + 1000;
    FRIEND_WAIT(clock_boot_ms() >= until_ms);
    cr_assert_eq(rig_logged("event=cluster_founded"), 0);
    cr_assert_eq(rig_lease().standing, BOARD_STANDING_WAITING);
}

Test(founding, a_default_leader_leaves_it_to_a_node_with_found)
{
    cluster_start("# node1\n");
    friend_open(0);
    cluster_answer_joins(PEER_VERDICT_WAIT, 0);
    friend_node.join_answer.leader = slice_text("node1");
    FRIEND_WAIT(rig_logged("event=founding_disputed peer=node1 founder=node1") == 1);
    friend_join(false);
    cr_assert_eq(friend_node.verdict, PEER_VERDICT_NO_CLUSTER);
    unsigned joins = friend_node.joins;
    FRIEND_WAIT(friend_node.joins >= joins + 5);
    cr_assert_eq(rig_logged("event=cluster_founded"), 0);
    /* The friend has restarted without --found. */
    cluster_answer_joins(PEER_VERDICT_NO_CLUSTER, 0);
    friend_node.join_answer.leader = slice_text("node0");
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
}

Test(founding, killed_at_any_moment_it_is_done_once)
{
    static const char *const moments[] = {"cluster_unnamed", "cluster_named", "leader_unwritten"};
    char mark[96], fail[128];
    rig_init("# node1\n");
    friend_open(0);
    cluster_answer_joins(PEER_VERDICT_NO_CLUSTER, 0);
    rig_open_workers();
    for (unsigned i = 0; i < sizeof(moments) / sizeof(moments[0]); i++) {
        snprintf(mark, sizeof(mark), "%s/%s", rig.dir, moments[i]);
        snprintf(fail, sizeof(fail), "%s:kill:%s", moments[i], mark);
        cr_assert_eq(setenv("INSI_TEST_FAIL", fail, 1), 0);
        rig_launch();
        FRIEND_WAIT(access(mark, F_OK) == 0);
        cr_assert_eq(rig_wait_exit(), -SIGKILL);
        cr_assert_eq(rig_applied_index(PROC_STORAGE), 0);
    }
    unsetenv("INSI_TEST_FAIL");
    rig_start();
    friend_join(false);
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
    FRIEND_WAIT(rig_applied_index(PROC_STORAGE) >= RIG_BEGINNING); /* later: a new member */
    cr_assert_eq(rig_logged("event=cluster_founded"), 1);
    cr_assert_eq(rig_logged("event=cluster_founding_resumed"), 2);
    rig_kill();
    friend_close();
    rig_start();
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
    cr_assert_eq(memcmp(rig.lineage, rig_worker_of(PROC_STORAGE)->lineage, RAFT_LINEAGE_BYTES), 0);
}

Test(founding, found_does_not_count_after_a_log_is_lost_while_the_node_runs)
{
    cluster_start_with_found("# node1\n" QUICK);
    RIG_WAIT(rig_applied_index(PROC_STORAGE) > 0);
    rig_kill();
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        rig_close_worker(worker);
        rig_forget_worker(worker, 0); /* with maps, the whole node would restart */
    }
    cr_assert_eq(path_remove_tree(rig.paths.log), 0);
    rig_start();
    RIG_WAIT(rig_logged("event=founding_waits") == 1); /* it would have founded one instead */
    cr_assert_eq(rig_logged("event=cluster_founded"), 1);
}

Test(founding, a_default_leader_that_lost_its_disk_founds_no_second_cluster)
{
    cluster_start("# node1\n");
    friend_open(CLUSTER);
    cluster_answer_joins(PEER_VERDICT_NO_LEADER, CLUSTER);
    FRIEND_WAIT(rig_logged("event=cluster_found peer=node1") == 1);
    friend_node.answers_joins = false;
    uint64_t until_ms = clock_boot_ms() + 1000; /* it would have founded one by then */
    FRIEND_WAIT(clock_boot_ms() >= until_ms);
    cr_assert_eq(rig_logged("event=cluster_founded"), 0);
    cr_assert_eq(rig_lease().role, BOARD_ROLE_FOLLOWER);
    cr_assert_eq(rig_lease().standing, BOARD_STANDING_WAITING);
}

Test(founding, a_cluster_that_was_founded_is_led_again_without_asking)
{
    cluster_start_with_found("# node1\n");
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
    cr_assert_eq(rig_stop(SIGTERM), 0);
    rig_start();
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
    cr_assert_eq(rig_logged("event=cluster_founded"), 1);
}

Test(founding, two_clusters_that_meet_are_reported)
{
    cluster_start_with_found("# node1\n");
    FRIEND_WAIT(rig_lease().role == BOARD_ROLE_LEADER);
    friend_open('d');
    FRIEND_WAIT(rig_logged("event=cluster_differs") == 1);
    cr_assert_eq(rig_lease().role, BOARD_ROLE_LEADER);
    FRIEND_WAIT(friend_is_up());
    friend_join(true);
    cr_assert_eq(friend_node.verdict, PEER_VERDICT_FOREIGN);
    cr_assert_eq(rig_logged("event=cluster_differs"), 1);
}
