/* forwarding.h - passes proposals of a follower's gateways on to the leader.
 *
 *   1. A follower keeps no proposals. It passes them on, and its own workers answer the gateways
 *      when they have applied them. Something may be lost when the leader changes, or when a
 *      connection to or from the leader breaks. Then the gateways are told to propose everything
 *      again that is still open. Workers apply each proposal once.
 *   2. A forwarded proposal names the term that it is meant for, and is refused in any other (M6).
 *   3. A refusal returns to the node that forwarded the proposal. That node finds the gateway by
 *      its session.
 *
 * This module has no state. Everything that its struct points to is borrowed for life.
 */
#ifndef INSI_RAFT_FORWARDING_H
#define INSI_RAFT_FORWARDING_H

#include "procs/raft/gateways/gateways.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peers.h"

struct forwarding {
    const struct group *group;
    struct peers *peers;
    struct gateways *gateways;
    /* At the leader: a gateway of another node proposes this entry. Its bytes are borrowed. */
    void (*take)(void *arg, const struct proposal_origin *origin, struct slice entry);
    void *arg;
};

/* At a follower: sends the proposal to the leader, or refuses it if there is none. */
void forwarding_pass_on(const struct forwarding *forwarding, const struct proposal_origin *origin,
                        struct slice entry);
/* Reports the refusal to the gateway that proposed, on this node or another. */
void forwarding_refuse(const struct forwarding *forwarding, const struct proposal_origin *origin,
                       int error);
/* FORWARD, FORWARD_REFUSED or FORWARD_AGAIN. The body is consumed or refused. */
void forwarding_on_message(const struct forwarding *forwarding, struct peer *from,
                           enum peer_message number, struct unpack *body);

/* Notifies this node's gateways whether their proposals reach a leader. The second function also
 * reports that all open proposals may have been lost. */
void forwarding_notify(const struct forwarding *forwarding);
void forwarding_notify_loss(const struct forwarding *forwarding);
/* This node still leads after it refused proposals for a while, for example because a handover
 * failed. Tells the gateways of all nodes to propose again. */
void forwarding_lead_on(const struct forwarding *forwarding);

#endif
