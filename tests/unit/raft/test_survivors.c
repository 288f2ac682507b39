/* insi-raft with --found-anew, and another member that is left: when it refuses, and what it says.
 * The other member is played by the test (friend.h). */
#include <criterion/criterion.h>
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/os/file.h"
#include "procs/raft/members/recovery_id.h"
#include "procs/raft/recovery/recovery.h"
#include "tests/unit/raft/friend.h"

#define CLUSTER 'c'
#define QUICK "defaultLeader: node1\nraft: {electionTimeout: 200ms, heartbeat: 20ms}\n"

static void survivors_teardown(void)
{
    friend_close();
    rig_fini();
}

TestSuite(survivors, .fini = survivors_teardown, .timeout = 60);

/* node0 has followed the friend, whose term is 3, and both have two entries. Replace the friend
 * before node0 starts: a dial that meets a closing listener may hang for as long as node0 waits. */
static void survivors_prepare(void)
{
    rig_init(QUICK);
    rig_start();
    friend_open(CLUSTER);
    friend_node.answers_joins = true;
    friend_node.join_answer = (struct peer_join_answer){.verdict = PEER_VERDICT_ACCEPTED};
    memset(friend_node.join_answer.cluster, CLUSTER, WAL_CLUSTER_BYTES);
    FRIEND_WAIT(rig_logged("event=cluster_joined") == 1);
    friend_node.answers_joins = false;
    friend_append_config(3, true);
    friend_append(3, WAL_EMPTY, (struct slice){0}, 2);
    FRIEND_WAIT(friend_node.last_index == 2);
    rig_kill();
    rig.founds_anew = true;
}

static void survivors_start(void)
{
    survivors_prepare();
    rig_start();
}

/* Asks repeatedly, as a candidate does: messages on a connection that is breaking are lost. */
static void survivors_ask_for_vote(uint64_t last_index, uint64_t last_term)
{
    if (!friend_is_up())
        return;
    struct raft_message vote = {.kind = RAFT_MESSAGE_VOTE, .term = 3};
    vote.vote.pre = true;
    vote.vote.asked_term = 4;
    vote.vote.last_index = last_index;
    vote.vote.last_term = last_term;
    peer_raft_pack(friend_begin(PEER_VOTE), &vote);
    friend_end();
}

Test(survivors, a_node_with_a_newer_log_goes_first)
{
    survivors_start();
    FRIEND_WAIT((survivors_ask_for_vote(3, 3),
                 rig_logged("event=founding_anew_refused peer=node1 reason=\"that node has a newer "
                            "log") == 1));
    cr_assert_eq(rig_logged("event=worker_ended"), 0, "it continues as a member");
}

Test(survivors, a_cluster_with_a_leader_is_not_replaced)
{
    survivors_start();
    FRIEND_WAIT((friend_is_up() ? friend_lead(3, 2) : (void)0,
                 rig_logged("event=founding_anew_refused peer=node1 reason=\"the cluster has a "
                            "leader") == 1));
    rig_kill();
    rig_start();
    FRIEND_WAIT(rig_logged("event=found_ignored") == 1);
}

Test(survivors, a_silent_node_is_waited_for)
{
    survivors_start();
    FRIEND_WAIT(rig_logged("event=founding_anew_waits peer=node1") == 1);
    FRIEND_WAIT((survivors_ask_for_vote(2, 3), rig_logged("event=worker_ended") == 1));
    cr_assert_eq(rig_wait_exit(), 1, "insid restarts it");
}

/* The rig's snapshots hold no maps, so the system tests cover the step after this one. */
Test(survivors, a_sealed_log_is_applied_without_peers_and_clients)
{
    struct board_lease lease = {0};
    survivors_start();
    FRIEND_WAIT((survivors_ask_for_vote(2, 3), rig_logged("event=worker_ended") == 1));
    cr_assert_eq(rig_wait_exit(), 1);
    unsigned listened = rig_logged("event=peers_listening"), dialed = rig_logged("event=peer_up");
    rig_start();
    cr_assert_eq(rig_logged("event=log_sealed last_index=2"), 1);
    rig_open_workers();
    FRIEND_WAIT(rig_logged("event=worker_ended") == 2);
    cr_assert_eq(rig_wait_exit(), 1, "insid restarts it");
    cr_assert_eq(rig_logged("event=snapshot_made index=4 "), 1, "a config and an empty entry more");
    cr_assert_eq(board_read_lease(rig.board, &lease), 0);
    cr_assert_eq(lease.lease_end_ns, 0);
    cr_assert_eq(rig_logged("event=peers_listening"), listened);
    cr_assert_eq(rig_logged("event=peer_up"), dialed);
}

/* This node may have been removed. Then a cluster that it does not know continues without it. */
Test(survivors, a_node_that_joined_later_is_waited_for)
{
    survivors_prepare();
    friend_close();
    friend_open_as(CLUSTER, FRIEND_ID + 1);
    rig_start();
    FRIEND_WAIT(rig_logged("event=founding_anew_waits peer=node1") == 1 ||
                rig_logged("event=worker_ended") == 1);
    cr_assert_eq(rig_logged("event=worker_ended"), 0);
}

/* The flag may be in the unit file of every machine. If an old member comes back with it, its old
 * data must not replace the cluster that has taken over. */
Test(survivors, a_replaced_cluster_is_not_continued)
{
    uint8_t own[WAL_CLUSTER_BYTES], newer[WAL_CLUSTER_BYTES];
    survivors_prepare();
    memset(own, CLUSTER, sizeof(own));
    recovery_id_make(newer, own, clock_wall_ms() / 1000);
    friend_close();
    friend_open_as(0, FRIEND_ID + 1);
    friend_set_cluster(newer);
    rig_start();
    FRIEND_WAIT(rig_logged("event=cluster_replaced") == 1);
    FRIEND_WAIT(rig_logged("event=founding_anew_refused") == 1 ||
                rig_logged("event=worker_ended") == 1);
    cr_assert_eq(rig_logged("event=worker_ended"), 0, "it does not found another cluster");
}

/* insid allows --restore again while the mark is there (insid-supervisor/restore.h). */
Test(survivors, the_mark_of_a_restore_stays_until_the_node_has_a_log)
{
    char identity[PATH_BYTES + 16];
    rig_init(QUICK);
    cr_assert_eq(path_make_folder(rig.paths.log), 0);
    cr_assert_eq(file_replace(rig.paths.restoring, (struct slice){0}), 0);
    cr_assert_eq(recovery_finish(&rig.paths), 0,
                 "every start calls it, before anything is restored");
    cr_assert_eq(access(rig.paths.restoring, F_OK), 0);
    snprintf(identity, sizeof(identity), "%s/identity", rig.paths.log);
    cr_assert_eq(file_replace(identity, (struct slice){0}), 0);
    cr_assert_eq(recovery_finish(&rig.paths), 0);
    cr_assert_neq(access(rig.paths.restoring, F_OK), 0);
}

/* ---- the ids ---- */

Test(recovery_id, names_the_clusters_that_it_replaces)
{
    static const uint8_t first[WAL_CLUSTER_BYTES] = "a random id.....",
                         other[] = "b random id.....";
    uint8_t second[WAL_CLUSTER_BYTES], twin[WAL_CLUSTER_BYTES], third[WAL_CLUSTER_BYTES];
    recovery_id_make(second, first, 1000);
    recovery_id_make(twin, first, 1000);
    recovery_id_make(third, second, 900); /* the clock was set back */
    cr_assert(!recovery_id_is_one(first) && recovery_id_is_one(second) &&
              recovery_id_is_one(third));
    cr_assert(recovery_id_replaces(second, first) && !recovery_id_replaces(first, second));
    cr_assert(recovery_id_replaces(third, first) && recovery_id_replaces(third, second));
    cr_assert(!recovery_id_replaces(second, third) && !recovery_id_replaces(second, second));
    cr_assert_neq(recovery_id_replaces(second, twin), recovery_id_replaces(twin, second),
                  "both were founded in one second, and only one of them may serve");
    cr_assert_not(recovery_id_replaces(second, other));
}

Test(recovery_id, a_rescue_node_replaces_nothing_but_its_backup_replaces_the_source)
{
    uint8_t source[WAL_CLUSTER_BYTES] = "a random id.....";
    uint8_t rescue[WAL_CLUSTER_BYTES], restored[WAL_CLUSTER_BYTES];
    for (uint64_t now_s = 1000; now_s > 900; now_s--) { /* each time, the clock is further back */
        recovery_id_make_rescue(rescue, source);
        cr_assert(!recovery_id_replaces(rescue, source) && !recovery_id_replaces(source, rescue));
        recovery_id_make(restored, rescue, now_s);
        cr_assert(recovery_id_replaces(restored, source) && recovery_id_replaces(restored, rescue));
        memcpy(source, restored, sizeof(source));
    }
}

/* ---- the indexes ---- */

Test(recovery, a_new_log_begins_at_the_clock_unless_that_is_wrong)
{
    const uint64_t now_ms = 1800000000000, now_us = now_ms * 1000;
    static struct snapshot from = {.index = 100};
    cr_assert_eq(recovery_choose_index(&from, now_ms, 7), now_us);
    from.index = now_us - 1;
    cr_assert_eq(recovery_choose_index(&from, now_ms, 7), recovery_parts_least_index(&from));
    const uint64_t wrong_ms[] = {5000, now_ms - 1000, 400 * now_ms};
    for (unsigned i = 0; i < 3; i++) {
        uint64_t index = recovery_choose_index(&from, wrong_ms[i], UINT64_MAX);
        cr_assert(index > from.index + (1ull << 40) && index < RECOVERY_INDEX_LIMIT);
        cr_assert_neq(recovery_choose_index(&from, wrong_ms[i], 7), index);
    }
    from.index = RECOVERY_INDEX_LIMIT - (1ull << 40);
    cr_assert_eq(recovery_choose_index(&from, now_ms, 7), 0);
}
