/* sweeper.c - decides when each job proposes its next command. */
#include "procs/worker/sweeper.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "procs/worker/worker.h"

#define SWEEPER_TIME_MS 100    /* interval between two checks whether cluster time is known */
#define SWEEPER_OWN_PAUSE_MS 1 /* pause between steps of the jobs that all workers have */

struct sweeper {
    struct sweeper_job job;
    struct worker *worker;
    struct loop_timer timer;
    bool is_in_flight;
    uint64_t applied; /* commands of this job, at the time of the proposal */
    uint64_t pause_until_ns, retry_at_ns;
};

static void sweeper_propose(struct sweeper *sweeper, const struct command *command, uint64_t now_ns)
{
    int error = worker_propose(sweeper->worker, command, sweeper->job.is_for_all);

    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY); /* the timer tries again */
    sweeper->is_in_flight = true;
    sweeper->applied = *sweeper->job.applied;
    sweeper->retry_at_ns = now_ns + SWEEPER_RETRY_MS * NS_PER_MS;
}

static void sweeper_note_done(struct sweeper *sweeper, uint64_t now_ns)
{
    if (!sweeper->is_in_flight)
        return;
    bool is_done = sweeper->applied != *sweeper->job.applied;
    if (is_done)
        sweeper->pause_until_ns = now_ns + sweeper->job.pause_ms * NS_PER_MS;
    if (is_done || now_ns >= sweeper->retry_at_ns)
        sweeper->is_in_flight = false;
}

static void sweeper_drive(struct sweeper *sweeper)
{
    const struct worker *worker = sweeper->worker;
    struct loop *loop = worker->loop;
    uint64_t now_ns = loop_now_ns(loop), at_ns;
    struct command command;

    sweeper_note_done(sweeper, now_ns);
    uint64_t due_ms =
        worker->is_leader ? sweeper->job.next(sweeper->job.state, &command) : UINT64_MAX;
    if (due_ms == UINT64_MAX || command_level((int)command.operation) > worker->applier.level) {
        sweeper->is_in_flight = false;
        loop_timer_clear(loop, &sweeper->timer);
        return;
    }
    if (due_ms > 0 && !board_has_cluster_time(worker->board)) { /* a new leader learns it soon */
        loop_timer_set(loop, &sweeper->timer, now_ns + SWEEPER_TIME_MS * NS_PER_MS);
        return;
    }
    /* A rescue node leaves even overdue work undone, so that its data stands still for a copy. */
    if (due_ms > 0 && board_rescue_before(worker->board) != 0) {
        loop_timer_clear(loop, &sweeper->timer);
        return;
    }
    uint64_t now_ms = due_ms > 0 ? board_cluster_time_ms(worker->board) : 0;
    uint64_t due_ns = due_ms > now_ms ? now_ns + (due_ms - now_ms) * NS_PER_MS : now_ns;
    at_ns = due_ns > sweeper->pause_until_ns ? due_ns : sweeper->pause_until_ns;
    if (!sweeper->is_in_flight && at_ns <= now_ns)
        sweeper_propose(sweeper, &command, now_ns);
    loop_timer_set(loop, &sweeper->timer, sweeper->is_in_flight ? sweeper->retry_at_ns : at_ns);
}

static void sweeper_on_timer(void *arg)
{
    sweeper_drive(arg);
}

static uint64_t sweeper_next_backfill(const void *state, struct command *command)
{
    const struct usage *usage = state;

    *command = (struct command){.operation = COMMAND_QUOTA_COUNT};
    return usage->backfill.stage == QUOTA_BACKFILL_DONE ? UINT64_MAX : 0;
}

static uint64_t sweeper_next_slots(const void *state, struct command *command)
{
    const struct applier *applier = state;

    *command = (struct command){.operation = COMMAND_SLOTS_EXPIRE};
    return applier->slots_due_ms;
}

void sweepers_open(struct worker *worker)
{
    const struct applier *applier = &worker->applier;
    const struct sweeper_job own[] = {
        {sweeper_next_backfill, &applier->usage, &applier->usage.steps, SWEEPER_OWN_PAUSE_MS,
         false},
        {sweeper_next_slots, applier, &applier->slot_steps, SWEEPER_OWN_PAUSE_MS, false}};
    const struct sweeper_job *jobs = worker->kind->sweepers;
    unsigned count = 0;

    while (jobs != NULL && jobs[count].next != NULL)
        count++;
    worker->sweeper_count = count + sizeof(own) / sizeof(own[0]);
    worker->sweepers = mem_alloc(worker->sweeper_count * sizeof(*worker->sweepers));
    for (unsigned i = 0; i < worker->sweeper_count; i++) {
        struct sweeper *sweeper = &worker->sweepers[i];
        *sweeper = (struct sweeper){.job = i < count ? jobs[i] : own[i - count],
                                    .worker = worker,
                                    .timer = {.fire = sweeper_on_timer, .arg = sweeper}};
    }
}

void sweepers_on_committed(struct worker *worker)
{
    for (unsigned i = 0; i < worker->sweeper_count; i++)
        sweeper_drive(&worker->sweepers[i]);
}

void sweepers_on_role_changed(struct worker *worker)
{
    for (unsigned i = 0; i < worker->sweeper_count; i++) {
        worker->sweepers[i].is_in_flight = false;
        sweeper_drive(&worker->sweepers[i]);
    }
}
