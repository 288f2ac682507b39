/* walk.c - one step of a walk: reads the next keys, and sends them in one frame. */
#include "procs/gateway/watch/walk.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"
#include "procs/gateway/watch/change.h"
#include "procs/gateway/watch/reader.h"

#define WALK_STEP_BYTES (64u << 10)

struct walking { /* a step */
    struct feed *feed;
    const struct watcher *watcher;
    const struct feed_state *state;
    struct walk next; /* the walk's next state, if the step succeeds */
    struct budget budget;
    uint64_t expired_due; /* entries that had expired by then were skipped */
    bool is_old;          /* the map is older than what was sent */
    bool is_cut;          /* there are further keys */
};

/* ---- reading ---- */

static int walking_on_key(struct slice key, const MDB_val *stored, void *arg)
{
    struct walking *walking = arg;
    struct feed *feed = walking->feed;
    struct walk *walk = &walking->next;
    const struct group *group = walking->watcher->group;
    struct change change = {.of = group->of, .key = key};
    walking->is_cut = feed->items.len >= WALK_STEP_BYTES || !budget_allows_item(&walking->budget);
    if (walking->is_cut)
        return E_CLOSED;
    int error = change_of_record(&change, stored, walking->state->now_ms);
    if (error == 0 && change.kind == CHANGE_SET)
        error = change_json_add(&feed->items, &change, group->with_values, walking->state->now_ms);
    CHECK(key.len <= sizeof(walk->passed));
    memcpy(walk->passed, key.data, key.len);
    walk->passed_len = key.len;
    return error;
}

static int walking_read(struct walking *walking)
{
    const struct feed_state *state = walking->state;
    const struct group *group = walking->watcher->group;
    const struct walk *before = walking->watcher->walk;
    const struct slice text = group->keys.text;
    const struct scope *scope = prefix_entry_scope(&group->keys);
    const MDB_dbi database = change_database(state->map, group->of);
    MDB_val stored;
    if (group->keys.is_prefix)
        return key_scan(state->txn, database, scope, text,
                        slice_of(before->passed, before->passed_len), walking_on_key, walking);
    int error = key_find(state->txn, database, scope, text, &stored);
    return error == 0 ? walking_on_key(text, &stored, walking) : error == E_NOT_FOUND ? 0 : error;
}

static int walking_visit(const struct feed_state *state, void *arg)
{
    struct walking *walking = arg;
    struct walk *walk = &walking->next;
    buf_clear(&walking->feed->items);
    walking->state = state;
    walking->is_old =
        state->index < walk->index ||
        (walk->has_begun && state->index < feed_place(walking->feed, walking->watcher));
    if (walking->is_old)
        return 0;
    walk->index = state->index;
    walking->expired_due = expiry_due_of(state->now_ms);
    int error = walking_read(walking);
    walk->is_done = !walking->is_cut;
    return error;
}

/* ---- sending ---- */

void feed_release_first_step(struct feed *feed)
{
    if (feed->first_step != NULL && !frame_is_shared(feed->first_step))
        frame_unref(&feed->first_step);
}

/* Many watchers of the same keys may begin soon after each other, for example when a gateway has
 * restarted. They share a frame, so that those who read slowly do not each keep a copy of a large
 * value. */
static struct frame *walking_first_frame(struct feed *feed)
{
    struct frame *frame = frame_of_json(buf_slice(&feed->json), FRAME_ID_FORGOTTEN, 0);
    if (feed->first_step != NULL &&
        slice_equal(frame_of_websocket(frame), frame_of_websocket(feed->first_step))) {
        frame_unref(&frame);
    } else {
        frame_unref(&feed->first_step);
        feed->first_step = frame;
    }
    return frame_ref(feed->first_step);
}

/* Sends what feed->items has. */
static void walking_send(struct feed *feed, struct watcher *watcher, enum change_json_head head,
                         uint64_t index)
{
    const enum frame_id id = head == CHANGE_JSON_INDEX ? FRAME_ID_NEW : FRAME_ID_FORGOTTEN;
    CHECK(change_json_frame(&feed->json, head, index, buf_slice(&feed->items)) == 0);
    struct frame *frame = head == CHANGE_JSON_RESET
                              ? walking_first_frame(feed)
                              : frame_of_json(buf_slice(&feed->json), id, index);
    feed_send(feed, watcher, frame, index);
    frame_unref(&frame);
}

/* The client's map is that of the watcher's place. */
static void feed_end_walk(struct feed *feed, struct watcher *watcher)
{
    const uint64_t place = feed_place(feed, watcher);
    buf_clear(&feed->items);
    walking_send(feed, watcher, CHANGE_JSON_INDEX, place);
    feed_set_state(feed, watcher, WATCHER_WAITING, place);
    free(watcher->walk);
    watcher->walk = NULL;
    feed_settle(feed, watcher);
}

static void walking_settle(struct walking *walking, struct watcher *watcher)
{
    struct feed *feed = walking->feed;
    const bool is_first = !watcher->walk->has_begun;
    *watcher->walk = walking->next;
    watcher->walk->has_begun = true;
    if (is_first) {
        walking_send(feed, watcher, CHANGE_JSON_RESET, 0);
        watcher->position = walking->next.index;
        watcher->expired_due = walking->expired_due;
    } else if (feed->items.len > 0) {
        walking_send(feed, watcher, CHANGE_JSON_PLAIN, 0);
    }
    if (is_first && walking->next.is_done)
        feed_end_walk(feed, watcher);
    else if (is_first)
        feed_settle(feed, watcher);
    else
        feed_set_state(feed, watcher, WATCHER_PASSING,
                       watcher->position); /* to the end of the line */
}

/* Ends a watcher whose step is too large for a frame, because a retry would fail too. */
static void feed_give_up(struct feed *feed, struct watcher *watcher)
{
    const struct msg_event_place place = {watcher->number, 0};
    feed_remove(feed, watcher);
    subscribers_on_outrun(feed->subscribers, &place);
}

static int feed_read_step(struct feed *feed, struct watcher *watcher, struct budget budget)
{
    struct walking walking = {
        .feed = feed, .watcher = watcher, .next = *watcher->walk, .budget = budget};
    int error = feed_read(feed, READ_STALE, 0, walking_visit, &walking);
    if (error == E_TOO_LARGE)
        feed_give_up(feed, watcher);
    else if (error == 0 && !walking.is_old)
        walking_settle(&walking, watcher);
    return error == 0 && walking.is_old ? E_BUSY : error == E_TOO_LARGE ? 0 : error;
}

int feed_step_walk(struct feed *feed, struct watcher *watcher, struct budget budget)
{
    const struct walk *walk = watcher->walk;
    if (!feed_has_window(watcher))
        feed_park(feed, watcher, feed_place(feed, watcher));
    else if (!walk->is_done)
        return feed_read_step(feed, watcher, budget);
    else if (feed_place(feed, watcher) >= walk->index)
        feed_end_walk(feed, watcher);
    else
        return feed_read_live(feed, budget); /* the board may not show that state yet */
    return 0;
}
