/* promises.h - judges what the manual promises about rate limits and batches. It knows what clients
 * have sent and received, and which jobs a list of each queue shows. It shares no code with the
 * rules that it judges. A broken promise fails the test. */
#ifndef INSI_TESTS_UNIT_CACHEQ_PROMISES_H
#define INSI_TESTS_UNIT_CACHEQ_PROMISES_H

#include "shm/records/queue_batches.h"
#include "steering.h"

/* Names of queues, and of batches. `scope` and `other_scope` use the same. The second queue is the
 * default dead-letter queue of the first. Those of the others are emptied after each entry. */
#define PROMISES_NAMES 3
#define PROMISES_JOBS 4000 /* pushes of one workload; it has no more entries either */
#define PROMISES_THEN "final"
enum { PROMISES_PLACES = 2 * PROMISES_NAMES }; /* those of `scope`, then those of `other_scope` */

extern const char *const promises_queues[PROMISES_NAMES], *const promises_batches[PROMISES_NAMES];

/* names: one of these two lists. */
unsigned promises_place(const char *const *names, const struct scope *tenant, struct slice name);
const struct scope *promises_tenant(size_t place);
struct slice promises_name(const char *const *names, size_t place);

struct promises_tally { /* what the workloads have met */
    unsigned departures[DEPARTURE_CANCELLED + 1], ends[BATCH_CANCELLED + 1];
    unsigned held_back, woken, full, dead_finals;
    unsigned late_cancels, orphans; /* the latter: open parts of cancelled and deleted batches */
};
extern struct promises_tally promises_met;

void promises_begin(unsigned seed);
/* The value for the next push, and its journal after it. They last until the next call. */
struct slice promises_new_value(size_t padding, struct slice journal);
size_t promises_job_number(struct slice value); /* how many pushes had succeeded before its own */
bool promises_knows_lease(struct lease_id id);  /* whether a pop has returned it */
/* Applies one command, or several as a transaction, and judges the outcome. A transaction has no
 * pop and no move, and at most one push. A command names at most one lease or job. */
void promises_apply(const struct command *calls, unsigned count);
/* If set, it is called after each such entry, while the applier still has the results. */
extern void (*promises_observer)(const struct command *calls, unsigned count, int error);
/* Does all that is due, and checks that nothing else waits for the server. */
void promises_settle(void);

#endif
