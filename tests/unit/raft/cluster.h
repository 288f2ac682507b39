/* cluster.h - insi-raft in a cluster whose other node is played by the test (friend.h). */
#ifndef INSI_TESTS_CLUSTER_H
#define INSI_TESTS_CLUSTER_H

#include "tests/unit/raft/friend.h"

#define CLUSTER 'c'
#define QUICK "raft: {electionTimeout: 200ms, heartbeat: 20ms}\n"

void cluster_teardown(void);

/* What the friend answers to a node that wants to join. */
void cluster_answer_joins(enum peer_verdict verdict, uint8_t cluster);

/* extra: lines of the configuration. */
void cluster_start(const char *extra);
void cluster_start_with_found(const char *extra);
/* node0 is a follower of the friend, and has a config with both of them. */
void cluster_follow_with(const char *extra);
void cluster_follow(void); /* with RIG_PATIENT, so it never stands for election */

/* Waits while the friend continues to lead. */
#define LEAD_WAIT(condition)                                                                       \
    do {                                                                                           \
        friend_lead(3, friend_node.log_index);                                                     \
        FRIEND_WAIT(                                                                               \
            (friend_is_up() ? friend_lead(3, friend_node.log_index) : (void)0, condition));        \
    } while (0)

#endif
