/* steps.c - the lines of long work, and their share of each turn. */
#include "procs/gateway/loop/steps.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/duty_cycle.h"

struct step_line { /* exists while its scope has steps */
    struct table_entry entry;
    TAILQ_ENTRY(step_line) in_turns;
    TAILQ_HEAD(, step) steps;
};

static struct step_line *steps_line_of(struct steps *steps, const struct share_account *account)
{
    const uint64_t hash = table_hash_number((uintptr_t)account);
    struct step_line *line = (struct step_line *)table_first(&steps->lines, hash);
    if (line == NULL) {
        line = mem_alloc(sizeof(*line));
        TAILQ_INIT(&line->steps);
        table_add(&steps->lines, &line->entry, hash);
        TAILQ_INSERT_TAIL(&steps->turns, line, in_turns);
    }
    return line;
}

void step_end(struct steps *steps, struct step *step)
{
    if (!wait_is_open(&step->wait))
        return;
    wait_end(&step->wait);
    struct step_line *line = step->line;
    TAILQ_REMOVE(&line->steps, step, in_line);
    if (TAILQ_EMPTY(&line->steps)) {
        TAILQ_REMOVE(&steps->turns, line, in_turns);
        table_remove(&steps->lines, &line->entry);
        free(line);
    }
    share_give_back(&step->count);
}

static void step_cancel(void *arg)
{
    struct step *step = arg;
    step_end(step->steps, step);
}

int step_begin(struct steps *steps, struct step *step)
{
    static const struct wait_kind kind = {.cancel = step_cancel};
    CHECK(!wait_is_open(&step->wait));
    if (step != steps->running &&
        !share_ledger_admits(&steps->count, share_of(STEPS_MAX), step->scope, 1))
        return E_BUSY;
    wait_begin(&step->wait, &kind, step, steps->timer.timers, TIMER_NEVER);
    step->steps = steps;
    step->count = share_take(&steps->count, step->scope, 1);
    step->line = steps_line_of(steps, step->count.account);
    TAILQ_INSERT_TAIL(&step->line->steps, step, in_line);
    timer_set_by(&steps->timer, 0);
    return 0;
}

static void steps_run(void *arg)
{
    struct steps *steps = arg;
    const struct timers *timers = steps->timer.timers;
    const uint64_t ns = duty_cycle_work_ns(timers_now(timers) - steps->paused_ns, DUTY_CYCLE_PARTS);
    const struct budget budget = budget_begin(timers, ns < BUDGET_TURN_NS ? ns : BUDGET_TURN_NS);
    while (!TAILQ_EMPTY(&steps->turns)) {
        struct step_line *line = TAILQ_FIRST(&steps->turns);
        struct step *step = TAILQ_FIRST(&line->steps);
        TAILQ_REMOVE(&steps->turns, line, in_turns);
        TAILQ_INSERT_TAIL(&steps->turns, line, in_turns);
        step_end(steps, step);
        steps->running = step;
        step->run(step->arg);
        steps->running = NULL;
        if (budget_left_ns(&budget) < STEP_NS)
            break;
    }
    steps->paused_ns = timers_now(timers);
    timer_set(&steps->timer, TAILQ_EMPTY(&steps->turns) ? TIMER_NEVER : 0);
}

void steps_init(struct steps *steps, struct timers *timers)
{
    *steps = (struct steps){0};
    TAILQ_INIT(&steps->turns);
    timer_init(&steps->timer, timers, steps_run, steps);
}
