/* watchers.c - reads the map for a feed, moves watchers between their states, and sends frames. */
#include "procs/gateway/watch/watchers.h"

#include <stdlib.h>

#include "base/check.h"
#include "shm/records/volatile.h"

#define EXPIRY_LAST_INDEX UINT16_MAX /* a due has 16 bits of an index */

/* ---- reading the map ---- */

uint64_t feed_cluster_time_ms(const struct feed *feed)
{
    return feed_is_of_cache(feed) && board_has_cluster_time(feed->board)
               ? board_cluster_time_ms(feed->board)
               : 0;
}

struct feed_visit {
    struct feed *feed;
    uint64_t generation, applied_index; /* both were read before the transaction */
    feed_visit_fn *call;
    void *arg;
};

/* The board also counts entries that concern other workers, so it may be ahead of the map. Its
 * index from before the transaction holds for this map, unless the worker has begun to replace
 * it. */
static int feed_on_map(struct map *map, MDB_txn *txn, void *arg)
{
    struct feed_visit *visit = arg;
    const struct feed *feed = visit->feed;
    struct feed_state state = {.map = map, .txn = txn};
    int error = changes_retained(map, txn, &state.from, &state.index);
    if (error != 0)
        return error;
    if (visit->applied_index > state.index &&
        board_read_applied(feed->board, feed->worker) >= visit->applied_index &&
        board_read_generation(feed->board, feed->worker) == visit->generation)
        state.index = visit->applied_index;
    state.now_ms = feed_cluster_time_ms(feed);
    return visit->call(&state, visit->arg);
}

/* A map that is being rebuilt is older than what watchers know, so the feed waits until it shows
 * everything again. */
int feed_read(struct feed *feed, enum read_mode mode, uint64_t index, feed_visit_fn *call,
              void *arg)
{
    const uint64_t shown_index = board_read_shown(feed->board, feed->worker);
    struct feed_visit visit = {.feed = feed,
                               .generation = board_read_generation(feed->board, feed->worker),
                               .call = call,
                               .arg = arg};
    visit.applied_index = board_read_applied(feed->board, feed->worker);
    int error = read_now(feed->reads, mode == READ_STALE ? READ_AT_INDEX : mode,
                         index > shown_index ? index : shown_index, feed_on_map, &visit);
    if (error != 0)
        feed_forget_step(feed);
    return error;
}

uint64_t expiry_due_of(uint64_t now_ms)
{
    return now_ms != 0 ? cache_due(now_ms, EXPIRY_LAST_INDEX) : 0;
}

uint64_t expiry_due_now(const struct feed *feed)
{
    return expiry_due_of(feed_cluster_time_ms(feed));
}

/* ---- positions ---- */

static struct reader *feed_reader(struct feed *feed, enum watcher_state state)
{
    if (state == WATCHER_LIVE || state == WATCHER_PASSING)
        return &feed->readers[READER_LIVE];
    return state == WATCHER_SWEEPING ? &feed->readers[READER_SWEEP] : NULL;
}

uint64_t feed_place(const struct feed *feed, const struct watcher *watcher)
{
    const struct reader *reader = feed_reader((struct feed *)feed, watcher->state);
    return reader != NULL && reader->index > watcher->position ? reader->index : watcher->position;
}

/* ---- readers ---- */

static void feed_join_reader(struct reader *reader, struct watcher *watcher)
{
    struct group_part *part = &watcher->group->parts[reader->kind];
    TAILQ_INSERT_HEAD(&part->members, watcher, members);
    part->walkers += watcher->walk != NULL;
    reader->members++;
}

static void feed_leave_reader(struct reader *reader, struct watcher *watcher)
{
    struct group_part *part = &watcher->group->parts[reader->kind];
    TAILQ_REMOVE(&part->members, watcher, members);
    part->walkers -= watcher->walk != NULL;
    reader->members--;
    /* This may lower it, because entries that were applied late may have arrived since it
     * joined. */
    watcher->expired_due = reader->expired_due;
}

/* ---- states ---- */

void feed_set_state(struct feed *feed, struct watcher *watcher, enum watcher_state state,
                    uint64_t position)
{
    struct reader *old = feed_reader(feed, watcher->state), *reader = feed_reader(feed, state);
    if (old != NULL)
        feed_leave_reader(old, watcher);
    TAILQ_REMOVE(&feed->queues[watcher->state], watcher, queue);
    watcher->state = state;
    watcher->position = position;
    TAILQ_INSERT_TAIL(&feed->queues[state], watcher, queue);
    if (reader != NULL)
        feed_join_reader(reader, watcher);
}

bool feed_has_window(const struct watcher *watcher)
{
    return watcher->poll != NULL || watcher->unpaid < watcher->window;
}

void feed_go_live(struct feed *feed, struct watcher *watcher)
{
    const struct msg_event_place place = {watcher->number, feed_place(feed, watcher)};
    feed->next_expiry_ms = 0; /* unknown: the next step finds it */
    feed_set_state(feed, watcher, watcher->walk != NULL ? WATCHER_PASSING : WATCHER_LIVE,
                   place.index);
    if (watcher->state == WATCHER_LIVE && watcher->poll == NULL)
        subscribers_on_caught_up(feed->subscribers, &place);
}

/* Whether it has everything that the live watchers have. The position of a long poll may be any
 * number, so it cannot be the first live watcher. */
static bool feed_is_caught_up(const struct feed *feed, const struct watcher *watcher)
{
    const struct reader *live = &feed->readers[READER_LIVE];
    if (live->members == 0)
        return watcher->poll == NULL && watcher->position >= live->index;
    return watcher->position >= live->index &&
           (!feed_is_of_cache(feed) || watcher->expired_due >= live->expired_due);
}

void feed_begin_live(struct feed *feed, uint64_t index, uint64_t expired_due)
{
    struct reader *live = &feed->readers[READER_LIVE];
    const struct msg_event_reached reached = {index};
    if (live->members > 0)
        return;
    live->index = index;
    live->expired_due = expired_due;
    subscribers_on_reached(feed->subscribers, &reached);
}

/* Whether it can join the current sweep. */
static bool feed_may_sweep(const struct feed *feed, const struct watcher *watcher)
{
    const struct reader *sweep = &feed->readers[READER_SWEEP];
    return sweep->members > 0 && watcher->position >= sweep->index &&
           watcher->expired_due >= sweep->expired_due;
}

void feed_settle(struct feed *feed, struct watcher *watcher)
{
    enum watcher_state state = feed_may_sweep(feed, watcher) ? WATCHER_SWEEPING : WATCHER_WAITING;
    if (!feed_has_window(watcher)) {
        state = WATCHER_PARKED;
    } else if (watcher->walk != NULL && !watcher->walk->has_begun) {
        state = WATCHER_WALKING;
    } else if (feed_is_caught_up(feed, watcher)) {
        feed_begin_live(feed, watcher->position, watcher->expired_due);
        feed_go_live(feed, watcher);
        return;
    }
    feed_set_state(feed, watcher, state, watcher->position);
}

/* The subscriber does not count as live from now on. index: it has everything up to it; 0: as
 * before. */
static void feed_report_behind(struct feed *feed, const struct watcher *watcher, uint64_t index)
{
    const struct msg_event_place place = {watcher->number, index};
    subscribers_on_behind(feed->subscribers, &place);
}

static void feed_hold_back(struct feed *feed, struct watcher *watcher, enum watcher_state state,
                           uint64_t position)
{
    bool was_live = watcher->state == WATCHER_LIVE;
    feed_set_state(feed, watcher, state, position);
    if (was_live)
        feed_report_behind(feed, watcher, position);
}

void feed_park(struct feed *feed, struct watcher *watcher, uint64_t position)
{
    feed_hold_back(feed, watcher, WATCHER_PARKED, position);
}

void feed_begin_walk(struct feed *feed, struct watcher *watcher, uint64_t state_index)
{
    feed_set_state(feed, watcher, WATCHER_WALKING, 0);
    if (watcher->walk == NULL)
        watcher->walk = mem_alloc(sizeof(*watcher->walk));
    *watcher->walk = (struct walk){.index = state_index};
    feed_settle(feed, watcher);
}

static void feed_wake_poll(struct feed *feed, struct watcher *watcher)
{
    feed_set_state(feed, watcher, WATCHER_WOKEN, watcher->position);
}

void feed_reset(struct feed *feed, struct watcher *watcher, uint64_t state_index)
{
    if (watcher->poll != NULL) {
        feed_wake_poll(feed, watcher);
        return;
    }
    if (watcher->state == WATCHER_LIVE)
        feed_report_behind(feed, watcher, 0);
    feed_begin_walk(feed, watcher, state_index);
}

void feed_remove(struct feed *feed, struct watcher *watcher)
{
    struct reader *reader = feed_reader(feed, watcher->state);
    if (reader != NULL)
        feed_leave_reader(reader, watcher);
    TAILQ_REMOVE(&feed->queues[watcher->state], watcher, queue);
    groups_leave(&feed->groups, watcher->group);
    if (watcher->poll == NULL)
        table_remove(&feed->watchers, &watcher->entry);
    free(watcher->walk);
    free(watcher);
}

/* ---- sending ---- */

void feed_send(struct feed *feed, struct watcher *watcher, struct frame *frame, uint64_t index)
{
    watcher->unpaid += frame_cost(frame);
    subscribers_on_frame(feed->subscribers, watcher->number, frame, index);
}

static void feed_send_pending_to(struct feed *feed, struct watcher *watcher,
                                 const struct pending_frame *pending)
{
    const bool has_index = pending->index != FEED_NEVER;
    if (has_index && watcher->position >= pending->index)
        return;
    if (watcher->poll != NULL) {
        feed_wake_poll(feed, watcher);
    } else if (has_index && watcher->position > pending->after) { /* merged for other watchers */
        feed_hold_back(feed, watcher, WATCHER_WAITING, watcher->position);
    } else if (pending->frame == NULL) {
        feed_reset(feed, watcher, pending->after);
    } else if (feed_has_window(watcher)) {
        const bool is_bare = has_index && watcher->walk != NULL;
        watcher->position = has_index ? pending->index : watcher->position;
        feed_send(feed, watcher, is_bare ? pending->bare : pending->frame,
                  has_index && !is_bare ? pending->index : 0);
    } else {
        feed_park(feed, watcher,
                  watcher->position > pending->after ? watcher->position : pending->after);
    }
}

void feed_send_pending(struct feed *feed)
{
    for (unsigned i = 0; i < feed->pending_count; i++) {
        struct pending_frame *pending = &feed->pending_frames[i];
        struct watcher *next;
        for (struct watcher *at = TAILQ_FIRST(&pending->part->members); at != NULL; at = next) {
            next = TAILQ_NEXT(at, members);
            feed_send_pending_to(feed, at, pending);
        }
    }
    feed_forget_step(feed);
}

void feed_forget_step(struct feed *feed)
{
    for (unsigned i = 0; i < feed->pending_count; i++) {
        frame_unref(&feed->pending_frames[i].frame);
        frame_unref(&feed->pending_frames[i].bare);
    }
    for (unsigned i = 0; i < feed->merged_count; i++)
        feed->merged[i].part->is_merging = false;
    feed->pending_count = feed->match_count = feed->merged_count = feed->change_count = 0;
}
