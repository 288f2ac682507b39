/* steps.h - does long work in short steps, and lets the loop serve other requests in between.
 *
 * The rule: no request holds the loop for more than some 1 ms for each 256 KiB that it sends or
 * receives. Work that may take longer does a step of STEP_NS and waits in line for the next one.
 * Each turn of the loop does the first step of the line. It does more of them while all together
 * stay below STEPS_TURN_NS and a third of the time that the loop spent elsewhere since the last
 * ones. So all work in line advances at the same pace, also when the loop is busy, and other
 * requests wait for STEPS_TURN_NS at most.
 *
 * Bulk work, such as a download, would keep a processor busy for seconds. While the gateway also
 * answers other clients (cluster/throttle.h), its steps wait in a second line, which rests for
 * STEPS_REST_NS after each.
 *
 * Only the loop's thread uses this module. It knows no HTTP, and tests pass in their own time.
 */
#ifndef INSI_GATEWAY_STEPS_H
#define INSI_GATEWAY_STEPS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#define STEP_NS 250000ull /* how long a step may take; the step itself checks the clock */
#define STEPS_TURN_NS 1000000ull
#define STEPS_REST_NS 500000ull
#define STEPS_MAX 1024 /* in line; above that: E_BUSY */

typedef void step_fn(void *arg);

struct step {     /* embedded by its owner, zeroed before first use */
    step_fn *run; /* does one step; to do another one it calls step_begin again */
    void *arg;
    bool is_bulk; /* its request is no company for other bulk work, either */
    /* of steps.c */
    TAILQ_ENTRY(step) line;
    bool is_waiting, rests;
};

struct steps {
    TAILQ_HEAD(step_line, step) line, resting;
    unsigned count;      /* of both lines */
    uint64_t company_ns; /* when another client was last answered */
    uint64_t rest_until_ns;
    uint64_t (*now_ns)(void);
    uint64_t rested_ns; /* when the last steps ended */
};

void steps_init(struct steps *steps, uint64_t (*now_ns)(void));

/* Puts the step at the end of the line. E_BUSY, but never when called from within a step. */
int step_begin(struct steps *steps, struct step *step);
void step_end(struct steps *steps, struct step *step); /* may be called if it does not wait */

/* The gateway has answered a request that is not bulk work. */
void steps_note_company(struct steps *steps, uint64_t now_ns);

void steps_run(struct steps *steps);              /* at most once a turn */
uint64_t steps_due_ns(const struct steps *steps); /* when to run next; UINT64_MAX: never */

#endif
