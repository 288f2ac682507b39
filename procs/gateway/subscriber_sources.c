/* subscriber_sources.c - the wires of the subscribers, and the probes of a node that may be cut
 * off. */
#include "procs/gateway/subscriber_sources.h"

#include <sys/param.h>

#include "ipc/worker_gateway.h"
#include "procs/gateway/api/polls.h"
#include "procs/gateway/request/answer.h"
#include "procs/gateway/watch/feed.h"

#define SUBSCRIBER_SOURCE_PROBE_MS 500
/* How long a probe may take. An ordinary election is shorter. */
#define SUBSCRIBER_SOURCE_TIMEOUT_MS 5000
/* That time in election timeouts, if this is longer. */
#define SUBSCRIBER_SOURCE_TIMEOUT_ELECTIONS 3
/* A node with a leader gets this many times as long, so that insid can replace a hung worker. */
#define SUBSCRIBER_SOURCE_BEHIND_FACTOR 3

static struct subscribers *subscriber_source_subscribers(const struct subscriber_source *source)
{
    return request_subscribers(source->shared, source->worker);
}

/* NULL for subscribers of events. */
static struct feed *subscriber_source_feed(const struct subscriber_source *source)
{
    return source->shared->feeds[PROC_WORKER_SLOT(source->worker)];
}

/* ---- a node that is cut off ---- */

static bool subscriber_source_has_clients(const struct subscriber_source *source)
{
    return subscribers_count(subscriber_source_subscribers(source)) > 0 ||
           polls_count(source->shared->polls, source->worker) > 0;
}

static void subscriber_source_cut_off(struct subscriber_source *source, bool with_stale,
                                      const char *reason, const char *why)
{
    subscribers_cut_off(subscriber_source_subscribers(source), with_stale, reason);
    polls_cut_off(source->shared->polls, source->worker, with_stale, why);
}

/* The probe has no deadline, so it ends only when the read is possible. */
static void subscriber_source_on_probed(void *arg, int error, enum read_mode, uint64_t)
{
    struct subscriber_source *source = arg;
    if (error == 0)
        source->unverified_ns = 0;
}

static void subscriber_source_begin_probe(struct subscriber_source *source, struct reads *reads,
                                          uint64_t now_ns)
{
    if (read_now(reads, READ_LINEARIZABLE, 0, reads_visit_nothing, NULL) == 0) {
        source->unverified_ns = 0;
        return;
    }
    if (source->unverified_ns == 0)
        source->unverified_ns = now_ns;
    source->probe = (struct read_wait){
        .wake = subscriber_source_on_probed, .arg = source, .deadline_ns = TIMER_NEVER};
    /* If too many reads wait, the node stays unverified, and the next check tries again. */
    (void)read_wait_begin(reads, &source->probe, READ_LINEARIZABLE, 0);
}

static void subscriber_source_check(struct subscriber_source *source, uint64_t now_ns)
{
    const struct request_shared *shared = source->shared;
    struct reads *reads = request_reads(shared, source->worker);
    const char *why = request_why_not_member(shared);
    if (why != NULL) {
        subscriber_source_cut_off(source, true, "not_member", why);
        return;
    }
    if (subscriber_source_feed(source) != NULL)
        feed_wake(subscriber_source_feed(source));
    if (!wait_is_open(&source->probe.wait))
        subscriber_source_begin_probe(source, reads, now_ns);
    bool is_behind = read_wait_has_index(&source->probe) && reads_leader_is_known(reads);
    uint64_t timeout_ms =
        MAX(SUBSCRIBER_SOURCE_TIMEOUT_MS, SUBSCRIBER_SOURCE_TIMEOUT_ELECTIONS *
                                              shared->process->config.raft.election_timeout_ms) *
        (is_behind ? SUBSCRIBER_SOURCE_BEHIND_FACTOR : 1);
    if (source->unverified_ns != 0 && now_ns - source->unverified_ns >= timeout_ms * NS_PER_MS)
        subscriber_source_cut_off(source, false, is_behind ? "behind" : "no_leader",
                                  read_wait_obstacle(reads, &source->probe));
}

/* Probing stops without clients, and earlier failures do not count against the next client. */
static void subscriber_source_on_probe_timer(void *arg)
{
    struct subscriber_source *source = arg;
    if (subscriber_source_has_clients(source)) {
        timer_set_in(&source->shared->probe_timers[PROC_WORKER_SLOT(source->worker)],
                     SUBSCRIBER_SOURCE_PROBE_MS);
        subscriber_source_check(source, timers_now(source->shared->timers));
    } else {
        wait_cancel(&source->probe.wait);
        source->unverified_ns = 0;
    }
}

/* ---- the wire to the events worker ---- */

static struct link *subscriber_source_link(const struct subscriber_source *source)
{
    return links_find(source->links, source->worker);
}

static int subscriber_source_send_subscribe(void *arg, const struct msg_subscribe *msg)
{
    return msg_subscribe_send(subscriber_source_link(arg), msg);
}

static int subscriber_source_send_unsubscribe(void *arg, uint64_t number)
{
    return msg_unsubscribe_send(subscriber_source_link(arg), &(struct msg_unsubscribe){number});
}

static int subscriber_source_send_credit(void *arg, uint64_t number, uint64_t bytes)
{
    return msg_event_credit_send(subscriber_source_link(arg),
                                 &(struct msg_event_credit){number, bytes});
}

/* ---- the wire to a feed ---- */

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
    return msg_wait_applied_send(subscriber_source_link(arg), &(struct msg_wait_applied){index});
}

/* ---- both ---- */

static bool subscriber_source_check_apikeys(void *arg, struct apikey_refs *keys)
{
    struct subscriber_source *source = arg;
    return apikeys_check(source->shared, &source->apikeys_check, keys);
}

static void subscriber_source_on_turn(void *arg)
{
    const struct subscriber_source *source = arg;
    links_resume_events(source->links);
}

void subscriber_source_open(struct subscriber_source *source, struct links *links, enum proc worker,
                            struct subscriber_count *count)
{
    static const struct subscribers_wire of_events = {.subscribe = subscriber_source_send_subscribe,
                                                      .unsubscribe =
                                                          subscriber_source_send_unsubscribe,
                                                      .credit = subscriber_source_send_credit};
    static const struct subscribers_wire of_watchers = {.subscribe = subscriber_source_subscribe,
                                                        .unsubscribe =
                                                            subscriber_source_unsubscribe,
                                                        .credit = subscriber_source_credit,
                                                        .is_of_watchers = true};
    const struct feed_wire of_feed = {.wait_applied = subscriber_source_wait_applied,
                                      .arg = source};
    const unsigned slot = PROC_WORKER_SLOT(worker);
    struct request_shared *shared = links->shared;
    struct subscribers_wire wire = worker == PROC_EVENTS ? of_events : of_watchers;
    wire.check_apikeys = subscriber_source_check_apikeys;
    wire.on_turn = subscriber_source_on_turn;
    wire.arg = source;

    *source = (struct subscriber_source){.shared = shared, .links = links, .worker = worker};
    timer_init(&shared->probe_timers[slot], shared->timers, subscriber_source_on_probe_timer,
               source);
    shared->subscribers[slot] =
        subscribers_new(&shared->process->config, count, shared->timers, &wire);
    if (worker == PROC_EVENTS)
        return;
    shared->feeds[slot] = feed_new(worker, shared->reads[slot], shared->board, shared->timers,
                                   shared->subscribers[slot], &of_feed);
    subscribers_on_up(shared->subscribers[slot]);
}
