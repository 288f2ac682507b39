/* cache_limits.h - how much cache and queues may hold in this cluster.
 *
 * Every node holds all of the cache and the queues, so the smallest limit of all members counts.
 * Each node's cacheq computes its own limit and writes it to the board. Followers send the leader
 * what they know of all members, and the leader sends them what it knows: once a second, when a
 * peer connects, and at once when the smallest limit has shrunk notably, because a small tmpfs
 * fills fast. So every leader knows the limit of members that are down: they will have to hold the
 * same data when they return. A node believes a member about itself. About others, a follower
 * believes the leader, and the leader believes a follower only if it knows nothing itself.
 *
 * The limit travels in each command of this node's gateways (ipc/command.h), which read it from the
 * board.
 *
 * Group and board are borrowed for life.
 */
#ifndef INSI_RAFT_CACHE_LIMITS_H
#define INSI_RAFT_CACHE_LIMITS_H

#include "procs/raft/members/group.h"
#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peers.h"
#include "shm/pages/board.h"

struct cache_limits {
    const struct group *group;
    struct board *board;
    struct peer_limits known; /* the limits of other members */
    bool has_heard;           /* a member has reported since this process started */
    uint64_t sent_bytes;      /* the smallest limit when it was last sent */
    uint64_t max_bytes;       /* cache.maxBytes: a smaller limit of a member is logged ... */
    uint64_t logged_bytes;    /* ... and logged again if it shrinks notably further */
};

void cache_limits_init(struct cache_limits *limits, const struct group *group, struct board *board,
                       uint64_t max_bytes);

/* Whether the smallest limit has shrunk notably since cache_limits_send. */
bool cache_limits_have_news(const struct cache_limits *limits);
/* Sends what this node knows to the leader, or to the followers. */
void cache_limits_send(struct cache_limits *limits, struct peers *peers);
/* LIMITS. The body is consumed or refused. */
void cache_limits_on_message(struct cache_limits *limits, const struct peer *from,
                             struct unpack *body);

#endif
