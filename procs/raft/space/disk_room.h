/* disk_room.h - decides whether proposals fit, on this node and, at the leader, on the
 * followers too. They report once a second.
 *
 * A leader refuses what an active voter has no space for. Otherwise a majority of disks could fill
 * up, and that would stop the cluster. A node that does not answer stops nobody.
 *
 * Everything in the options is borrowed for life.
 */
#ifndef INSI_RAFT_DISK_ROOM_H
#define INSI_RAFT_DISK_ROOM_H

#include "ipc/loop.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peers.h"
#include "procs/raft/space/disk_guard.h"
#include "procs/raft/wal/wal.h"
#include "shm/board.h"

/* What a node has no space for. These bits travel between nodes, so the numbers must not change. */
enum room_lack {
    ROOM_LACKS_GROWTH = 1, /* entries that may make the data larger (ipc/growth.h) */
    ROOM_LACKS_LOG = 2,    /* any entry except configs and the first of a term */
    ROOM_LACKS_CACHE = 4,  /* entries that may make cache or queues larger */
    ROOM_LACKS_LARGE = 8,  /* pieces of large commands for storage; 16: cacheq; 32: events */
};

struct disk_room_options {
    const char *folder; /* any folder on the disk */
    const struct group *group;
    struct wal *wal;
    const struct board *board;
    struct loop *loop;
    struct disk_needs (*needs)(void *arg); /* what has to stay free */
    void *arg;
};

struct disk_room {
    struct disk_room_options options;
    struct disk_guard guard;
    struct disk_room_report {
        uint64_t id; /* raft id */
        uint32_t lacks;
    } reports[RAFT_MEMBERS_MAX]; /* only of nodes that lack space */
    uint32_t report_count;
    uint32_t said; /* what the leader was last told */
};

void disk_room_init(struct disk_room *room, const struct disk_room_options *options);

/* At the leader: whether there is no space for this encoded entry. */
bool disk_room_refuses(struct disk_room *room, struct slice entry);
/* At the leader: whether there is no space even for an entry of this size that frees space. */
bool disk_room_refuses_all(struct disk_room *room, size_t bytes);

/* At a follower: tells the leader what this node lacks, if that has changed or the leader is
 * new. */
void disk_room_say(struct disk_room *room, struct peer *leader);
/* Whether the leader must be told now, and not only within a second: large commands are on their
 * way, and a worker has found no space for them, or has space again. */
bool disk_room_has_news(const struct disk_room *room);
void disk_room_on_leader(struct disk_room *room);
/* ROOM or DISK. The body is consumed or refused. */
void disk_room_on_message(struct disk_room *room, const struct peer *from, enum peer_message number,
                          struct unpack *body);
/* There is a new connection from this node, and it will report again. */
void disk_room_on_heard(struct disk_room *room, const struct peer *from);

#endif
