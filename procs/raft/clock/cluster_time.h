/* cluster_time.h - connects this node's cluster time (node_clock.h) to peers, board, disk and log.
 *
 * The board shows cluster time. It outlives this process, so if only raft restarts, it need not ask
 * anybody. The disk remembers cluster time (clock_memory.h). cluster_date.h adds the date.
 *
 * Everything that it gets is borrowed for life.
 */
#ifndef INSI_RAFT_CLUSTER_TIME_H
#define INSI_RAFT_CLUSTER_TIME_H

#include "procs/raft/clock/clock_memory.h"
#include "procs/raft/clock/cluster_date.h"
#include "procs/raft/clock/node_clock.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peers.h"
#include "shm/pages/board.h"

#define CLUSTER_TIME_ASK_MIN_MS 10 /* while the time is unknown, requests pause from this to */
#define CLUSTER_TIME_ASK_MAX_MS 100

struct cluster_time_options {
    struct peers *peers;
    struct loop *loop;
    const char *folder;          /* the log's folder */
    void (*on_known)(void *arg); /* cluster time is known: entries can be stamped from now on */
    void *arg;
};

struct cluster_time {
    const struct group *group;
    struct board *board;
    struct cluster_time_options options;
    struct node_clock clock;
    struct cluster_date date;
    struct clock_memory memory;
    struct loop_timer timer; /* triggers the next request */
    uint64_t ask_ms;         /* the current pause between requests */
    uint64_t check_ns;       /* when to check the wall clock next */
    uint64_t stopped_ms;     /* see cluster_time_stop; 0: cluster time runs */
};

void cluster_time_init(struct cluster_time *time, const struct group *group, struct board *board);
/* After the peers are created, and before the core's first step. */
void cluster_time_open(struct cluster_time *time, const struct cluster_time_options *options);
void cluster_time_close(struct cluster_time *time);
/* On the rescue node of this point, before the core's first step: cluster time and date stand
 * still. */
void cluster_time_stop(struct cluster_time *time, uint64_t before, uint64_t time_ms,
                       int64_t date_shift_ms);

/* An entry with this stamp was added to the log. */
void cluster_time_note(struct cluster_time *time, uint64_t stamp_ms);
uint64_t cluster_time_last_ms(const struct cluster_time *time);

/* This node begins to lead. cluster_time_stamp stamps new entries, once cluster time is known. */
void cluster_time_lead(struct cluster_time *time);
bool cluster_time_is_known(const struct cluster_time *time);
uint64_t cluster_time_stamp(struct cluster_time *time);

/* There is another leader, or none. The last one's answers no longer count. */
void cluster_time_on_leader(struct cluster_time *time);
/* There is a connection to this peer, or a new one from it. */
void cluster_time_on_peer(struct cluster_time *time, struct peer *peer);
/* At a follower, once a second: asks the leader, and reports this node's wall clock. */
void cluster_time_ask(struct cluster_time *time, struct peer *leader);
/* At the end of each turn. Works only once a second. */
void cluster_time_check(struct cluster_time *time);
/* CLOCK_ASK or TIME. The body is consumed or refused. */
void cluster_time_on_message(struct cluster_time *time, struct peer *from, enum peer_message number,
                             struct unpack *body);

#endif
