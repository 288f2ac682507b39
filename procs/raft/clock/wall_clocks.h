/* wall_clocks.h - derives the date that people see from the members' wall clocks, at the leader.
 *
 * Cluster time never jumps. If the clocks were wrong when the cluster was founded, it stays wrong
 * by that much (I8). The date is cluster time plus a shift. The shift follows the median of the
 * members' wall clocks:
 *
 *   1. The shift changes only if a majority of the voters have reported within WALL_CLOCKS_KEEP_NS.
 *      So one clock changes nothing, except in a cluster of one.
 *   2. If two clocks are in the middle, the shift changes only if both prove it wrong, and only as
 *      far as the nearer one.
 *   3. Differences below WALL_CLOCKS_TOLERANCE_MS are ignored, because reports are not more exact
 *      than that.
 *
 * Pure: times are passed in.
 */
#ifndef INSI_RAFT_WALL_CLOCKS_H
#define INSI_RAFT_WALL_CLOCKS_H

#include <stdint.h>

#include "base/limits.h"

#define WALL_CLOCKS_KEEP_NS 5000000000ull
#define WALL_CLOCKS_TOLERANCE_MS 50

struct wall_clock {
    uint64_t id;       /* raft id of the member */
    int64_t ahead_ms;  /* its wall time - cluster time */
    uint64_t heard_ns; /* boot time of the report */
};

struct wall_clocks { /* zeroed before first use */
    struct wall_clock list[LIMIT_NODES];
    uint32_t count;
    bool has_shift;
    int64_t shift_ms; /* date - cluster time */
};

void wall_clocks_note(struct wall_clocks *clocks, uint64_t id, int64_t ahead_ms, uint64_t now_ns);
/* Adds by_ms to all reports, which were compared with another clock than cluster time. */
void wall_clocks_move(struct wall_clocks *clocks, int64_t by_ms);
/* Forgets all nodes but these, the voters. */
void wall_clocks_keep(struct wall_clocks *clocks, const uint64_t *voters, uint32_t count);

/* Adjusts the shift. True: it has changed. voters: their number. */
bool wall_clocks_settle(struct wall_clocks *clocks, uint32_t voters, uint64_t now_ns);

#endif
