/* cluster_date.h - the date: cluster time, corrected for people by the members' wall clocks
 * (wall_clocks.h). The leader determines it, the other nodes adopt it, and the board shows it.
 *
 * Everything that it gets is borrowed for life.
 */
#ifndef INSI_RAFT_CLUSTER_DATE_H
#define INSI_RAFT_CLUSTER_DATE_H

#include "procs/raft/clock/wall_clocks.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peer_cluster.h"
#include "shm/pages/board.h"

#define CLUSTER_DATE_WRONG_MS 60000 /* a difference of this much is logged */
#define CLUSTER_DATE_CHECKS 3       /* checks before that: the date may have to settle first */

struct cluster_date {
    const struct group *group;
    struct board *board;
    struct wall_clocks walls; /* at the leader, and at any node that does not know cluster time */
    bool is_early;            /* walls holds differences from boot time, not cluster time */
    unsigned wrong_checks;    /* checks that found this node's wall clock wrong */
    bool is_logged, is_logged_own; /* logged: cluster time is wrong, or this node's clock */
    int64_t sent_shift_ms;         /* the last one sent to the followers */
};

void cluster_date_init(struct cluster_date *date, const struct group *group, struct board *board);

/* This node begins to lead, and knows cluster time. */
void cluster_date_lead(struct cluster_date *date);
/* Once a second, while cluster time is known. */
void cluster_date_check(struct cluster_date *date);

/* This node leads, and has to send the others a new date. */
bool cluster_date_is_news(struct cluster_date *date);

/* Returns the time to report with cluster_ns (PEER_TIME): the date if leading, else the wall
 * clock. */
uint64_t cluster_date_report_ms(const struct cluster_date *date, uint64_t cluster_ns);
/* A report of a node that knows cluster time: the leader's date, or a member's wall clock. */
void cluster_date_hear(struct cluster_date *date, uint64_t id, const struct peer_time *report);
/* The wall clock of a node that does not know cluster time. After a stop of all nodes, the new
 * leader needs it to give the first events the right date. */
void cluster_date_hear_wall(struct cluster_date *date, uint64_t id, uint64_t wall_ms);

#endif
