/* feed.c - starts watchers, and decides in each turn which steps the feed does for them. */
#include "procs/gateway/watch/feed.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/loop/steps.h"
#include "procs/gateway/watch/reader.h"
#include "procs/gateway/watch/walk.h"

#define FEED_RETRY_MS 1000      /* retry delay after an error */
#define FEED_POLL_NS 1000000ull /* interval between two reads of changes without watchers */
#define FEED_KEEP_BYTES (64u << 10)

/* ---- where watchers begin ---- */

/* Like a linearizable read (reads.h), a watcher begins with everything that anybody knew of when it
 * asked. All that arrive while one question is in flight share the next one. */

static int feed_visit_start(const struct feed_state *state, void *arg)
{
    uint64_t *index = arg;
    *index = state->index;
    return 0;
}

static void feed_on_start_known(void *arg, int error, enum read_mode mode, uint64_t index)
{
    struct feed *feed = arg;
    if (error == 0)
        error = feed_read(feed, mode, index, feed_visit_start, &feed->start_index);
    feed->is_start_known = error == 0; /* else the next turn asks again */
    timer_set_by(&feed->timer, 0);
}

static void feed_mark_asked(struct feed *feed)
{
    struct watcher *watcher;
    TAILQ_FOREACH (watcher, &feed->queues[WATCHER_STARTING], queue)
        watcher->is_asked = true;
}

static int feed_ask_for_start(struct feed *feed)
{
    int error = E_BUSY;
    feed_mark_asked(feed);
    if (!feed_is_of_cache(feed) || board_has_cluster_time(feed->board))
        error = feed_read(feed, READ_LINEARIZABLE, 0, feed_visit_start, &feed->start_index);
    feed->is_start_known = error == 0;
    if (error != E_BUSY)
        return error;
    feed->start_wait = (struct read_wait){.wake = feed_on_start_known,
                                          .arg = feed,
                                          .deadline_ns = FEED_NEVER,
                                          .needs_time = feed_is_of_cache(feed)};
    return read_wait_begin(feed->reads, &feed->start_wait, READ_LINEARIZABLE, 0);
}

struct feed_starting {
    uint64_t index, from;
};

static int feed_visit_retained(const struct feed_state *state, void *arg)
{
    struct feed_starting *starting = arg;
    *starting = (struct feed_starting){state->index, state->from};
    return 0;
}

/* The watcher may have ended when this returns. */
static void feed_start_one(struct feed *feed, struct watcher *watcher, uint64_t from)
{
    const bool resumes = !watcher->is_from_now && watcher->position >= from &&
                         watcher->position <= feed->start_index;
    const struct msg_subscribed answer = {.subscriber = watcher->number,
                                          .index = resumes ? watcher->position : 0};
    if (resumes)
        feed_settle(feed, watcher);
    else
        feed_begin_walk(feed, watcher, feed->start_index);
    subscribers_on_subscribed(feed->subscribers, &answer);
}

/* Watchers that the budget has no time for start in the next turn. */
static void feed_start_asked(struct feed *feed, uint64_t from, struct budget budget)
{
    struct watcher *watcher;
    while ((watcher = TAILQ_FIRST(&feed->queues[WATCHER_STARTING])) != NULL && watcher->is_asked) {
        if (!budget_allows_item(&budget))
            return;
        feed_start_one(feed, watcher, from);
    }
    feed->is_start_known = false;
}

static int feed_start(struct feed *feed, struct budget budget)
{
    struct feed_starting starting;
    int error = 0;
    if (wait_is_open(&feed->start_wait.wait))
        return 0;
    if (!feed->is_start_known)
        error = feed_ask_for_start(feed);
    if (error != 0 || !feed->is_start_known)
        return error;
    error = feed_read(feed, READ_STALE, 0, feed_visit_retained, &starting);
    if (error != 0 || starting.index < feed->start_index)
        return error != 0 ? error : E_BUSY;
    feed_start_asked(feed, starting.from, budget);
    return 0;
}

/* ---- what there is to do ---- */

static bool feed_has(const struct feed *feed, enum watcher_state state)
{
    return !TAILQ_EMPTY(&feed->queues[state]);
}

static bool feed_has_news(const struct feed *feed)
{
    const struct reader *live = &feed->readers[READER_LIVE];
    return live->members > 0 && board_read_applied(feed->board, feed->worker) > live->index;
}

static bool feed_has_expired(const struct feed *feed)
{
    uint64_t now_ms = feed_cluster_time_ms(feed);
    return now_ms != 0 && feed->readers[READER_LIVE].members > 0 && feed->next_expiry_ms <= now_ms;
}

static bool feed_has_walk(const struct feed *feed)
{
    return feed_has(feed, WATCHER_WALKING) || feed_has(feed, WATCHER_PASSING);
}

static bool feed_has_sweep(const struct feed *feed)
{
    return feed_has(feed, WATCHER_SWEEPING) || feed_has(feed, WATCHER_WAITING);
}

static bool feed_can_start(const struct feed *feed)
{
    return feed_has(feed, WATCHER_STARTING) && !wait_is_open(&feed->start_wait.wait);
}

/* Whether the worker has to be asked to report the next change. If there is one already, the feed
 * reads it without asking. */
static bool feed_must_await(const struct feed *feed)
{
    const struct reader *live = &feed->readers[READER_LIVE];
    return live->members > 0 && feed->awaited <= live->index && !feed_has_news(feed);
}

static uint64_t feed_expiry_ns(const struct feed *feed)
{
    uint64_t now_ms = feed_cluster_time_ms(feed);
    if (now_ms == 0 || feed->readers[READER_LIVE].members == 0 ||
        feed->next_expiry_ms == FEED_NEVER)
        return FEED_NEVER;
    return feed->next_expiry_ms <= now_ms
               ? 0
               : feed_now(feed) + (feed->next_expiry_ms - now_ms) * NS_PER_MS;
}

static uint64_t feed_due_ns(const struct feed *feed)
{
    if (feed->retry_ns != 0)
        return feed->retry_ns;
    if (feed_has(feed, WATCHER_WOKEN) || feed_can_start(feed) || feed_has_sweep(feed) ||
        feed_has_walk(feed) || feed_must_await(feed))
        return 0;
    uint64_t due_ns = feed_expiry_ns(feed);
    return feed_has_news(feed) && feed->poll_ns < due_ns ? feed->poll_ns : due_ns;
}

/* Call after everything that may give the feed more to do. */
static void feed_plan(struct feed *feed)
{
    timer_set_by(&feed->timer, feed_due_ns(feed));
}

/* ---- a turn ---- */

/* One step of each kind. Returns an error as read_now does. */
static int feed_do_steps(struct feed *feed, uint64_t now_ns)
{
    const struct timers *timers = feed->timer.timers;
    const struct budget budget = budget_begin(timers, STEP_NS);
    int error = 0;
    if (feed_can_start(feed))
        error = feed_start(feed, budget);
    if (error == 0 &&
        (feed_has_expired(feed) || (feed_has_news(feed) && now_ns >= feed->poll_ns))) {
        feed->is_useful = false;
        error = feed_read_live(feed, budget);
        feed->poll_ns = feed->is_useful ? 0 : now_ns + FEED_POLL_NS;
    }
    if (error == 0 && feed_has_sweep(feed))
        error = feed_read_sweep(feed, budget_begin(timers, STEP_NS));
    if (error == 0 && feed_has(feed, WATCHER_WALKING))
        error = feed_step_walk(feed, TAILQ_FIRST(&feed->queues[WATCHER_WALKING]),
                               budget_begin(timers, STEP_NS));
    if (error == 0 && feed_has(feed, WATCHER_PASSING))
        error = feed_step_walk(feed, TAILQ_FIRST(&feed->queues[WATCHER_PASSING]),
                               budget_begin(timers, STEP_NS));
    return error;
}

static bool feed_has_steps(const struct feed *feed, uint64_t now_ns)
{
    return feed_can_start(feed) || (feed_has_news(feed) && now_ns >= feed->poll_ns) ||
           feed_has_expired(feed) || feed_has_sweep(feed) || feed_has_walk(feed);
}

/* An error other than E_BUSY is one of the map. It was logged, and its worker has to act on it. */
static void feed_retry_later(struct feed *feed, int error)
{
    const uint64_t ms = error == E_BUSY ? READ_RETRY_MS : FEED_RETRY_MS;
    feed->retry_ns = feed_now(feed) + ms * NS_PER_MS;
}

/* If the worker is not connected, feed_on_worker_up follows. */
static void feed_await(struct feed *feed)
{
    const uint64_t next_index = feed->readers[READER_LIVE].index + 1;
    if (!feed_must_await(feed))
        return;
    if (feed->wait_applied(feed->arg, next_index) == 0)
        feed->awaited = next_index;
    else
        feed_retry_later(feed, E_BUSY);
}

/* Frees an empty list if it is large. Returns the list, or NULL. */
static void *feed_shrink_list(void *list, unsigned *capacity, size_t item_bytes)
{
    if (*capacity * item_bytes <= FEED_KEEP_BYTES)
        return list;
    free(list);
    *capacity = 0;
    return NULL;
}

/* One entry of the log can change a million keys. */
static void feed_shrink(struct feed *feed)
{
    feed->changes =
        feed_shrink_list(feed->changes, &feed->change_capacity, sizeof(feed->changes[0]));
    feed->matches =
        feed_shrink_list(feed->matches, &feed->match_capacity, sizeof(feed->matches[0]));
    feed->merged = feed_shrink_list(feed->merged, &feed->merged_capacity, sizeof(feed->merged[0]));
    feed->pending_frames = feed_shrink_list(feed->pending_frames, &feed->pending_capacity,
                                            sizeof(feed->pending_frames[0]));
    feed_release_first_step(feed);
    buf_clear(&feed->items);
    buf_shrink(&feed->items, FEED_KEEP_BYTES);
    buf_clear(&feed->json);
    buf_shrink(&feed->json, FEED_KEEP_BYTES);
}

/* An owner may begin and end other long polls. */
static void feed_call_polls(struct feed *feed)
{
    struct watcher *watcher;
    while ((watcher = TAILQ_FIRST(&feed->queues[WATCHER_WOKEN])) != NULL) {
        struct feed_poll *poll = watcher->poll;
        feed_poll_end(feed, poll);
        poll->changed(poll->arg);
    }
}

/* While the subscribers are behind, the feed does no steps. */
static void feed_on_timer(void *arg)
{
    struct feed *feed = arg;
    const uint64_t now_ns = feed_now(feed);
    if (feed->retry_ns > now_ns) {
        timer_set(&feed->timer, feed->retry_ns);
        return;
    }
    feed->retry_ns = 0;
    if (feed_has_steps(feed, now_ns) && !subscribers_are_behind(feed->subscribers)) {
        int error = feed_do_steps(feed, now_ns);
        if (error != 0)
            feed_retry_later(feed, error);
        feed_shrink(feed);
        subscribers_on_batch_end(feed->subscribers);
    }
    feed_call_polls(feed);
    feed_await(feed);
    timer_set(&feed->timer, feed_due_ns(feed));
}

/* ---- messages of the worker ---- */

void feed_on_worker_up(struct feed *feed)
{
    feed->awaited = 0;
    feed->retry_ns = 0;
    feed_plan(feed);
}

void feed_on_applied(struct feed *feed)
{
    feed->awaited = 0;
    feed->retry_ns = 0;
}

/* Runs due work at once, because waiting for the timer would cost watchers a turn of the loop. */
void feed_wake(struct feed *feed)
{
    if (feed_due_ns(feed) <= feed_now(feed))
        feed_on_timer(feed);
    else
        feed_plan(feed);
}

/* ---- watchers ---- */

int feed_subscribe(struct feed *feed, const struct msg_subscribe *msg)
{
    const struct feed_pattern pattern = feed_pattern_decode(msg->topic);
    CHECK(watchers_find(&feed->watchers, msg->subscriber) == NULL);
    struct watcher *watcher = mem_alloc(sizeof(*watcher));
    watcher->number = msg->subscriber;
    watcher->is_from_now = msg->from_now;
    watcher->position = msg->from_now ? 0 : msg->after;
    watcher->window = msg->window;
    watcher->unpaid = msg->unpaid;
    watcher->group = groups_join(&feed->groups, &msg->scope, &pattern);
    table_add(&feed->watchers, &watcher->entry, table_hash_number(watcher->number));
    watcher->state = WATCHER_STARTING;
    TAILQ_INSERT_TAIL(&feed->queues[WATCHER_STARTING], watcher, queue);
    feed_plan(feed);
    return 0;
}

void feed_unsubscribe(struct feed *feed, uint64_t number)
{
    struct watcher *watcher = watchers_find(&feed->watchers, number);
    if (watcher != NULL)
        feed_remove(feed, watcher);
    if (feed->watchers.count == 0)
        frame_unref(&feed->first_step); /* no turn may follow */
}

void feed_credit(struct feed *feed, uint64_t number, uint64_t bytes)
{
    struct watcher *watcher = watchers_find(&feed->watchers, number);
    if (watcher == NULL)
        return;
    watcher->unpaid -= bytes < watcher->unpaid ? bytes : watcher->unpaid;
    if (watcher->state == WATCHER_PARKED) {
        feed_settle(feed, watcher);
        feed_plan(feed);
    }
    feed_release_first_step(feed);
}

/* ---- long polls: watchers without a window, which the first change ends ---- */

void feed_poll_begin(struct feed *feed, struct feed_poll *poll)
{
    const struct feed_pattern pattern = {.of = poll->of, .key = poll->key};
    CHECK(poll->watcher == NULL);
    struct watcher *watcher = mem_alloc(sizeof(*watcher));
    watcher->poll = poll;
    watcher->position = poll->after;
    watcher->expired_due = expiry_due_now(feed);
    watcher->group = groups_join(&feed->groups, &poll->scope, &pattern);
    watcher->state = WATCHER_WAITING;
    TAILQ_INSERT_TAIL(&feed->queues[WATCHER_WAITING], watcher, queue);
    poll->watcher = watcher;
    feed_settle(feed, watcher);
    feed_plan(feed);
}

void feed_poll_end(struct feed *feed, struct feed_poll *poll)
{
    if (poll->watcher != NULL)
        feed_remove(feed, poll->watcher);
    poll->watcher = NULL;
}

/* ---- life ---- */

struct feed *feed_new(enum proc worker, struct reads *reads, const struct board *board,
                      struct timers *timers, struct subscribers *watchers,
                      const struct feed_wire *wire)
{
    struct feed *feed = mem_alloc(sizeof(*feed));
    feed->worker = worker;
    feed->reads = reads;
    feed->board = board;
    feed->subscribers = watchers;
    feed->wait_applied = wire->wait_applied;
    feed->arg = wire->arg;
    timer_init(&feed->timer, timers, feed_on_timer, feed);
    groups_init(&feed->groups);
    for (unsigned i = 0; i < WATCHER_STATE_COUNT; i++)
        TAILQ_INIT(&feed->queues[i]);
    for (unsigned i = 0; i < READER_COUNT; i++)
        feed->readers[i].kind = (enum reader_kind)i;
    feed->next_expiry_ms = FEED_NEVER;
    buf_init(&feed->items, FEED_JSON_BYTES);
    buf_init(&feed->json, FEED_JSON_BYTES + FEED_HEAD_BYTES);
    return feed;
}

void feed_free(struct feed **feed)
{
    struct feed *old = *feed;
    struct watcher *watcher;
    *feed = NULL;
    if (old == NULL)
        return;
    wait_cancel(&old->start_wait.wait);
    for (unsigned i = 0; i < WATCHER_STATE_COUNT; i++) {
        while ((watcher = TAILQ_FIRST(&old->queues[i])) != NULL) {
            if (watcher->poll != NULL)
                watcher->poll->watcher = NULL;
            feed_remove(old, watcher);
        }
    }
    frame_unref(&old->first_step);
    table_free(&old->watchers);
    groups_free(&old->groups);
    free(old->changes);
    free(old->matches);
    free(old->merged);
    free(old->pending_frames);
    buf_fini(&old->items);
    buf_fini(&old->json);
    timer_clear(&old->timer);
    free(old);
}
