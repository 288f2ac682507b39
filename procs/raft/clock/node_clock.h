/* node_clock.h - what this node knows of cluster time (I8), from its start until it leads.
 *
 *   1. At its start a node does not know cluster time. Until it does, it serves no reads of the
 *      cache, and as a leader it adds no commands to the log. It asks all nodes that it can reach,
 *      many times a second. A restarted node asks long before it may stand for election, so a
 *      new leader usually knows.
 *   2. The leader's answers count (clock_sync.h). While no leader is known, answers of nodes that
 *      followed one count, too.
 *   3. A new leader that got no such answer decides by clock_poll.h.
 *   4. Cluster time stays known once it is. A follower that begins to lead continues with it, but
 *      after the last stamp in the log.
 *   5. A follower's time may be behind by up to a round trip. It is never behind a stamp in the
 *      log, so that a new entry does not seem to live longer than its client wanted.
 *
 * Pure: times are passed in. cluster_time.h connects it to the node.
 */
#ifndef INSI_RAFT_NODE_CLOCK_H
#define INSI_RAFT_NODE_CLOCK_H

#include "procs/raft/clock/clock_poll.h"
#include "procs/raft/clock/clock_sync.h"

/* ---- at the leader ---- */

/* Cluster time at the leader (I8), in ms since 1970, for the stamps of entries.
 *
 *   1. A new leader continues with the cluster time that it knows (cluster_time.h), but after the
 *      last stamp in the log.
 *   2. From then on cluster time advances with boot time. A wall clock that jumps changes nothing.
 *   3. A stamp is never less than the one before it in the log.
 */
struct cluster_clock {
    int64_t offset_ms; /* cluster time - boot time, since this node leads */
    uint64_t last_ms;  /* the newest stamp in the log */
};

/* An entry with this stamp is in the log. */
void cluster_clock_note(struct cluster_clock *clock, uint64_t stamp_ms);

/* This node begins to lead. now_ms: cluster time now, as far as this node knows. Returns the offset
 * to show from now on. */
int64_t cluster_clock_lead(struct cluster_clock *clock, uint64_t boot_ms, uint64_t now_ms);

/* The stamp for entries that are appended now. Only for a leader. */
uint64_t cluster_clock_stamp(struct cluster_clock *clock, uint64_t boot_ms);

/* ---- at every node ---- */

#define NODE_CLOCK_TIMEOUT_NS 100000000ull /* the moment of rule 4 in clock_poll.h */

struct node_clock { /* zeroed before first use */
    bool is_known;
    int64_t offset_ms; /* cluster time - boot time */
    bool leads;
    uint64_t leader; /* raft id; 0: none is known */
    uint64_t lead_ns;
    struct cluster_clock stamps;
    struct clock_sync sync;
    struct clock_poll poll;
};

struct clock_answer {
    uint64_t id; /* raft id of the node */
    enum clock_source source;
    uint64_t asked_ns; /* boot time here when the request was sent */
    uint64_t cluster_ns;
};

struct clock_electorate { /* the arguments of clock_poll_decide */
    struct clock_report own;
    struct clock_voter others[LIMIT_NODES];
    uint32_t count;
};

/* An earlier process of this boot knew cluster time, and readers may have seen it. */
void node_clock_resume(struct node_clock *clock, int64_t offset_ms);

/* An entry with this stamp was added to the log. A follower raises its time to it (rule 5). */
void node_clock_note(struct node_clock *clock, uint64_t boot_ms, uint64_t stamp_ms);

/* There is another leader; 0: none. */
void node_clock_follow(struct node_clock *clock, uint64_t leader);

/* This node begins to lead. */
void node_clock_lead(struct node_clock *clock, uint64_t now_ns,
                     const struct clock_electorate *electorate);
/* For a leader that does not know cluster time: tries again, after an answer and after a while.
 * True: it is known now. */
bool node_clock_decide(struct node_clock *clock, uint64_t now_ns,
                       const struct clock_electorate *electorate);

/* False: the answer is impossible. ask_again: ask this node once more, at once. */
bool node_clock_hear(struct node_clock *clock, const struct clock_answer *answer, uint64_t now_ns,
                     bool *ask_again);

#endif
