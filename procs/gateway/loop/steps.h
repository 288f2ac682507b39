/* steps.h - does long work in short steps, and lets the loop serve other requests in between.
 *
 * The rule: no request holds the loop for more than about 1 ms for each 256 KiB that it sends or
 * receives. Work that may take longer does a step of STEP_NS and waits in line for the next one.
 * Each scope has a line, and the scopes take turns, however many steps they have. Each turn of the
 * loop does one step. It does more of them while all together stay below BUDGET_TURN_NS and within
 * the usual duty cycle (base/os/duty_cycle.h). Long work thus advances even when the loop is busy,
 * and other requests wait for BUDGET_TURN_NS at most.
 *
 * Only the loop's thread uses this module.
 */
#ifndef INSI_GATEWAY_STEPS_H
#define INSI_GATEWAY_STEPS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "base/model/share.h"
#include "procs/gateway/loop/budget.h"
#include "procs/gateway/loop/wait.h"

#define STEP_NS 250000ull /* how long a step may take; the step itself checks the clock */
#define STEPS_MAX 1024    /* maximum queued steps; scopes share them (base/model/share.h) */

typedef void step_fn(void *arg);

struct step {     /* embedded by its owner, zeroed before first use */
    step_fn *run; /* does one step; to do another one it calls step_begin again */
    void *arg;
    const struct scope *scope; /* NULL: the gateway's own work */
    struct wait wait;          /* open while it is in line */
    /* private to steps.c */
    struct step_line *line;
    TAILQ_ENTRY(step) in_line;
    struct steps *steps;
    struct share_claim count;
};

struct steps {
    TAILQ_HEAD(, step_line) turns; /* the line whose turn is next comes first */
    struct table lines;            /* the same lines, by the account of their scope in `count` */
    struct share_ledger count;
    const struct step *running;
    struct timer timer;
    uint64_t paused_ns; /* when the last steps ended */
};

void steps_init(struct steps *steps, struct timers *timers);

/* Puts the step at the end of its scope's line. E_BUSY, but never for the running step. */
int step_begin(struct steps *steps, struct step *step);
void step_end(struct steps *steps, struct step *step); /* may be called if it does not wait */

#endif
