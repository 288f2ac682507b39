/* stories.h - judges the past runs of the workloads of promises.h. It knows what clients have sent
 * and received, and which jobs the queues list. Each new run needs a cause that they show, and the
 * runs together must explain where each job is and whether it is leased. It shares no code with
 * runs.c. A wrong run fails the test. */
#ifndef INSI_TESTS_UNIT_CACHEQ_STORIES_H
#define INSI_TESTS_UNIT_CACHEQ_STORIES_H

#include "promises.h"

struct stories_tally { /* what the workloads have met */
    unsigned departures[DEPARTURE_CANCELLED + 1];
    unsigned nacks, ended_leases, late_acks, swept;
};
extern struct stories_tally stories_met;

void stories_begin(unsigned seed);
/* A promises_observer. Each queue needs keep_runs before it is used, and the share must suffice. */
void stories_judge(const struct command *calls, unsigned count, int error);
/* Call when RUNS_SWEEP has nothing more to do. Checks that the right runs are left. */
void stories_judge_kept(void);

#endif
