/* joining.h - how a node without a leader finds its cluster, founds one, or learns that it may not
 * join (docs/internals/peers.md). admission.h is the side that answers.
 *
 *   1. A node without a leader sends JOIN to all nodes that it can reach, again and again. A new
 *      node starts at once, a node with a log after two election timeouts.
 *   2. A new node founds a cluster when founding.h allows it. Until then it reports the nodes that
 *      it waits for, in its log and on the board.
 *   3. Two clusters may have been founded side by side. A node serves nobody once it knows that
 *      most nodes of the file belong to the other cluster. It keeps its data, and a restart checks
 *      again.
 *   4. A node that was removed while it was away learns so, and stays out. When an operator invites
 *      it, it discards its log and joins as a new node.
 *   5. An operator may have founded a new cluster with this cluster's data
 *      (recovery_id.h). Rule 3 does not apply to such a cluster, which begins with one
 *      node. Members of the replaced one stop serving for good as soon as they learn of it.
 *
 * The replica reports new leaders and the peers' connections and messages. This module calls hooks
 * for whatever concerns the node as a whole. Everything in the options is borrowed for life.
 */
#ifndef INSI_RAFT_JOINING_H
#define INSI_RAFT_JOINING_H

#include "base/config/config.h"
#include "base/log_limit.h"
#include "base/node/missing.h"
#include "ipc/loop.h"
#include "procs/raft/members/founding.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peers.h"
#include "shm/pages/board.h"

struct joining_hooks {
    /* Found a cluster of this node alone. */
    void (*found)(void *arg);
    /* This node was let into this cluster. */
    void (*enter)(void *arg, const uint8_t cluster[WAL_CLUSTER_BYTES]);
    /* The state that gateways report while there is no leader. missing: see struct board_lease. */
    void (*set_standing)(void *arg, enum board_standing standing, uint64_t missing);
    /* Rule 3: serve nobody. */
    void (*stand_apart)(void *arg);
    /* Rule 5: never serve anybody again. by: the new cluster. */
    void (*end)(void *arg, const uint8_t by[WAL_CLUSTER_BYTES], const char *peer);
    /* Discard the log at the end of this turn, and restart as a new node. */
    void (*discard)(void *arg);
    void *arg;
};

struct joining_options {
    const struct config *config;
    const char *node; /* this node's name */
    const struct group *group;
    struct peers *peers;
    struct loop *loop;
    bool has_log;
    bool misses_log;  /* rule 5 of founding.h */
    bool is_forced;   /* the node was started with --found */
    bool is_replaced; /* rule 5, from an earlier start */
    struct joining_hooks hooks;
};

struct joining_minority {        /* zeros: most members answer */
    uint64_t since_ns, since_ms; /* boot time, wall time */
    struct log_limit log_limit;  /* throttles log lines about it */
};

struct joining {
    struct joining_options options;
    struct loop_timer timer;
    bool is_replaced;         /* rule 5 */
    bool seeks;               /* the replica should connect to all configured nodes */
    struct founding founding; /* used while this node belongs to no cluster */
    uint64_t asks_since_ns; /* since when this node, without a leader, asks all peers; 0: not yet */
    bool knows_cluster;     /* this node has logged that a cluster exists */
    /* Content and time of the last log line about missing nodes. */
    uint64_t logged_missing, logged_ns;
    bool was_member;           /* a config with this node was committed, or may have been */
    enum peer_verdict refusal; /* the last REMOVED, FOREIGN, NAME_TAKEN, FULL or OLD */
    struct log_limit refusal_log_limit; /* throttles log lines about refusals */
    struct log_limit foreign_log_limit; /* throttles log lines about foreign peers */
    struct log_limit prefix_log_limit;  /* throttles log lines about another rootPrefix */
    struct scope root_scope;
    struct joining_minority minority;
};

void joining_init(struct joining *joining, const struct joining_options *options);
void joining_begin(struct joining *joining); /* at the start, after the links are open */

/* The role, the term or the leader has changed. */
void joining_on_leader(struct joining *joining);
/* A config with this node is committed, or is part of a snapshot. */
void joining_note_member(struct joining *joining);
/* Whether this node knows that it was removed, or that its cluster was replaced. */
bool joining_is_left_out(const struct joining *joining);
/* Lists the voters that do not answer, as absent_list_voters does (absent.h). */
bool joining_list_absent(const struct joining *joining, char out[MISSING_LIST_BYTES]);

/* There is a connection to this peer; there is one from it. */
void joining_on_up(struct joining *joining, struct peer *peer);
void joining_on_heard(struct joining *joining, const struct peer *peer);
/* ROOT_SCOPE, JOIN_ANSWER or INVITE. The body is consumed or refused. */
void joining_on_message(struct joining *joining, struct peer *from, enum peer_message number,
                        struct unpack *body);
/* Dials the leader that the answer names, unless it is this node. */
void joining_meet_leader(struct peers *peers, const char *node,
                         const struct peer_join_answer *answer);

#endif
