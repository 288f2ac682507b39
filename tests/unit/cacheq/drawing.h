/* drawing.h - what the drawn workloads of fair keys, messages and children share: the jobs that the
 * queues list, and the calls by which workers and operators disturb them. */
#ifndef INSI_TESTS_UNIT_CACHEQ_DRAWING_H
#define INSI_TESTS_UNIT_CACHEQ_DRAWING_H

#include "steering.h"

#define DRAWN_EXPECT(condition)                                                                    \
    do {                                                                                           \
        if (!(condition))                                                                          \
            cr_assert_fail("seed %u, index %u: %s", drawn_seed, (unsigned)last_index, #condition); \
    } while (0)

extern unsigned drawn_seed;

/* Begins with an empty map, a queue "q" with three attempts, and "dead" for its dead letters. */
void drawn_begin(unsigned seed);
/* Deletes both queues, and checks that nothing is left. Returns a hash of all results. */
uint64_t drawn_end(void);

uint64_t drawn_below(uint64_t bound);
bool drawn_chance(unsigned one_in);

/* Does all that is due. Unlike elapse, it takes as many entries on a node that has restarted. */
void drawn_settle(void);

/* Visits the jobs of a queue in all states. `visit` may read from the transaction. */
void drawn_scan(const char *key, void visit(MDB_txn *txn, const struct queue_job *job));

/* Applies a command that must succeed, or fail with this error. Returns whether it has
 * succeeded. */
bool drawn_apply(const struct command *command, int refusal);
/* Pops a job of "q" with a short lease. It is valid until the next pop. */
bool drawn_take(struct popped *out);
/* Draws one of the last leases, which may have ended. Its job is zero before the first pop. */
const struct popped *drawn_lease(void);

/* Does one thing that keeps each job: nacks, refunds, extends, buries or retries, or lets time
 * pass. With `restarts`, the node may also restart, or continue from a snapshot. */
void drawn_disturb(bool restarts);

#endif
