/* clock_poll.h - determines cluster time for a new leader that does not know it, from its own
 * memory and the reports of other nodes (I8).
 *
 *   1. A node that leads or follows a leader knows cluster time, and its report decides.
 *   2. If there is no such report, all nodes were stopped. A node whose machine stayed up remembers
 *      how far its boot clock is from cluster time, and boot clocks do not jump. Such a report
 *      decides.
 *   3. If there is none either, all machines were off, and only wall clocks can tell for how long.
 *      Each node reports its guess (clock_memory.h). A single wall clock proves nothing, so the
 *      median of a majority of the voters decides. If two are in the middle, the earlier one
 *      decides: deadlines then come late rather than early.
 *   4. Rules 2 and 3 decide only after a moment in which the other nodes can answer.
 *
 * Pure: times are passed in.
 */
#ifndef INSI_RAFT_CLOCK_POLL_H
#define INSI_RAFT_CLOCK_POLL_H

#include <stdint.h>

#include "base/limits.h"
#include "procs/raft/peers/peer_cluster.h"

struct clock_report {
    uint64_t id; /* raft id of the node */
    enum clock_source source;
    uint64_t trip_ns;  /* round trip; the offset may be this far behind */
    int64_t offset_ns; /* cluster time - boot time here */
};

struct clock_poll { /* zeroed before first use */
    struct clock_report reports[LIMIT_NODES];
    uint32_t count;
};

struct clock_voter { /* another voter */
    uint64_t id;
    bool can_answer; /* it is connected */
};

/* Keeps the best report of each node, but no guess that a later one contradicts. */
void clock_poll_note(struct clock_poll *poll, const struct clock_report *report);

/* own: this node's report. is_late: the wait of rule 4 is over. False: wait for more reports. */
bool clock_poll_decide(const struct clock_poll *poll, const struct clock_report *own,
                       const struct clock_voter *others, uint32_t count, bool is_late,
                       int64_t *offset_ns);

#endif
