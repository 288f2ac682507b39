/* reader.c - one step of a reader: collects changes and expirations, and makes frames of them. */
#include "procs/gateway/watch/reader.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "base/model/slice_set.h"
#include "procs/gateway/watch/change.h"
#include "shm/map/map_error.h"
#include "shm/records/volatile.h"

#define READING_FIRST 64
#define MERGE_NS 5000000ull /* reading may take this much longer than a step */
#define MERGE_FIRST 64
#define MERGE_BYTES (16u << 20) /* a frame that is larger gets no further key */
#define EXPIRY_DUE_BYTES 8

struct reading { /* a step of a reader */
    struct feed *feed;
    struct reader *reader;
    const struct feed_state *state;
    struct budget budget, merge_budget;
    uint64_t state_index; /* the read transaction's applied index */
    uint64_t index;       /* index of the collected changes; FEED_NEVER: expirations */
    uint64_t done_index;  /* everything up to it was read */
    uint64_t expired_due; /* the reader's next one, if the step succeeds */
    bool has_expired;     /* the step has read all that has expired by now */
    uint64_t bytes;       /* total size of the frames */
    struct slice key;     /* the key for reading_on_group */
    bool is_done;         /* later changes are read only for parts that are merging */
    bool is_too_long;     /* that further reading has used up merge_budget */
};

/* ---- collecting ---- */

static void merge_add(struct reading *reading, struct group_part *part, struct slice key)
{
    struct feed *feed = reading->feed;
    if (feed->merged_count == feed->merged_capacity)
        feed->merged =
            mem_grow(feed->merged, &feed->merged_capacity, sizeof(feed->merged[0]), MERGE_FIRST);
    feed->merged[feed->merged_count++] = (struct feed_merged){part, reading->index, key};
}

static void reading_on_group(struct prefix_entry *keys, void *arg)
{
    struct group *group = (struct group *)keys;
    struct reading *reading = arg;
    struct feed *feed = reading->feed;
    struct group_part *part = &group->parts[reading->reader->kind];
    if (part->is_merging)
        merge_add(reading, part, reading->key);
    if (part->is_merging || reading->is_done || TAILQ_EMPTY(&part->members))
        return;
    if (feed->match_count == feed->match_capacity)
        feed->matches =
            mem_grow(feed->matches, &feed->match_capacity, sizeof(feed->matches[0]), READING_FIRST);
    feed->matches[feed->match_count++] =
        (struct feed_match){.group = group, .change = feed->change_count};
}

/* Collects the change, if somebody watches it. */
static void reading_add(struct reading *reading, const struct change *change)
{
    struct feed *feed = reading->feed;
    unsigned old_count = feed->match_count;
    reading->key = change->key;
    groups_match(&feed->groups, change->of, &change->scope, change->key, reading_on_group, reading);
    if (feed->match_count == old_count)
        return;
    if (feed->change_count == feed->change_capacity)
        feed->changes = mem_grow(feed->changes, &feed->change_capacity, sizeof(feed->changes[0]),
                                 READING_FIRST);
    feed->changes[feed->change_count++] = *change;
}

static bool reading_is_over(struct reading *reading)
{
    return reading->bytes >= FEED_STEP_BYTES || !budget_allows_item(&reading->budget);
}

static struct frame *reading_make_frame(struct feed *feed, enum change_json_head head,
                                        enum frame_id id, uint64_t index)
{
    if (change_json_frame(&feed->json, head, index, buf_slice(&feed->items)) != 0)
        return NULL;
    return frame_of_json(buf_slice(&feed->json), id, index);
}

static struct pending_frame *reading_add_pending(struct feed *feed)
{
    if (feed->pending_count == feed->pending_capacity)
        feed->pending_frames = mem_grow(feed->pending_frames, &feed->pending_capacity,
                                        sizeof(feed->pending_frames[0]), READING_FIRST);
    return &feed->pending_frames[feed->pending_count++];
}

/* Makes a frame of feed->items and collects it. `after` and `index` as in a pending_frame. */
static void reading_collect(struct reading *reading, struct group_part *part, uint64_t after,
                            uint64_t index)
{
    struct feed *feed = reading->feed;
    struct pending_frame *pending = reading_add_pending(feed);
    *pending = (struct pending_frame){.part = part, .after = after, .index = index};
    if (feed->items.len == 0)
        return;
    if (index == FEED_NEVER)
        pending->frame = reading_make_frame(feed, CHANGE_JSON_PLAIN, FRAME_ID_KEPT, 0);
    else
        pending->frame = reading_make_frame(feed, CHANGE_JSON_INDEX, FRAME_ID_NEW, index);
    if (part->walkers > 0 && index != FEED_NEVER)
        pending->bare = reading_make_frame(feed, CHANGE_JSON_PLAIN, FRAME_ID_FORGOTTEN, 0);
    reading->bytes += pending->frame != NULL ? frame_cost(pending->frame) : 0;
}

/* ---- merging ---- */

/* A change may be CHANGE_VALUE_IN_MAP, while the map has a later value.
 *
 * The client's map can be right again only at the index of the state that the transaction sees. So
 * its group gets one frame for everything up to there: each key that has changed, as it is now. The
 * frame has that index. A client that loses its connection before that frame has an index at which
 * its map is right, too.
 *
 * This concerns only the watchers that lack the replaced value. Others of the group may be past it,
 * and need a frame for each index. They get those from the next sweep (feed_send_pending).
 *
 * If a group would have to wait too long for this frame, or it became too large, the group gets the
 * state again, in steps: large values that were replaced are not retained.
 */

static bool merge_is_needed(const struct reading *reading, const struct group_part *part)
{
    const struct watcher *watcher;
    TAILQ_FOREACH (watcher, &part->members, members) {
        if (watcher->position < reading->index)
            return true;
    }
    return false;
}

static void merge_begin(struct reading *reading, const struct feed_match *matches, unsigned count,
                        struct group_part *part)
{
    if (!merge_is_needed(reading, part))
        return;
    part->is_merging = true;
    for (unsigned i = 0; i < count; i++)
        merge_add(reading, part, reading->feed->changes[matches[i].change].key);
}

static bool merge_is_too_long(struct reading *reading)
{
    reading->is_too_long = !budget_allows_item(&reading->merge_budget);
    return reading->is_too_long;
}

/* Sorts by part, and then by index. */
static int merge_order(const void *a, const void *b)
{
    const struct feed_merged *one = a, *other = b;
    if (one->part != other->part)
        return one->part < other->part ? -1 : 1;
    return (one->index > other->index) - (one->index < other->index);
}

static int merge_add_to_frame(struct reading *reading, const struct group *group, struct slice key)
{
    const struct feed_state *state = reading->state;
    struct change now = {.of = group->of, .scope = *prefix_entry_scope(&group->keys), .key = key};
    if (reading->feed->items.len >= MERGE_BYTES)
        return E_TOO_LARGE;
    int error = change_find(state->map, state->txn, &now, state->now_ms);
    return error != 0
               ? error
               : change_json_add(&reading->feed->items, &now, group->with_values, state->now_ms);
}

static int merge_collect(struct reading *reading, const struct feed_merged *merged, unsigned count)
{
    struct feed *feed = reading->feed;
    struct slice_set keys;
    int error = reading->is_too_long ? E_TOO_LARGE : 0;
    buf_clear(&feed->items);
    slice_set_init(&keys, count);
    for (unsigned i = 0; i < count && error == 0; i++) {
        if (slice_set_add(&keys, merged[i].key))
            error = merge_add_to_frame(reading, merged->part->group, merged[i].key);
    }
    slice_set_fini(&keys);
    if (error == E_TOO_LARGE)
        buf_clear(&feed->items); /* the members get the state again */
    else if (error != 0)
        return error;
    reading_collect(reading, merged->part, merged->index - 1, reading->state->index);
    return 0;
}

static int merge_end(struct reading *reading)
{
    struct feed *feed = reading->feed;
    unsigned count;
    int error = 0;
    if (feed->merged_count > 1)
        qsort(feed->merged, feed->merged_count, sizeof(feed->merged[0]), merge_order);
    for (unsigned i = 0; i < feed->merged_count; i += count) {
        struct group_part *part = feed->merged[i].part;
        count = 1;
        while (i + count < feed->merged_count && feed->merged[i + count].part == part)
            count++;
        part->is_merging = false;
        if (error == 0)
            error = merge_collect(reading, feed->merged + i, count);
    }
    feed->merged_count = 0;
    return error;
}

/* ---- frames ---- */

struct reading_run { /* the changes that concern a group */
    struct feed_match *matches;
    unsigned count;
    struct group_part *part;
    unsigned pending; /* its place in the list + 1; 0: there is none */
};

static int reading_order(const void *a, const void *b)
{
    const struct feed_match *one = a, *other = b;
    if (one->group != other->group)
        return one->group < other->group ? -1 : 1;
    return (one->change > other->change) - (one->change < other->change);
}

/* Only the last change of a key counts. */
static void reading_mark_replaced(struct feed *feed, struct reading_run *run)
{
    struct slice_set keys;
    if (run->count == 1)
        return;
    slice_set_init(&keys, run->count);
    for (unsigned i = run->count; i-- > 0;)
        run->matches[i].is_replaced =
            !slice_set_add(&keys, feed->changes[run->matches[i].change].key);
    slice_set_fini(&keys);
}

/* E_NOT_FOUND: the value was replaced. */
static int reading_add_to_frame(struct reading *reading, const struct group *group,
                                struct change *change)
{
    const struct feed_state *state = reading->state;
    int error = 0;
    if (change->kind == CHANGE_VALUE_IN_MAP && group->with_values)
        error = change_complete(state->map, state->txn, change);
    if (error != 0)
        return error;
    struct change sent = *change;
    if (sent.kind == CHANGE_VALUE_IN_MAP)
        sent.kind = CHANGE_SET;
    return change_json_add(&reading->feed->items, &sent, group->with_values, state->now_ms);
}

/* Fills feed->items. */
static int reading_write_items(struct reading *reading, const struct reading_run *run)
{
    struct feed *feed = reading->feed;
    int error = 0;
    buf_clear(&feed->items);
    for (unsigned i = 0; i < run->count && error == 0; i++) {
        if (!run->matches[i].is_replaced)
            error = reading_add_to_frame(reading, run->part->group,
                                         &feed->changes[run->matches[i].change]);
    }
    if (error == E_TOO_LARGE)
        buf_clear(&feed->items);
    return error == E_TOO_LARGE ? 0 : error;
}

/* Groups that get the same changes share a frame, so that a large value is copied once. */
static bool reading_is_same(const struct feed *feed, const struct reading_run *a,
                            const struct reading_run *b)
{
    if (a->pending == 0 || a->count != b->count)
        return false;
    const struct pending_frame *pending = &feed->pending_frames[a->pending - 1];
    if (pending->frame == NULL || (b->part->walkers > 0 && pending->bare == NULL))
        return false;
    for (unsigned i = 0; i < a->count; i++) {
        if (a->matches[i].change != b->matches[i].change)
            return false;
    }
    return true;
}

static void reading_share(struct feed *feed, const struct reading_run *run, unsigned pending)
{
    struct pending_frame *added = reading_add_pending(feed);
    *added = feed->pending_frames[pending - 1];
    added->part = run->part;
    frame_ref(added->frame);
    if (added->bare != NULL)
        frame_ref(added->bare);
}

/* last: the last run of a group that gets values like this one, or does not get them either. */
static int reading_end_run(struct reading *reading, struct reading_run *run,
                           const struct reading_run *last)
{
    struct feed *feed = reading->feed;
    const uint64_t after =
        reading->index != FEED_NEVER ? reading->index - 1 : reading->reader->index;
    if (reading_is_same(feed, last, run)) {
        reading_share(feed, run, last->pending);
        run->pending = feed->pending_count;
        return 0;
    }
    reading_mark_replaced(feed, run);
    int error = reading_write_items(reading, run);
    if (error == E_NOT_FOUND)
        merge_begin(reading, run->matches, run->count, run->part);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    reading_collect(reading, run->part, after, reading->index);
    run->pending = feed->pending_count;
    return 0;
}

/* Makes frames of the changes that were collected. */
static int reading_end_index(struct reading *reading)
{
    struct feed *feed = reading->feed;
    struct reading_run run = {0}, last[2] = {0}; /* without and with values */
    int error = 0;
    if (feed->match_count > 1)
        qsort(feed->matches, feed->match_count, sizeof(feed->matches[0]), reading_order);
    for (unsigned i = 0; i < feed->match_count && error == 0; i += run.count) {
        struct group *group = feed->matches[i].group;
        run = (struct reading_run){.matches = feed->matches + i,
                                   .part = &group->parts[reading->reader->kind]};
        while (i + run.count < feed->match_count && feed->matches[i + run.count].group == group)
            run.count++;
        error = reading_end_run(reading, &run, &last[group->with_values]);
        last[group->with_values] = run;
    }
    feed->match_count = feed->change_count = 0;
    return error;
}

/* ---- cache entries that expire ---- */

/* The worker removes expired entries some time after their deadlines, which gives a CHANGE_EXPIRED.
 * Watchers are notified at the deadline, so the feed goes through the map's database "deadlines" as
 * time passes. Each reader remembers its place in it (expired_due). It continues only in a
 * transaction in which it has read all changes. So the client's map is that of the transaction, and
 * the client was notified of every entry whose removal it will not see.
 */

/* Whether the watchers were notified that the entry expired, or, if it was set, should be now. */
static bool expiry_was_sent(const struct reading *reading, const struct change *change)
{
    const struct reader *reader = reading->reader;
    const bool is_live = reader->kind == READER_LIVE;
    if (change->kind == CHANGE_EXPIRED)
        return is_live && expiry_due_of(change->deadline_ms) <= reader->expired_due;
    return is_live ? cache_due(change->deadline_ms, change->index) <= reader->expired_due
                   : change->deadline_ms <= reading->state->now_ms;
}

/* The next deadline is that of the live watchers. A sweep may learn of an entry first. */
static void expiry_note_next(const struct reading *reading, uint64_t deadline_ms)
{
    if (reading->reader->kind == READER_LIVE)
        reading->feed->next_expiry_ms = deadline_ms;
}

/* The cursor is an expiry time, so never stop between records with the same one. */
static int expiry_on_record(struct reading *reading, uint64_t until_due, const MDB_val *key)
{
    const uint8_t *bytes = key->mv_data;
    if (key->mv_size <= EXPIRY_DUE_BYTES + SCOPE_BYTES)
        return E_CORRUPT;
    uint64_t due = bytes_get_key_u64(bytes);
    if (due > until_due || (due != reading->expired_due && reading_is_over(reading))) {
        reading->has_expired = due > until_due;
        expiry_note_next(reading, cache_due_deadline_ms(due));
        return E_CLOSED;
    }
    reading->expired_due = due;
    struct change change = {.of = CHANGE_OF_CACHE,
                            .kind = CHANGE_EXPIRED,
                            .key = slice_of(bytes + EXPIRY_DUE_BYTES + SCOPE_BYTES,
                                            key->mv_size - EXPIRY_DUE_BYTES - SCOPE_BYTES),
                            .deadline_ms = cache_due_deadline_ms(due)};
    memcpy(change.scope.id, bytes + EXPIRY_DUE_BYTES, SCOPE_BYTES);
    reading_add(reading, &change);
    return 0;
}

/* Collects what has expired, after all changes of the transaction. */
static int expiry_read(struct reading *reading)
{
    const struct feed_state *state = reading->state;
    const uint64_t until_due = expiry_due_of(state->now_ms);
    uint8_t start[EXPIRY_DUE_BYTES];
    MDB_val key = {sizeof(start), start}, stored;
    MDB_cursor *cursor;
    reading->index = FEED_NEVER;
    reading->has_expired = true;
    expiry_note_next(reading, FEED_NEVER);
    bytes_put_key_u64(start, reading->expired_due + 1);
    int error = map_error_unless_done(
        "cursor", mdb_cursor_open(state->txn, map_database(state->map, MAP_DEADLINES), &cursor));
    if (error != 0)
        return error;
    int found = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
    while (found == 0 && error == 0) {
        error = expiry_on_record(reading, until_due, &key);
        if (error == 0)
            found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    if (error == 0 && found != MDB_NOTFOUND)
        error = map_error_unless_done("cursor", found);
    if (error != 0 && error != E_CLOSED)
        return error;
    if (reading->has_expired && reading->expired_due < until_due)
        reading->expired_due = until_due;
    return reading_end_index(reading);
}

/* ---- changes ---- */

static int reading_begin_index(struct reading *reading, uint64_t index)
{
    if (!reading->is_done) {
        int error = reading_end_index(reading);
        if (error != 0)
            return error;
        reading->is_done = reading_is_over(reading);
        reading->done_index = reading->index;
    }
    reading->index = index;
    return reading->is_done && (reading->feed->merged_count == 0 || merge_is_too_long(reading))
               ? E_CLOSED
               : 0;
}

static int reading_on_change(const struct change *change, void *arg)
{
    struct reading *reading = arg;
    struct change known = *change;
    int error = change->index != reading->index ? reading_begin_index(reading, change->index) : 0;
    if (error != 0)
        return error;
    if (change->of == CHANGE_OF_CACHE && change->kind != CHANGE_DELETED &&
        expiry_was_sent(reading, change)) {
        if (change->kind == CHANGE_EXPIRED)
            return 0;
        known.kind = CHANGE_EXPIRED;
    }
    reading_add(reading, &known);
    return 0;
}

/* Reads all that is new in the transaction, or as much as the step has time for. */
static int reading_run(struct reading *reading)
{
    const struct feed_state *state = reading->state;
    const struct reader *reader = reading->reader;
    int error = 0;
    reading->index = reading->done_index = reader->index;
    reading->expired_due = reader->expired_due;
    if (state->index > reader->index)
        error = changes_visit(state->map, state->txn, reader->index, reading_on_change, reading);
    if (error == 0 && !reading->is_done)
        error = reading_end_index(reading);
    if (error == 0 && !reading->is_done && state->index > reader->index)
        reading->done_index = state->index;
    if (error == 0)
        error = merge_end(reading);
    if (error == 0 && state->now_ms != 0 && reading->done_index == state->index)
        error = expiry_read(reading);
    return error;
}

/* The step has succeeded: sends its frames, and advances the reader. */
static void reading_settle(struct reading *reading)
{
    struct reader *reader = reading->reader;
    feed_send_pending(reading->feed);
    reader->index = reading->done_index;
    reader->expired_due = reading->expired_due;
}

/* Watchers that need changes which are not retained get the state. */
static void feed_reset_lost(struct feed *feed, enum watcher_state state, uint64_t from,
                            uint64_t state_index)
{
    struct watcher *next;
    for (struct watcher *at = TAILQ_FIRST(&feed->queues[state]); at != NULL; at = next) {
        next = TAILQ_NEXT(at, queue);
        if (feed_place(feed, at) < from)
            feed_reset(feed, at, state_index);
    }
}

static void reader_reset_lost(struct feed *feed, struct reader *reader, uint64_t from,
                              uint64_t state_index)
{
    if (reader->kind == READER_SWEEP) {
        feed_reset_lost(feed, WATCHER_SWEEPING, from, state_index);
    } else {
        feed_reset_lost(feed, WATCHER_LIVE, from, state_index);
        feed_reset_lost(feed, WATCHER_PASSING, from, state_index);
    }
    reader->index = from;
}

/* ---- steps ---- */

struct feed_seen {
    struct reading *reading;
    uint64_t index, from;
    bool is_old;  /* the map is older than what the live watchers have */
    bool is_lost; /* changes are missing */
};

static int feed_visit_changes(const struct feed_state *state, void *arg)
{
    struct feed_seen *seen = arg;
    struct reading *reading = seen->reading;
    const struct reader *live = &reading->feed->readers[READER_LIVE];
    reading->state = state;
    seen->index = state->index;
    seen->from = state->from;
    seen->is_old = live->members > 0 && state->index < live->index;
    seen->is_lost = state->from > reading->reader->index;
    return seen->is_old || seen->is_lost ? 0 : reading_run(reading);
}

static int feed_read_changes(struct feed *feed, struct reading *reading)
{
    struct feed_seen seen = {.reading = reading};
    reading->merge_budget = reading->budget;
    reading->merge_budget.until_ns += MERGE_NS;
    int error = feed_read(feed, READ_STALE, 0, feed_visit_changes, &seen);
    if (error != 0 || seen.is_old)
        return error != 0 ? error : E_BUSY;
    reading->state_index = seen.index;
    if (seen.is_lost) {
        reader_reset_lost(feed, reading->reader, seen.from, seen.index);
        return 0;
    }
    feed->is_useful |= feed->pending_count > 0;
    reading_settle(reading);
    return 0;
}

int feed_read_live(struct feed *feed, struct budget budget)
{
    struct reader *live = &feed->readers[READER_LIVE];
    struct reading reading = {.feed = feed, .reader = live, .budget = budget};
    int error = feed_read_changes(feed, &reading);
    const struct msg_event_reached reached = {live->index};
    if (error == 0 && live->members > 0)
        subscribers_on_reached(feed->subscribers, &reached);
    return error;
}

/* All waiting watchers begin together, at the lowest of their positions. */
static void feed_begin_sweep(struct feed *feed)
{
    struct reader *sweep = &feed->readers[READER_SWEEP];
    struct watcher *watcher;
    sweep->index = sweep->expired_due = FEED_NEVER;
    TAILQ_FOREACH (watcher, &feed->queues[WATCHER_WAITING], queue) {
        if (watcher->position < sweep->index)
            sweep->index = watcher->position;
        if (watcher->expired_due < sweep->expired_due)
            sweep->expired_due = watcher->expired_due;
    }
    while ((watcher = TAILQ_FIRST(&feed->queues[WATCHER_WAITING])) != NULL)
        feed_set_state(feed, watcher, WATCHER_SWEEPING, watcher->position);
}

/* A sweep ends when it has read everything that its transaction shows. The live watchers may still
 * have to read the last of it, which its members will not get again. */
int feed_read_sweep(struct feed *feed, struct budget budget)
{
    struct reader *sweep = &feed->readers[READER_SWEEP];
    struct reading reading = {.feed = feed, .reader = sweep, .budget = budget};
    if (sweep->members == 0)
        feed_begin_sweep(feed);
    int error = feed_read_changes(feed, &reading);
    if (error != 0 || sweep->index < reading.state_index ||
        (feed_is_of_cache(feed) && !reading.has_expired))
        return error;
    feed_begin_live(feed, reading.state_index, sweep->expired_due);
    while (!TAILQ_EMPTY(&feed->queues[WATCHER_SWEEPING]))
        feed_go_live(feed, TAILQ_FIRST(&feed->queues[WATCHER_SWEEPING]));
    return 0;
}
