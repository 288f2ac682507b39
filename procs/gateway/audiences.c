/* audiences.c - see audiences.h. */
#include "procs/gateway/audiences.h"

#include <errno.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "ipc/worker_gateway.h"
#include "procs/gateway/calls/polls.h"
#include "procs/gateway/events_link.h"
#include "procs/gateway/gateway.h"
#include "procs/gateway/watch/feed.h"

#define AUDIENCE_LOOK_KEYS 64 /* keys to check before it looks at the clock again */

static struct subscribers *audience_subscribers(const struct audience *audience)
{
    return request_subscribers(&audience->gateway->shared, audience->worker);
}

/* NULL for subscribers of events. */
static struct feed *audience_feed(const struct audience *audience)
{
    return audience->gateway->shared.feeds[PROC_WORKER_SLOT(audience->worker)];
}

static uint64_t audience_now(void *arg)
{
    (void)arg;
    return clock_boot_ns();
}

/* ---- API keys -------------------------------------------------------------------------------- */

struct audience_look {
    const struct board *board;
    struct subscriber_keys *keys;
};

static int audience_find_keys(struct map *map, MDB_txn *txn, void *arg)
{
    const struct audience_look *look = arg;
    struct subscriber_keys *keys = look->keys;
    struct subscriber_key *key;
    uint64_t until_ns = clock_boot_ns() + STEP_NS;
    for (unsigned i = 1; (key = subscriber_keys_next(keys)) != NULL; i++) {
        struct identity who;
        int error = auth_find_apikey(look->board, map, txn, key->hash, &who);
        if (error == E_NOT_FOUND)
            subscriber_key_set_gone(keys, key);
        else if (error != 0 && error != E_BUSY) /* the log will say when such a key expires */
            return error;
        if (i % AUDIENCE_LOOK_KEYS == 0 && clock_boot_ns() >= until_ns)
            break;
    }
    return 0;
}

/* A map that is being rebuilt lacks keys that were not deleted. So this trusts a map only if it is
 * as far as any map of this node has ever been. */
static bool audience_look_at_keys(void *arg, struct subscriber_keys *keys)
{
    struct audience *audience = arg;
    const struct request_shared *shared = &audience->gateway->shared;
    uint64_t applied_index = board_read_applied(shared->board, PROC_STORAGE);
    uint64_t shown_index = board_read_shown(shared->board, PROC_STORAGE);
    if (!keys->is_looking) {
        if (applied_index == audience->keys_index || applied_index < shown_index)
            return false;
        audience->keys_round_index = applied_index;
        subscriber_keys_begin_round(keys);
    }
    if (read_now(request_reads(shared, PROC_STORAGE), READ_AT_INDEX, shown_index,
                 audience_find_keys, &(struct audience_look){shared->board, keys}) != 0)
        keys->is_looking = false; /* the next round checks all keys */
    else if (!keys->is_looking)
        audience->keys_index = audience->keys_round_index;
    return keys->is_looking;
}

static void audiences_on_waiting_timer(void *arg)
{
    struct gateway *gateway = arg;
    struct request_shared *shared = &gateway->shared;
    if (audience_look_at_keys(&gateway->audiences.waiting, &shared->waiting_keys) ||
        LIST_EMPTY(&shared->waiting_keys.gone))
        return;
    for (unsigned i = 0; i < POPS_KINDS; i++)
        pops_end_left(shared->pops[i], request_key_has_ended);
    polls_end(shared->polls, request_key_has_ended);
}

/* ---- watchers and their feeds ---------------------------------------------------------------- */

static int audience_subscribe(void *arg, const struct msg_subscribe *msg)
{
    return feed_subscribe(audience_feed(arg), msg);
}

static int audience_unsubscribe(void *arg, uint64_t number)
{
    feed_unsubscribe(audience_feed(arg), number);
    return 0;
}

static int audience_credit(void *arg, uint64_t number, uint64_t bytes)
{
    feed_credit(audience_feed(arg), number, bytes);
    return 0;
}

static int audience_wait_applied(void *arg, uint64_t index)
{
    const struct audience *audience = arg;
    return msg_wait_applied_send(links_find(audience->gateway, audience->worker),
                                 &(struct msg_wait_applied){index});
}

static void audience_open_feed(struct audience *audience)
{
    struct request_shared *shared = &audience->gateway->shared;
    const struct feed_wire wire = {
        .wait_applied = audience_wait_applied, .now_ns = audience_now, .arg = audience};
    shared->feeds[PROC_WORKER_SLOT(audience->worker)] =
        feed_new(audience->worker, request_reads(shared, audience->worker), shared->board,
                 audience_subscribers(audience), &wire);
    subscribers_on_up(audience_subscribers(audience));
}

/* ---- the loop -------------------------------------------------------------------------------- */

static void audiences_on_timer(void *arg)
{
    struct gateway *gateway = arg;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        subscribers_tick(gateway->shared.subscribers[i]);
        if (gateway->shared.feeds[i] != NULL)
            feed_tick(gateway->shared.feeds[i]);
    }
    links_resume_events(gateway);
}

void audiences_end_turn(struct gateway *gateway)
{
    struct timer *timer = &gateway->audiences.timer;
    const struct subscriber_keys *keys = &gateway->shared.waiting_keys;
    if (keys->count > 0)
        timer_set_by(&gateway->audiences.waiting_timer,
                     keys->is_looking ? 0 : clock_boot_ns() + SUBSCRIBER_KEYS_LOOK_MS * NS_PER_MS);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        timer_set_by(timer, subscribers_due_ns(gateway->shared.subscribers[i]));
        if (gateway->shared.feeds[i] != NULL)
            timer_set_by(timer, feed_due_ns(gateway->shared.feeds[i]));
    }
}

void audience_on_worker_up(struct gateway *gateway, enum proc worker)
{
    if (gateway->shared.feeds[PROC_WORKER_SLOT(worker)] != NULL)
        feed_on_worker_up(gateway->shared.feeds[PROC_WORKER_SLOT(worker)]);
}

void audience_on_applied(struct gateway *gateway, enum proc worker)
{
    if (gateway->shared.feeds[PROC_WORKER_SLOT(worker)] != NULL)
        feed_on_applied(gateway->shared.feeds[PROC_WORKER_SLOT(worker)]);
}

/* At once, and not when the timer fires, which would cost watchers a turn of the loop. */
void audience_on_batch_end(struct gateway *gateway, enum proc worker)
{
    struct feed *feed = gateway->shared.feeds[PROC_WORKER_SLOT(worker)];
    if (feed != NULL && feed_due_ns(feed) <= clock_boot_ns())
        feed_tick(feed);
}

/* ---- life ------------------------------------------------------------------------------------ */

static void audience_open(struct gateway *gateway, enum proc worker)
{
    const struct subscribers_wire of_watchers = {.subscribe = audience_subscribe,
                                                 .unsubscribe = audience_unsubscribe,
                                                 .credit = audience_credit,
                                                 .is_of_watchers = true};
    struct audience *audience = &gateway->audiences.of[PROC_WORKER_SLOT(worker)];
    struct subscribers_wire wire = worker == PROC_EVENTS ? events_link_wire : of_watchers;
    *audience = (struct audience){.gateway = gateway, .worker = worker};
    wire.look_at_keys = audience_look_at_keys;
    wire.now_ns = audience_now;
    wire.arg = audience;
    gateway->shared.subscribers[PROC_WORKER_SLOT(worker)] =
        subscribers_new(&gateway->process.config, gateway->seats, &wire);
    if (worker != PROC_EVENTS)
        audience_open_feed(audience);
}

void audiences_open(struct gateway *gateway)
{
    const char *path = gateway->process.paths.seats;
    int error = seats_open(&gateway->seats, path, gateway->process.index);
    if (error == 0) {
        path = gateway->process.paths.traffic;
        error =
            traffic_open(&gateway->shared.traffic, path, gateway->seats, gateway->process.index);
    }
    if (error != 0) {
        LOG_ERROR("worker_start_failed", LOG_STR("path", path), LOG_CAUSE(error, errno));
        process_exit(&gateway->process, 1);
    }
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        audience_open(gateway, worker);
    timers_add(gateway->timers, &gateway->audiences.timer, audiences_on_timer, gateway);
    gateway->audiences.waiting = (struct audience){.gateway = gateway};
    timers_add(gateway->timers, &gateway->audiences.waiting_timer, audiences_on_waiting_timer,
               gateway);
}

void audiences_stop(struct gateway *gateway)
{
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        subscribers_stop(gateway->shared.subscribers[i]);
}
