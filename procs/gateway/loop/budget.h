/* budget.h - limits how long one kind of work holds the loop before other clients are served.
 *
 * Long work, woken long polls, subscribers and pipelined requests each get a budget of their own in
 * every turn of the loop, so none of them can starve another. The usual size is BUDGET_TURN_NS.
 */
#ifndef INSI_GATEWAY_BUDGET_H
#define INSI_GATEWAY_BUDGET_H

#include "procs/gateway/loop/timers.h"

#define BUDGET_TURN_NS 1000000ull
#define BUDGET_BATCH 16 /* items that budget_allows_item admits between two reads of the clock */

struct budget {
    const struct timers *timers; /* for their clock */
    uint64_t until_ns;
    unsigned items;
};

static inline struct budget budget_begin(const struct timers *timers, uint64_t ns)
{
    return (struct budget){.timers = timers, .until_ns = timers_now(timers) + ns};
}

/* Reads the clock. 0: the budget is spent. */
static inline uint64_t budget_left_ns(const struct budget *budget)
{
    const uint64_t now_ns = timers_now(budget->timers);
    return now_ns < budget->until_ns ? budget->until_ns - now_ns : 0;
}

/* Call it before each of many cheap items, and stop at the first false. It admits the first batch,
 * and another one after each false, so every loop that shares the budget makes progress. */
static inline bool budget_allows_item(struct budget *budget)
{
    const unsigned done = budget->items++;
    return done == 0 || done % BUDGET_BATCH != 0 || budget_left_ns(budget) > 0;
}

#endif
