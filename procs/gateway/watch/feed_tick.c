/* feed_tick.c - see feed_private.h: when the feed does what. */
#include "procs/gateway/watch/feed_private.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"

#define FEED_RETRY_MS 1000      /* after an error */
#define FEED_LOOK_NS 1000000ull /* between two looks at changes that concern nobody */
#define FEED_KEEP_BYTES (64u << 10)

uint64_t feed_cluster_time_ms(const struct feed *feed)
{
    return feed_is_of_cache(feed) && board_has_cluster_time(feed->board)
               ? board_cluster_time_ms(feed->board)
               : 0;
}

/* ---- reading the map ------------------------------------------------------------------------- */

struct feed_looking {
    struct feed *feed;
    uint64_t generation, applied_index; /* before the transaction */
    feed_look_fn *look;
    void *arg;
};

/* The board also counts entries that concern other workers, so it may be ahead of the map. What it
 * said before the transaction holds for this map, unless the worker has begun to replace it. */
static int feed_on_map(struct map *map, MDB_txn *txn, void *arg)
{
    struct feed_looking *looking = arg;
    const struct feed *feed = looking->feed;
    struct feed_state state = {.map = map, .txn = txn};
    int error = changes_retained(map, txn, &state.from, &state.index);
    if (error != 0)
        return error;
    if (looking->applied_index > state.index &&
        board_read_applied(feed->board, feed->worker) >= looking->applied_index &&
        board_read_generation(feed->board, feed->worker) == looking->generation)
        state.index = looking->applied_index;
    state.now_ms = feed_cluster_time_ms(feed);
    return looking->look(&state, looking->arg);
}

/* A map that is being rebuilt is older than what watchers know, so the feed waits until it shows
 * everything again. */
int feed_read(struct feed *feed, enum read_mode mode, uint64_t index, feed_look_fn *look, void *arg)
{
    const uint64_t shown_index = board_read_shown(feed->board, feed->worker);
    struct feed_looking looking = {.feed = feed,
                                   .generation = board_read_generation(feed->board, feed->worker),
                                   .look = look,
                                   .arg = arg};
    looking.applied_index = board_read_applied(feed->board, feed->worker);
    int error = read_now(feed->reads, mode == READ_STALE ? READ_AT_INDEX : mode,
                         index > shown_index ? index : shown_index, feed_on_map, &looking);
    if (error != 0)
        feed_forget_step(feed);
    return error;
}

/* ---- what there is to do --------------------------------------------------------------------- */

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
    return feed_has(feed, WATCHER_STARTING) && !feed->start_wait.is_waiting;
}

/* ---- a turn ---------------------------------------------------------------------------------- */

/* One step of each kind. Returns an error as read_now does. */
static int feed_do_steps(struct feed *feed, uint64_t now_ns)
{
    const uint64_t until_ns = now_ns + STEP_NS;
    int error = 0;
    if (feed_can_start(feed))
        error = feed_start(feed, until_ns);
    if (error == 0 &&
        (feed_has_expired(feed) || (feed_has_news(feed) && now_ns >= feed->look_ns))) {
        feed->is_useful = false;
        error = feed_read_live(feed, until_ns);
        feed->look_ns = feed->is_useful ? 0 : now_ns + FEED_LOOK_NS;
    }
    if (error == 0 && feed_has_sweep(feed))
        error = feed_read_sweep(feed, feed_now(feed) + STEP_NS);
    if (error == 0 && feed_has(feed, WATCHER_WALKING))
        error = feed_step_walk(feed, TAILQ_FIRST(&feed->queues[WATCHER_WALKING]),
                               feed_now(feed) + STEP_NS);
    if (error == 0 && feed_has(feed, WATCHER_PASSING))
        error = feed_step_walk(feed, TAILQ_FIRST(&feed->queues[WATCHER_PASSING]),
                               feed_now(feed) + STEP_NS);
    return error;
}

static bool feed_has_steps(const struct feed *feed, uint64_t now_ns)
{
    return feed_can_start(feed) || (feed_has_news(feed) && now_ns >= feed->look_ns) ||
           feed_has_expired(feed) || feed_has_sweep(feed) || feed_has_walk(feed);
}

/* Whether the worker has to be asked to report the next change. If there is one already, the feed
 * looks for itself. */
static bool feed_must_await(const struct feed *feed)
{
    const struct reader *live = &feed->readers[READER_LIVE];
    return live->members > 0 && feed->awaited <= live->index && !feed_has_news(feed);
}

/* An error other than E_BUSY is one of the map. It was logged, and its worker has to act on it. */
static void feed_rest(struct feed *feed, int error)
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
    if (feed->wire.wait_applied(feed->wire.arg, next_index) == 0)
        feed->awaited = next_index;
    else
        feed_rest(feed, E_BUSY);
}

/* Returns what is left of the list, which is empty. */
static void *feed_shrink_list(void *list, unsigned *room, size_t item_bytes)
{
    if (*room * item_bytes <= FEED_KEEP_BYTES)
        return list;
    free(list);
    *room = 0;
    return NULL;
}

/* One entry of the log can change a million keys. */
static void feed_shrink(struct feed *feed)
{
    feed->changes = feed_shrink_list(feed->changes, &feed->change_room, sizeof(feed->changes[0]));
    feed->matches = feed_shrink_list(feed->matches, &feed->match_room, sizeof(feed->matches[0]));
    feed->merged = feed_shrink_list(feed->merged, &feed->merged_room, sizeof(feed->merged[0]));
    feed->deliveries =
        feed_shrink_list(feed->deliveries, &feed->delivery_room, sizeof(feed->deliveries[0]));
    key_set_clear(&feed->keys);
    feed_look_at_first_step(feed);
    buf_clear(&feed->items);
    buf_shrink(&feed->items, FEED_KEEP_BYTES);
    buf_clear(&feed->json);
    buf_shrink(&feed->json, FEED_KEEP_BYTES);
}

void feed_tick(struct feed *feed)
{
    const uint64_t now_ns = feed_now(feed);
    if (feed->retry_ns > now_ns)
        return;
    feed->retry_ns = 0;
    if (feed_has_steps(feed, now_ns) && !subscribers_are_behind(feed->subscribers)) {
        int error = feed_do_steps(feed, now_ns);
        if (error != 0)
            feed_rest(feed, error);
        feed_shrink(feed);
        subscribers_on_batch_end(feed->subscribers);
    }
    feed_call_polls(feed);
    feed_await(feed);
}

/* ---- what the worker says -------------------------------------------------------------------- */

void feed_on_worker_up(struct feed *feed)
{
    feed->awaited = 0;
    feed->retry_ns = 0;
}

void feed_on_applied(struct feed *feed)
{
    feed->awaited = 0;
    feed->retry_ns = 0;
}

/* ---- times ----------------------------------------------------------------------------------- */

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

uint64_t feed_due_ns(const struct feed *feed)
{
    if (feed->retry_ns != 0)
        return feed->retry_ns;
    if (feed_has(feed, WATCHER_WOKEN))
        return 0;
    if (subscribers_are_behind(feed->subscribers))
        return FEED_NEVER; /* they are served first, which takes turns */
    if (feed_can_start(feed) || feed_has_sweep(feed) || feed_has_walk(feed) ||
        feed_must_await(feed))
        return 0;
    uint64_t due_ns = feed_expiry_ns(feed);
    return feed_has_news(feed) && feed->look_ns < due_ns ? feed->look_ns : due_ns;
}
