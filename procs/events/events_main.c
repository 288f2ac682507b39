/* events_main.c - insi-events: retains events in events.mdb on tmpfs and sends them to gateways. */
#include <stddef.h>

#include "base/clock.h"
#include "procs/events/events.h"
#include "procs/events/fanout.h"
#include "procs/worker/commit.h"
#include "procs/worker/run.h"

#define EVENTS_REACHED_NS (250 * NS_PER_MS) /* interval between two EVENT_REACHED */

static struct events events;
static struct loop_timer reached_timer;

static void events_on_reached_timer(void *)
{
    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++)
        fanout_send_reached(&events.fanouts[i]);
}

/* Sets the timer only if needed, so that an idle worker does not wake up. */
static void events_set_reached_timer(struct worker *worker)
{
    bool is_due = false;

    for (unsigned i = 0; i < LIMIT_GATEWAYS && !is_due; i++)
        is_due = fanout_has_reached(&events.fanouts[i]);
    if (is_due && reached_timer.due_ns == 0)
        loop_timer_set(worker_loop(worker), &reached_timer,
                       loop_now_ns(worker_loop(worker)) + EVENTS_REACHED_NS);
}

/* Sends new events before the next transaction, which may drop them from the ring. */
static void events_on_committed(void *, struct worker *worker)
{
    uint64_t applied_index = worker_applied_index(worker);

    if (!events_have_unsent(&events, applied_index))
        return;
    MDB_txn *txn = worker_read_begin(worker);
    int error = events_run_live(&events, txn, applied_index);
    worker_read_end(worker);
    if (error != 0)
        worker_fail(worker, "events", error);
}

static void events_on_measured(void *, struct worker *, const struct tmpfs_budget *budget)
{
    events.budget = budget;
}

static void events_sweep(struct worker *worker)
{
    if (!events_have_sweeps(&events))
        return;
    MDB_txn *txn = worker_read_begin(worker);
    int error = events_run_sweeps(&events, txn);
    worker_read_end(worker);
    if (error != 0)
        worker_fail(worker, "sweep", error);
}

/* If there is no space for housekeeping now, the next transaction continues with it. */
static void events_on_turn_end(void *arg, struct worker *worker)
{
    bool has_committed = events_need_housekeeping(&events) && worker_housekeep(worker);

    events_on_committed(arg, worker); /* events that had to wait for a window */
    events_sweep(worker);
    events_set_reached_timer(worker);
    if (events_have_sweeps(&events) || (has_committed && events_need_housekeeping(&events)))
        loop_run_again(worker_loop(worker));
}

static void events_on_gateway_up(void *, struct worker *worker, unsigned gateway)
{
    fanout_begin(&events.fanouts[gateway], worker_gateway_link(worker, gateway),
                 worker_applied_index(worker));
}

static void events_on_gateway_down(void *, struct worker *, unsigned gateway)
{
    fanout_end(&events.fanouts[gateway]);
}

static void events_on_gateway_message(void *, struct worker *worker, unsigned gateway,
                                      enum msg type, struct unpack *body)
{
    events_on_message(&events, gateway, type, body, worker_applied_index(worker));
}

int main(int argc, char **argv)
{
    static const struct worker_kind kind = {
        .proc = PROC_EVENTS,
        .map_kind = MAP_EVENTS,
        .is_volatile = true,
        .load = events_load,
        .rewind = events_rewind,
        .store = events_store,
        .apply = events_apply,
        .committed = events_on_committed,
        .measured = events_on_measured,
        .configured = events_configured,
        .turn_ended = events_on_turn_end,
        .gateway_up = events_on_gateway_up,
        .gateway_down = events_on_gateway_down,
        .gateway_message = events_on_gateway_message,
        .arg = &events,
    };

    events_init(&events);
    reached_timer.fire = events_on_reached_timer;
    worker_run(&kind, argc, argv);
}
