/* figures.h - figures of the members that operators see at a glance (MSG_FIGURE_LIST), such as the
 * size of their data.
 *
 * Each node knows its own. A follower sends them to the leader once a second, and gets those of all
 * members when it asks the leader for the status of the cluster. Figures that are older than
 * FIGURES_KEPT_NS are unknown.
 */
#ifndef INSI_RAFT_FIGURES_H
#define INSI_RAFT_FIGURES_H

#include "ipc/loop.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peers.h"

#define FIGURES_KEPT_NS 5000000000ull

struct figures {
    /* Set before first use, with everything else zeroed, and borrowed for life. */
    const struct group *group;
    const struct peers *peers;
    struct loop *loop;
    /* This node's figures. */
    void (*read_own)(void *arg, struct msg_figures *out);
    void *arg;

    struct peer_figures known; /* the figures of other members */
    uint64_t known_ns[RAFT_MEMBERS_MAX];
};

void figures_send_own(const struct figures *figures, struct peer *leader);
/* At the leader: sends this peer the figures of all members. */
void figures_send_all(struct figures *figures, struct peer *peer);
/* FIGURES. The body is consumed or refused. */
void figures_on_message(struct figures *figures, struct unpack *body);
/* The figures of the member of this name. */
void figures_read(struct figures *figures, struct slice name, struct msg_figures *out);

#endif
