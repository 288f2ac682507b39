/* allowance.h - decides how much cache and queues may hold on this node, given the free space on
 * tmpfs and the free memory (base/room.h). It writes this limit to the board. Gateways put the
 * smallest limit of all members into their commands.
 *
 * The limit is updated after commits, at most every ALLOWANCE_LOOK_MS or ALLOWANCE_LOOK_BYTES of
 * new data. While space is short, a timer also updates it without commits, because another process
 * may free space. Otherwise there is no timer.
 */
#ifndef INSI_PROCS_CACHEQ_ALLOWANCE_H
#define INSI_PROCS_CACHEQ_ALLOWANCE_H

#include "base/room.h"
#include "procs/cacheq/state.h"
#include "procs/worker/worker.h"

#define ALLOWANCE_LOOK_MS 100
#define ALLOWANCE_LOOK_BYTES (256u << 10)
#define ALLOWANCE_AGAIN_MS 500

struct allowance {
    const struct cacheq *cacheq;
    struct worker *worker;
    struct room_place place;
    struct room_retention retention; /* takes a part of the space */
    uint64_t looked_ns;              /* 0: never */
    uint64_t looked_bytes;           /* what cache and queues counted for then */
    struct loop_timer timer;
};

void allowance_init(struct allowance *allowance, const struct cacheq *cacheq);

/* Hooks of the worker. */
void allowance_configured(struct allowance *allowance, const struct config *config);
void allowance_on_committed(struct allowance *allowance, struct worker *worker);

#endif
