/* steps.c - see steps.h. */
#include "procs/gateway/request/steps.h"

#include "base/check.h"
#include "base/error.h"
#include "procs/gateway/cluster/throttle.h"

#define STEPS_SHARE 3 /* steps may take a third of the time that other work took */

void steps_init(struct steps *steps, uint64_t (*now_ns)(void))
{
    *steps = (struct steps){.now_ns = now_ns};
    TAILQ_INIT(&steps->line);
    TAILQ_INIT(&steps->resting);
}

static struct step_line *steps_line_of(struct steps *steps, const struct step *step)
{
    return step->rests ? &steps->resting : &steps->line;
}

int step_begin(struct steps *steps, struct step *step)
{
    CHECK(!step->is_waiting);
    if (steps->count == STEPS_MAX)
        return E_BUSY;
    step->is_waiting = true;
    step->rests = step->is_bulk && steps->now_ns() < steps->company_ns + THROTTLE_COMPANY_NS;
    TAILQ_INSERT_TAIL(steps_line_of(steps, step), step, line);
    steps->count++;
    return 0;
}

void step_end(struct steps *steps, struct step *step)
{
    if (!step->is_waiting)
        return;
    step->is_waiting = false;
    TAILQ_REMOVE(steps_line_of(steps, step), step, line);
    steps->count--;
}

void steps_note_company(struct steps *steps, uint64_t now_ns)
{
    steps->company_ns = now_ns;
}

/* Returns the time after it. */
static uint64_t steps_run_first(struct steps *steps, struct step_line *line)
{
    struct step *step = TAILQ_FIRST(line);
    step_end(steps, step);
    step->run(step->arg);
    return steps->now_ns();
}

void steps_run(struct steps *steps)
{
    uint64_t begun_ns = steps->now_ns(), now_ns = begun_ns;
    uint64_t room_ns = (begun_ns - steps->rested_ns) / STEPS_SHARE;
    if (room_ns > STEPS_TURN_NS)
        room_ns = STEPS_TURN_NS;
    if (!TAILQ_EMPTY(&steps->resting) && now_ns >= steps->rest_until_ns) {
        now_ns = steps_run_first(steps, &steps->resting);
        steps->rest_until_ns = now_ns + STEPS_REST_NS;
    }
    while (!TAILQ_EMPTY(&steps->line)) {
        now_ns = steps_run_first(steps, &steps->line);
        if (now_ns - begun_ns + STEP_NS > room_ns)
            break;
    }
    steps->rested_ns = now_ns;
}

uint64_t steps_due_ns(const struct steps *steps)
{
    if (!TAILQ_EMPTY(&steps->line))
        return 0;
    return TAILQ_EMPTY(&steps->resting) ? UINT64_MAX : steps->rest_until_ns;
}
