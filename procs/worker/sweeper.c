/* sweeper.c - see sweeper.h. */
#include "procs/worker/sweeper.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"

#define SWEEPER_COMMAND_BYTES 64

static void sweeper_propose(struct sweeper *sweeper, const struct command *command, uint64_t now_ns)
{
    struct buf bytes;

    buf_init(&bytes, SWEEPER_COMMAND_BYTES);
    CHECK(command_encode(&bytes, command) == 0);
    int error = worker_propose(sweeper->worker, buf_slice(&bytes));
    buf_fini(&bytes);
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
    struct loop *loop = worker_loop(sweeper->worker);
    uint64_t now_ns = loop_now_ns(loop), at_ns;
    struct command command;

    sweeper_note_done(sweeper, now_ns);
    uint64_t due_ms = sweeper->job.next(sweeper->job.state, &command);
    if (!worker_is_leader(sweeper->worker) || due_ms == UINT64_MAX ||
        command_level((int)command.operation) > worker_level(sweeper->worker)) {
        sweeper->is_in_flight = false;
        loop_timer_clear(loop, &sweeper->timer);
        return;
    }
    if (!worker_has_cluster_time(sweeper->worker)) { /* a new leader learns it soon */
        loop_timer_set(loop, &sweeper->timer, now_ns + SWEEPER_TIME_MS * NS_PER_MS);
        return;
    }
    uint64_t now_ms = worker_cluster_time_ms(sweeper->worker);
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

void sweeper_init(struct sweeper *sweeper, const struct sweeper_job *job)
{
    *sweeper = (struct sweeper){.job = *job};
    sweeper->timer = (struct loop_timer){.fire = sweeper_on_timer, .arg = sweeper};
}

void sweeper_on_committed(struct sweeper *sweeper, struct worker *worker)
{
    sweeper->worker = worker;
    sweeper_drive(sweeper);
}

void sweeper_on_role_changed(struct sweeper *sweeper, struct worker *worker)
{
    sweeper->worker = worker;
    sweeper->is_in_flight = false;
    sweeper_drive(sweeper);
}
