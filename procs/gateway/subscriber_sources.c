/* subscriber_sources.c - see subscriber_sources.h. */
#include "procs/gateway/subscriber_sources.h"

#include <errno.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "ipc/worker_gateway.h"
#include "procs/gateway/api/polls.h"
#include "procs/gateway/events_link.h"
#include "procs/gateway/gateway.h"
#include "procs/gateway/watch/feed.h"

#define SUBSCRIBER_SOURCE_LOOK_KEYS 64 /* keys to check before it looks at the clock again */
#define SUBSCRIBER_SOURCE_PROBE_MS 500
/* How long a probe may take. An ordinary election is shorter. */
#define SUBSCRIBER_SOURCE_TIMEOUT_MS 5000
#define SUBSCRIBER_SOURCE_TIMEOUT_ELECTIONS 3 /* in election timeouts, if that is longer */
/* A node with a leader gets this many times as long, so that insid can replace a hung worker. */
#define SUBSCRIBER_SOURCE_BEHIND_FACTOR 3

static struct subscribers *subscriber_source_subscribers(const struct subscriber_source *audience)
{
    return request_subscribers(&audience->gateway->shared, audience->worker);
}

/* NULL for subscribers of events. */
static struct feed *subscriber_source_feed(const struct subscriber_source *audience)
{
    return audience->gateway->shared.feeds[PROC_WORKER_SLOT(audience->worker)];
}

/* ---- API keys -------------------------------------------------------------------------------- */

struct subscriber_source_look {
    const struct board *board;
    struct subscriber_keys *keys;
};

static int subscriber_source_find_keys(struct map *map, MDB_txn *txn, void *arg)
{
    const struct subscriber_source_look *look = arg;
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
        if (i % SUBSCRIBER_SOURCE_LOOK_KEYS == 0 && clock_boot_ns() >= until_ns)
            break;
    }
    return 0;
}

/* A map that is being rebuilt lacks keys that were not deleted. So this trusts a map only if it is
 * as far as any map of this node has ever been. */
static bool subscriber_source_look_at_keys(void *arg, struct subscriber_keys *keys)
{
    struct subscriber_source *audience = arg;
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
                 subscriber_source_find_keys,
                 &(struct subscriber_source_look){shared->board, keys}) != 0)
        keys->is_looking = false; /* the next round checks all keys */
    else if (!keys->is_looking)
        audience->keys_index = audience->keys_round_index;
    return keys->is_looking;
}

static void subscriber_sources_on_waiting_timer(void *arg)
{
    struct gateway *gateway = arg;
    struct request_shared *shared = &gateway->shared;
    if (subscriber_source_look_at_keys(&gateway->subscriber_sources.waiting,
                                       &shared->waiting_keys) ||
        TAILQ_EMPTY(&shared->waiting_keys.gone))
        return;
    for (unsigned i = 0; i < BLOCKING_KINDS; i++)
        blocking_end_left(shared->pops[i], request_key_has_ended);
    polls_end(shared->polls, request_key_has_ended);
}

/* ---- a node that is cut off ------------------------------------------------------------------ */

/* Long polls wait for changes in storage's map. NULL for other workers. */
static struct polls *subscriber_source_polls(const struct subscriber_source *audience)
{
    return audience->worker == PROC_STORAGE ? audience->gateway->shared.polls : NULL;
}

static bool subscriber_source_has_clients(const struct subscriber_source *audience)
{
    const struct polls *polls = subscriber_source_polls(audience);
    return subscribers_count(subscriber_source_subscribers(audience)) > 0 ||
           (polls != NULL && polls_count(polls) > 0);
}

static void subscriber_source_cut_off(struct subscriber_source *audience, bool with_stale,
                                      const char *reason, const char *why)
{
    subscribers_cut_off(subscriber_source_subscribers(audience), with_stale, reason);
    if (subscriber_source_polls(audience) != NULL)
        polls_cut_off(subscriber_source_polls(audience), with_stale, why);
}

/* The probe has no deadline, so it ends only when the read is possible. */
static void subscriber_source_on_probed(void *arg, int error, enum read_mode mode, uint64_t index)
{
    struct subscriber_source *audience = arg;
    (void)mode;
    (void)index;
    if (error == 0)
        audience->doubted_ns = 0;
}

static void subscriber_source_begin_probe(struct subscriber_source *audience, struct reads *reads,
                                          uint64_t now_ns)
{
    if (read_now(reads, READ_LINEARIZABLE, 0, reads_look_at_nothing, NULL) == 0) {
        audience->doubted_ns = 0;
        return;
    }
    if (audience->doubted_ns == 0)
        audience->doubted_ns = now_ns;
    audience->probe = (struct read_wait){
        .wake = subscriber_source_on_probed, .arg = audience, .deadline_ns = UINT64_MAX};
    /* If too many reads wait, the doubt stays, and the next check tries again. */
    (void)read_wait_begin(reads, &audience->probe, READ_LINEARIZABLE, 0);
}

static void subscriber_source_check(struct subscriber_source *audience, uint64_t now_ns)
{
    const struct request_shared *shared = &audience->gateway->shared;
    struct reads *reads = request_reads(shared, audience->worker);
    const char *why = request_why_outcast(shared);
    audience->probe_ns = now_ns + SUBSCRIBER_SOURCE_PROBE_MS * NS_PER_MS;
    if (why != NULL) {
        subscriber_source_cut_off(audience, true, "not_member", why);
        return;
    }
    if (subscriber_source_feed(audience) != NULL)
        feed_wake(subscriber_source_feed(audience));
    if (!audience->probe.is_waiting)
        subscriber_source_begin_probe(audience, reads, now_ns);
    bool is_behind = read_wait_has_index(&audience->probe) && reads_leader_is_known(reads);
    uint64_t patience_ms =
        MAX(SUBSCRIBER_SOURCE_TIMEOUT_MS, SUBSCRIBER_SOURCE_TIMEOUT_ELECTIONS *
                                              shared->process->config.raft.election_timeout_ms) *
        (is_behind ? SUBSCRIBER_SOURCE_BEHIND_FACTOR : 1);
    if (audience->doubted_ns != 0 && now_ns - audience->doubted_ns >= patience_ms * NS_PER_MS)
        subscriber_source_cut_off(audience, false, is_behind ? "behind" : "no_leader",
                                  read_wait_obstacle(reads, &audience->probe));
}

/* Without clients nobody probes, and the next client begins without the doubts of earlier ones. */
static uint64_t subscriber_source_plan_check(struct subscriber_source *audience)
{
    if (subscriber_source_has_clients(audience))
        return audience->probe_ns;
    read_wait_end(request_reads(&audience->gateway->shared, audience->worker), &audience->probe);
    audience->doubted_ns = 0;
    return TIMER_NEVER;
}

/* ---- watchers and their feeds ---------------------------------------------------------------- */

static int subscriber_source_subscribe(void *arg, const struct msg_subscribe *msg)
{
    return feed_subscribe(subscriber_source_feed(arg), msg);
}

static int subscriber_source_unsubscribe(void *arg, uint64_t number)
{
    feed_unsubscribe(subscriber_source_feed(arg), number);
    return 0;
}

static int subscriber_source_credit(void *arg, uint64_t number, uint64_t bytes)
{
    feed_credit(subscriber_source_feed(arg), number, bytes);
    return 0;
}

static int subscriber_source_wait_applied(void *arg, uint64_t index)
{
    const struct subscriber_source *audience = arg;
    return msg_wait_applied_send(links_find(audience->gateway, audience->worker),
                                 &(struct msg_wait_applied){index});
}

static void subscriber_source_open_feed(struct subscriber_source *audience)
{
    struct request_shared *shared = &audience->gateway->shared;
    const struct feed_wire wire = {.wait_applied = subscriber_source_wait_applied, .arg = audience};
    shared->feeds[PROC_WORKER_SLOT(audience->worker)] =
        feed_new(audience->worker, request_reads(shared, audience->worker), shared->board,
                 &audience->gateway->timers, subscriber_source_subscribers(audience), &wire);
    subscribers_on_up(subscriber_source_subscribers(audience));
}

/* ---- the loop -------------------------------------------------------------------------------- */

static void subscriber_sources_on_timer(void *arg)
{
    struct gateway *gateway = arg;
    uint64_t now_ns = clock_boot_ns();
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        struct subscriber_source *audience = &gateway->subscriber_sources.of[i];
        if (subscriber_source_has_clients(audience) && audience->probe_ns <= now_ns)
            subscriber_source_check(audience, now_ns);
    }
}

void subscriber_sources_end_turn(struct gateway *gateway)
{
    struct timer *timer = &gateway->subscriber_sources.timer;
    const struct subscriber_keys *keys = &gateway->shared.waiting_keys;
    if (keys->table.count > 0)
        timer_set_by(&gateway->subscriber_sources.waiting_timer,
                     keys->is_looking ? 0 : clock_boot_ns() + SUBSCRIBER_KEYS_LOOK_MS * NS_PER_MS);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        timer_set_by(timer, subscriber_source_plan_check(&gateway->subscriber_sources.of[i]));
}

void subscriber_source_on_worker_up(struct gateway *gateway, enum proc worker)
{
    if (gateway->shared.feeds[PROC_WORKER_SLOT(worker)] != NULL)
        feed_on_worker_up(gateway->shared.feeds[PROC_WORKER_SLOT(worker)]);
}

void subscriber_source_on_applied(struct gateway *gateway, enum proc worker)
{
    if (gateway->shared.feeds[PROC_WORKER_SLOT(worker)] != NULL)
        feed_on_applied(gateway->shared.feeds[PROC_WORKER_SLOT(worker)]);
}

void subscriber_source_on_batch_end(struct gateway *gateway, enum proc worker)
{
    struct feed *feed = gateway->shared.feeds[PROC_WORKER_SLOT(worker)];
    if (feed != NULL)
        feed_wake(feed);
}

/* ---- life ------------------------------------------------------------------------------------ */

static void subscriber_source_on_turn(void *arg)
{
    links_resume_events(((struct subscriber_source *)arg)->gateway);
}

static void subscriber_source_open(struct gateway *gateway, enum proc worker)
{
    const struct subscribers_wire of_watchers = {.subscribe = subscriber_source_subscribe,
                                                 .unsubscribe = subscriber_source_unsubscribe,
                                                 .credit = subscriber_source_credit,
                                                 .is_of_watchers = true};
    struct subscriber_source *audience = &gateway->subscriber_sources.of[PROC_WORKER_SLOT(worker)];
    struct subscribers_wire wire = worker == PROC_EVENTS ? events_link_wire : of_watchers;
    *audience = (struct subscriber_source){.gateway = gateway, .worker = worker};
    wire.look_at_keys = subscriber_source_look_at_keys;
    wire.on_turn = subscriber_source_on_turn;
    wire.arg = audience;
    gateway->shared.subscribers[PROC_WORKER_SLOT(worker)] =
        subscribers_new(&gateway->process.config, gateway->seats, &gateway->timers, &wire);
    if (worker != PROC_EVENTS)
        subscriber_source_open_feed(audience);
}

void subscriber_sources_open(struct gateway *gateway)
{
    const char *path = gateway->process.paths.seats;
    int error = subscriber_count_open(&gateway->seats, path, gateway->process.index);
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
        subscriber_source_open(gateway, worker);
    timer_init(&gateway->subscriber_sources.timer, &gateway->timers, subscriber_sources_on_timer,
               gateway);
    gateway->subscriber_sources.waiting = (struct subscriber_source){.gateway = gateway};
    timer_init(&gateway->subscriber_sources.waiting_timer, &gateway->timers,
               subscriber_sources_on_waiting_timer, gateway);
}

void subscriber_sources_stop(struct gateway *gateway)
{
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        subscribers_stop(gateway->shared.subscribers[i]);
}
