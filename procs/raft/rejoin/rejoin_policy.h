/* rejoin_policy.h - the states of a rejoin, and what moves it on (rejoin.h). Pure.
 *
 * A node gives up its files only on proof of damage, and only when a leader has committed the
 * removal of its old raft id. That leader has every committed entry, and a majority without this
 * node.
 */
#ifndef INSI_RAFT_REJOIN_POLICY_H
#define INSI_RAFT_REJOIN_POLICY_H

#include <stdint.h>

#include "procs/raft/peers/peer_cluster.h"

#define REJOIN_MEMBERS 3

enum rejoin_state {
    /* Under a random raft id: is there a leader? Until then the peers count the node as absent. */
    REJOIN_ASKING_LEADER,
    /* Under its old raft id: is it one of at least REJOIN_MEMBERS members, and does the leader keep
     * a majority that stores entries without it? So a removed node stays out, and one without its
     * identity file recognizes its cluster. */
    REJOIN_ASKING_AS_OLD,
    /* Under its new raft id, which it has stored: may it join? The leader removes the old member,
     * and accepts only when the removal is committed. */
    REJOIN_ASKING_AS_NEW,
    /* The process ends in these states. */
    REJOIN_ACCEPTED, /* it sets its files aside, and starts as a new member */
    REJOIN_READABLE, /* it starts as usual */
    REJOIN_REFUSED,  /* it changes nothing */
    REJOIN_HALTED    /* it changes nothing, and later starts are refused, too */
};
#define REJOIN_STATES 7

enum rejoin_event {
    REJOIN_ON_NOTHING,
    REJOIN_ON_READ_WORKS,   /* the only finding was a read error, and it has passed */
    REJOIN_ON_LEADER_NAMED, /* a follower has named the leader */
    REJOIN_ON_ACCEPTED,     /* the leader has the raft id that asks, or is about to add it */
    REJOIN_ON_REMOVED,      /* the leader does not have that raft id */
    REJOIN_ON_NAME_HELD,    /* a running member has this node's name, and another raft id */
    REJOIN_ON_NOT_REPLACED, /* the cluster keeps the old member */
    REJOIN_ON_FOREIGN,
    REJOIN_ON_TOO_OLD,
    REJOIN_ON_FEW_MEMBERS,
    REJOIN_ON_MAJORITY_STAYS,
    REJOIN_ON_WAIT /* the leader cannot decide yet */
};
#define REJOIN_EVENTS 12

struct rejoin_step {
    enum rejoin_state state;
    const char *reason; /* why the node waits in this state, or is refused; NULL: no news */
};

struct rejoin_facts {    /* what a start knows */
    bool is_read_error;  /* the only finding is that the device fails to read */
    bool is_halted;      /* the log has the mark MARK_HALTED */
    bool has_next;       /* an interrupted rejoin has stored the new identity */
    bool has_identity;   /* the new identity is readable, or else a file names the old one */
    bool is_overruled;   /* the operator wants a new cluster with this node's data */
    bool is_mount_point; /* log/ or snapshots/ cannot be renamed */
    bool is_second;      /* its own files have shown damage twice within a day */
    unsigned node_count; /* nodes in the configuration */
};

struct rejoin_step rejoin_first_step(const struct rejoin_facts *facts);
/* An event that does not apply to a state leaves it as it is. */
struct rejoin_step rejoin_next_step(enum rejoin_state state, enum rejoin_event event);
bool rejoin_state_is_final(enum rejoin_state state);

enum rejoin_event rejoin_event_of_verdict(enum peer_verdict verdict);
/* The event for a leader's list of members, this long after the node has stopped taking part. */
enum rejoin_event rejoin_event_of_status(uint32_t member_count, uint64_t waited_ns,
                                         uint64_t election_timeout_ns);

#endif
