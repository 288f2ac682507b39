/* group.h - what this node currently knows of its Raft group: its own id, the members, the leader.
 *
 * The replica owns this struct, and only the replica writes it, after each step of the core. All
 * parts borrow it for life and read it when they are called. It notifies nobody: parts that have to
 * react to a change have functions for that. Parts may query the core, but never step it.
 */
#ifndef INSI_RAFT_GROUP_H
#define INSI_RAFT_GROUP_H

#include "procs/raft/wal/members.h"
#include "procs/raft/wal/wal_format.h"

struct peers;

struct group {
    const struct raft *core;
    uint64_t raft_id;                   /* this node's */
    uint8_t cluster[WAL_CLUSTER_BYTES]; /* zeros: none yet */
    struct members members;             /* the members in the newest config of the log */
    bool config_committed;              /* whether that config is committed */
    enum raft_role role;
    uint64_t term, leader; /* leader: its raft id, or RAFT_NONE */
    bool is_verified;      /* no map proves a loss in the log; until then it talks to no peer */
    bool is_transferring;  /* leadership is being handed over */
    bool is_stopping;      /* this process accepts no new work */
    bool is_apart;         /* its cluster is the wrong one, so it serves nobody (joining.h) */
    bool is_sealed; /* it is apart because it is about to replace its cluster (start/seal.h) */
    bool is_rescue; /* it never talks to a peer (recovery/rescue.h) */
};

bool group_is_cluster(const uint8_t cluster[WAL_CLUSTER_BYTES]); /* not zeros */
bool group_has_cluster(const struct group *group);
bool group_is_of(const struct group *group, const uint8_t cluster[WAL_CLUSTER_BYTES]);
bool group_is_member(const struct group *group); /* whether the newest config has this node */
bool group_leads(const struct group *group);     /* whether this node leads */

/* At the leader: its view of another member, or zeros; whether this member answers. */
struct raft_peer_status group_status(const struct group *group, uint64_t id);
bool group_is_active(const struct group *group, uint64_t id);

/* The member's name, borrowed until members or peers change; "" if it is unknown. */
const char *group_name_of(const struct group *group, const struct peers *peers, uint64_t id);

#endif
