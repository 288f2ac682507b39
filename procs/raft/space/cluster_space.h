/* cluster_space.h - decides whether proposals fit, on this node and, at the leader, on the
 * followers too. They report once a second.
 *
 * A leader refuses what an active voter has no space for. Otherwise a majority of disks could fill
 * up, and that would stop the cluster. A node that does not answer stops nobody.
 *
 * Everything in the options is borrowed for life.
 */
#ifndef INSI_RAFT_CLUSTER_SPACE_H
#define INSI_RAFT_CLUSTER_SPACE_H

#include "ipc/loop.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peers.h"
#include "procs/raft/space/disk_guard.h"
#include "procs/raft/wal/wal.h"
#include "shm/pages/board.h"

/* The writes that a node has no space for. Nodes exchange these bits, so they must not change. */
enum space_lack {
    SPACE_LACKS_GROWTH = 1, /* entries that may make the data larger (ipc/growth.h) */
    SPACE_LACKS_LOG = 2,    /* any entry except configs and the first of a term */
    SPACE_LACKS_CACHE = 4,  /* entries that may make cache or queues larger */
    SPACE_LACKS_LARGE = 8,  /* pieces of large commands for storage; 16: cacheq; 32: events */
};

struct cluster_space_options {
    const char *folder; /* any folder on the disk */
    const struct group *group;
    struct wal *wal;
    const struct board *board;
    struct loop *loop;
    struct disk_needs (*needs)(void *arg); /* returns the space that has to stay free */
    bool (*free_space)(void *arg);         /* see disk_guard.h; may be NULL */
    void *arg;
};

struct cluster_space {
    struct cluster_space_options options;
    struct disk_guard guard;
    struct cluster_space_report {
        uint64_t id; /* raft id */
        uint32_t lacks;
    } reports[RAFT_MEMBERS_MAX]; /* only of nodes that lack space */
    uint32_t report_count;
    uint32_t sent_lacks; /* the last report to the leader */
};

void cluster_space_init(struct cluster_space *space, const struct cluster_space_options *options);

/* At the leader: whether there is no space for this encoded entry. */
bool cluster_space_refuses(struct cluster_space *space, struct slice entry);
/* At the leader: whether there is no space even for an entry of this size that frees space. */
bool cluster_space_refuses_all(struct cluster_space *space, size_t bytes);

/* At a follower: reports to the leader what this node lacks, even if that is nothing. The
 * follower cannot know which of its earlier reports the leader still holds. */
void cluster_space_send(struct cluster_space *space, struct peer *leader);
/* Whether the leader needs a report now, and not only within a second: large commands are on their
 * way, and a worker has found no space for them, or has space again. */
bool cluster_space_has_news(const struct cluster_space *space);
void cluster_space_on_leader(struct cluster_space *space);
/* SPACE. The body is consumed or refused. */
void cluster_space_on_message(struct cluster_space *space, const struct peer *from,
                              struct unpack *body);
/* Forgets this node's report. It reports again on its new connection. */
void cluster_space_on_connected(struct cluster_space *space, const struct peer *from);

#endif
