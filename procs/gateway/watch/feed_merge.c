/* feed_merge.c - see feed_private.h: what happens if a change says CHANGE_VALUE_IN_MAP, and the map
 * has a later value.
 *
 * The client's map can be right again only at the index of the state that the transaction sees. So
 * its group gets one frame for everything up to there: each key that has changed, as it is now. The
 * frame has that index. A client that loses its connection before has an index at which its map is
 * right, too.
 *
 * This concerns only the watchers that lack the replaced value. Others of the group may be past it,
 * and need a frame for each index. They get those from the next sweep (feed_deliver).
 *
 * If a group would have to wait too long for this frame, or it became too large, the group gets the
 * state again, in steps: large values that were replaced are not retained.
 */
#include "procs/gateway/watch/feed_private.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"
#include "procs/gateway/watch/change_json.h"
#include "procs/gateway/watch/current.h"

#define MERGE_NS 5000000ull /* reading may take so much longer than a step */
#define MERGE_LOOK 16       /* indexes between two looks at the clock */
#define MERGE_FIRST 64
#define MERGE_BYTES (16u << 20) /* a frame that is larger gets no further key */

void merge_add(struct reading *reading, struct group_part *part, struct slice key)
{
    struct feed *feed = reading->feed;
    if (feed->merged_count == feed->merged_room)
        feed->merged =
            mem_grow(feed->merged, &feed->merged_room, sizeof(feed->merged[0]), MERGE_FIRST);
    feed->merged[feed->merged_count++] = (struct feed_merged){part, reading->index, key};
}

static bool merge_is_needed(const struct reading *reading, const struct group_part *part)
{
    const struct watcher *watcher;
    LIST_FOREACH(watcher, &part->members, members)
    {
        if (watcher->position < reading->index)
            return true;
    }
    return false;
}

void merge_begin(struct reading *reading, const struct feed_match *matches, unsigned count,
                 struct group_part *part)
{
    if (!merge_is_needed(reading, part))
        return;
    part->is_merging = true;
    for (unsigned i = 0; i < count; i++)
        merge_add(reading, part, reading->feed->changes[matches[i].change].key);
}

bool merge_is_too_long(struct reading *reading)
{
    if (++reading->looks % MERGE_LOOK == 0)
        reading->is_too_long = feed_now(reading->feed) >= reading->until_ns + MERGE_NS;
    return reading->is_too_long;
}

/* The changes of a part in a row, the first one first. */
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
    struct change now = {.of = group->of, .scope = *group_scope(group), .key = key};
    if (!key_set_add(&reading->feed->keys, key))
        return 0;
    if (reading->feed->items.len >= MERGE_BYTES)
        return E_TOO_LARGE;
    int error = current_find(state->map, state->txn, &now, state->now_ms);
    return error != 0
               ? error
               : change_json_add(&reading->feed->items, &now, group->with_values, state->now_ms);
}

static int merge_collect(struct reading *reading, const struct feed_merged *merged, unsigned count)
{
    struct feed *feed = reading->feed;
    int error = reading->is_too_long ? E_TOO_LARGE : 0;
    buf_clear(&feed->items);
    key_set_clear(&feed->keys);
    for (unsigned i = 0; i < count && error == 0; i++)
        error = merge_add_to_frame(reading, merged->part->group, merged[i].key);
    if (error == E_TOO_LARGE)
        buf_clear(&feed->items); /* they get the state */
    else if (error != 0)
        return error;
    reading_collect(reading, merged->part, merged->index - 1, reading->state->index);
    return 0;
}

int merge_end(struct reading *reading)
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
