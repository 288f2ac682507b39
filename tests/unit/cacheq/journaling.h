/* journaling.h - judges the journals of the workloads of promises.h: what pops and lists show of
 * them, whom a signal wakes, and when a step renews the attempts. It knows what clients have sent
 * and received, and shares no code with the rules that it judges. A mistake fails the test. */
#ifndef INSI_TESTS_UNIT_CACHEQ_JOURNALING_H
#define INSI_TESTS_UNIT_CACHEQ_JOURNALING_H

#include "promises.h"

#define JOURNALING_STEPS 6 /* the first entries of the list; the others are signals */
#define JOURNALING_ENTRIES 11
/* All entries that a workload may send. The journal of a push has one of them. */
struct slice journaling_entry(uint64_t place);

struct journaling_tally { /* what the workloads have met */
    unsigned steps, late_steps, repeated_steps, lost_steps, full;
    unsigned signals[QUEUE_BLOCKED + 1], repeated_signals, dead_signals, missing_jobs;
    unsigned woken, cut_short, renewed, crashed, popped;
};
extern struct journaling_tally journaling_met;

void journaling_begin(unsigned seed);
/* A promises_observer. An entry has at most one step or signal, as its first call. */
void journaling_judge(const struct command *calls, unsigned count, int error);

#endif
