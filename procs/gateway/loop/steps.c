/* steps.c - the line of long work, and its share of each turn. */
#include "procs/gateway/loop/steps.h"

#include "base/check.h"
#include "base/duty_cycle.h"
#include "base/error.h"

void step_end(struct steps *steps, struct step *step)
{
    if (!wait_is_open(&step->wait))
        return;
    wait_end(&step->wait);
    TAILQ_REMOVE(&steps->line, step, line);
    share_give_back(&step->place);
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
        !share_ledger_admits(&steps->places, share_of(STEPS_MAX), step->scope, 1))
        return E_BUSY;
    wait_begin(&step->wait, &kind, step, steps->timer.timers, TIMER_NEVER);
    step->steps = steps;
    TAILQ_INSERT_TAIL(&steps->line, step, line);
    step->place = share_take(&steps->places, step->scope, 1);
    timer_set_by(&steps->timer, 0);
    return 0;
}

static void steps_run(void *arg)
{
    struct steps *steps = arg;
    const struct timers *timers = steps->timer.timers;
    const uint64_t ns = duty_cycle_work_ns(timers_now(timers) - steps->paused_ns, DUTY_CYCLE_PARTS);
    const struct budget budget = budget_begin(timers, ns < BUDGET_TURN_NS ? ns : BUDGET_TURN_NS);
    while (!TAILQ_EMPTY(&steps->line)) {
        struct step *step = TAILQ_FIRST(&steps->line);
        step_end(steps, step);
        steps->running = step;
        step->run(step->arg);
        steps->running = NULL;
        if (budget_left_ns(&budget) < STEP_NS)
            break;
    }
    steps->paused_ns = timers_now(timers);
    timer_set(&steps->timer, TAILQ_EMPTY(&steps->line) ? TIMER_NEVER : 0);
}

void steps_init(struct steps *steps, struct timers *timers)
{
    *steps = (struct steps){0};
    TAILQ_INIT(&steps->line);
    timer_init(&steps->timer, timers, steps_run, steps);
}
