/* slowness.h - decides whether a leader is so slow that another member should lead.
 *
 *   1. Every node measures its delay: how long its disk, and then its workers, make no progress
 *      while work waits. Time in a queue does not count. Under full load the queue is at the
 *      leader, and would move with the leadership.
 *   2. A follower that keeps up reports its delay every second, with the round trip to the leader.
 *   3. A member is clearly faster in a second in which the leader's delay is at least
 *      SLOWNESS_DELAY_NS, and SLOWNESS_FACTOR times the member's. Other busy seconds count against
 *      it. It should lead when it is SLOWNESS_SECONDS ahead.
 *   4. Leading itself may be what makes a node slow. So each attempt doubles those seconds, until
 *      there was none for SLOWNESS_FORGET_NS.
 *
 * Pure: times are passed in.
 */
#ifndef INSI_RAFT_SLOWNESS_H
#define INSI_RAFT_SLOWNESS_H

#include "base/clock.h"
#include "procs/raft/core/raft.h"

#define SLOWNESS_DELAY_NS (100 * NS_PER_MS)
#define SLOWNESS_FACTOR 4
#define SLOWNESS_SECONDS 5u
#define SLOWNESS_FORGET_NS (3600 * NS_PER_S)
#define SLOWNESS_REPORT_NS (2 * NS_PER_S) /* a report counts for this long */

struct slowness_meter {
    uint64_t done;       /* as last noted */
    uint64_t since_ns;   /* the beginning of the current wait; 0: no work waits */
    double sum, squares; /* sums of this second's waits (ns), and of their squares */
    uint64_t delay_ns;   /* the delay in the last second that had work */
};

struct slowness_member {
    uint64_t id, delay_ns, reported_ns;
    unsigned seconds; /* rule 3 */
};

struct slowness { /* zeroed before first use */
    struct slowness_meter disk, workers;
    uint64_t delay_ns; /* this node's */
    struct slowness_member members[RAFT_MEMBERS_MAX];
    unsigned attempts;
    uint64_t attempted_ns;
};

/* In every turn: the work up to `done` is finished, and that up to `wanted` waits. */
void slowness_note(struct slowness_meter *meter, uint64_t done, uint64_t wanted, uint64_t now_ns);
void slowness_note_report(struct slowness *slowness, uint64_t id, uint64_t delay_ns,
                          uint64_t now_ns);
/* Once a second: updates delay_ns, and compares it with the reports. */
void slowness_tick(struct slowness *slowness, uint64_t now_ns);

/* The fastest member that should lead; NULL: none. */
const struct slowness_member *slowness_choose(const struct slowness *slowness);
void slowness_note_attempt(struct slowness *slowness, uint64_t now_ns);

#endif
