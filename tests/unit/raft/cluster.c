/* cluster.c - starts insi-raft beside a node that the test plays. */
#include "tests/unit/raft/cluster.h"

void cluster_teardown(void)
{
    friend_close();
    rig_fini();
}

void cluster_answer_joins(enum peer_verdict verdict, uint8_t cluster)
{
    friend_node.answers_joins = true;
    friend_node.join_answer = (struct peer_join_answer){.verdict = verdict};
    if (verdict == PEER_VERDICT_NO_CLUSTER)
        friend_node.join_answer.leader = slice_text("node0");
    memset(friend_node.join_answer.cluster, cluster, WAL_CLUSTER_BYTES);
}

void cluster_start(const char *extra)
{
    rig_init(extra);
    rig_start();
    rig_open_workers();
    rig_open_gateway();
}

void cluster_start_with_found(const char *extra)
{
    rig_init(extra);
    rig.founds = true;
    rig_start();
    rig_open_workers();
    rig_open_gateway();
}

void cluster_follow_with(const char *extra)
{
    cluster_start(extra);
    friend_open(CLUSTER);
    cluster_answer_joins(PEER_VERDICT_ACCEPTED, CLUSTER);
    FRIEND_WAIT(rig_logged("event=cluster_joined") == 1);
    friend_node.answers_joins = false;
    friend_append_config(3, true);
    FRIEND_WAIT(friend_node.last_index == 1);
    LEAD_WAIT(rig.gateway.leader_is_known);
}

void cluster_follow(void)
{
    cluster_follow_with("defaultLeader: node1\n" RIG_PATIENT);
}
