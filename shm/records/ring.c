/* ring.c - appends, scans and drops retained events. */
#include "shm/records/ring.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define RING_INDEX_BYTES 8
#define RING_KEY_BYTES (RING_INDEX_BYTES + 2)

static const char ring_meta_bytes[] = "ring_bytes";
static const char ring_meta_dropped[] = "ring_dropped";
static const char ring_meta_dates[] = "ring_dates";

/* ---- records ---- */

/* The first event of an index has a key without number, which older releases can read. */
static MDB_val ring_key(uint8_t bytes[RING_KEY_BYTES], uint64_t index, uint64_t number)
{
    CHECK(number <= POSITION_EXTRA_MAX);
    bytes_put_key_u64(bytes, index);
    bytes[RING_INDEX_BYTES] = (uint8_t)(number >> 8);
    bytes[RING_INDEX_BYTES + 1] = (uint8_t)number;
    return (MDB_val){number == 0 ? RING_INDEX_BYTES : RING_KEY_BYTES, bytes};
}

static unsigned ring_key_number(const MDB_val *key)
{
    const uint8_t *bytes = key->mv_data;

    if (key->mv_size != RING_KEY_BYTES)
        return 0;
    return (unsigned)bytes[RING_INDEX_BYTES] << 8 | bytes[RING_INDEX_BYTES + 1];
}

static int ring_event_of(const struct ring *ring, const MDB_val *key, const MDB_val *stored,
                         struct ring_event *out)
{
    const uint8_t *bytes = stored->mv_data;

    *out = (struct ring_event){.number = ring_key_number(key)};
    if ((out->number == 0 && key->mv_size != RING_INDEX_BYTES) || stored->mv_size < RING_HEAD_BYTES)
        return E_CORRUPT;
    uint64_t topic_len = bytes_get_u64(bytes + 8 + SCOPE_BYTES);
    size_t rest_len = stored->mv_size - RING_HEAD_BYTES;
    if (topic_len == 0 || topic_len > rest_len)
        return E_CORRUPT;
    out->index = bytes_get_key_u64(key->mv_data);
    out->emitted_ms = event_dates_show(&ring->dates, out->index, bytes_get_u64(bytes));
    memcpy(out->scope.id, bytes + 8, SCOPE_BYTES);
    out->topic = slice_of(bytes + RING_HEAD_BYTES, topic_len);
    out->data = slice_of(bytes + RING_HEAD_BYTES + topic_len, rest_len - topic_len);
    return 0;
}

uint64_t ring_event_bytes(size_t topic_len, size_t data_len)
{
    return RING_EVENT_BYTES + (uint64_t)topic_len + data_len;
}

/* ---- loading and storing ---- */

#define RING_DATES_BYTES (8 * (2 + 2 * EVENT_DATES_CORRECTIONS))

static int ring_load_dates(struct ring *ring, const struct map *map, MDB_txn *txn)
{
    uint8_t bytes[RING_DATES_BYTES], *at = bytes + 16;

    int error = map_meta_get_bytes(map, txn, ring_meta_dates, bytes, sizeof(bytes));
    if (error != 0)
        return error;
    ring->dates.stamp_ms = bytes_get_u64(bytes);
    ring->dates.emitted_ms = bytes_get_u64(bytes + 8);
    for (unsigned i = 0; i < EVENT_DATES_CORRECTIONS; i++, at += 16)
        ring->dates.corrections[i] =
            (struct event_correction){bytes_get_u64(at), bytes_get_u64(at + 8)};
    return 0;
}

static int ring_store_dates(const struct ring *ring, const struct map *map, MDB_txn *txn)
{
    uint8_t bytes[RING_DATES_BYTES], *at = bytes + 16;

    if (ring->dates.stamp_ms == 0)
        return 0;
    bytes_put_u64(bytes, ring->dates.stamp_ms);
    bytes_put_u64(bytes + 8, ring->dates.emitted_ms);
    for (unsigned i = 0; i < EVENT_DATES_CORRECTIONS; i++, at += 16) {
        bytes_put_u64(at, ring->dates.corrections[i].index);
        bytes_put_u64(at + 8, ring->dates.corrections[i].date_ms);
    }
    return map_meta_put_bytes(map, txn, ring_meta_dates, bytes, sizeof(bytes));
}

int ring_load(struct ring *ring, const struct map *map, MDB_txn *txn)
{
    *ring = (struct ring){.events = map_database(map, MAP_RING)};
    int error = map_meta_get(map, txn, ring_meta_bytes, &ring->bytes);
    if (error == 0)
        error = map_meta_get(map, txn, ring_meta_dropped, &ring->dropped_index);
    return error != 0 ? error : ring_load_dates(ring, map, txn);
}

int ring_store(const struct ring *ring, const struct map *map, MDB_txn *txn)
{
    int error = map_meta_put(map, txn, ring_meta_bytes, ring->bytes);
    if (error == 0)
        error = map_meta_put(map, txn, ring_meta_dropped, ring->dropped_index);
    return error != 0 ? error : ring_store_dates(ring, map, txn);
}

int ring_map_bytes(const struct ring *ring, MDB_txn *txn, uint64_t *out)
{
    MDB_stat stat = {0};

    int error = map_error_unless_done("stat", mdb_stat(txn, ring->events, &stat));
    *out = (stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages) * stat.ms_psize;
    return error;
}

/* ---- writing ---- */

int ring_append(struct ring *ring, MDB_txn *txn, const struct ring_event *event)
{
    uint8_t key_bytes[RING_KEY_BYTES];
    unsigned number = event->index == ring->appended_index ? ring->appended_number + 1 : 0;
    MDB_val key = ring_key(key_bytes, event->index, number);
    MDB_val stored = {RING_HEAD_BYTES + event->topic.len + event->data.len, NULL};

    int error = map_put(txn, ring->events, &key, &stored, MDB_RESERVE | MDB_APPEND);
    if (error != 0)
        return error;
    uint8_t *bytes = stored.mv_data;
    bytes_put_u64(bytes, event->emitted_ms);
    memcpy(bytes + 8, event->scope.id, SCOPE_BYTES);
    bytes_put_u64(bytes + 8 + SCOPE_BYTES, event->topic.len);
    memcpy(bytes + RING_HEAD_BYTES, event->topic.data, event->topic.len);
    if (event->data.len > 0)
        memcpy(bytes + RING_HEAD_BYTES + event->topic.len, event->data.data, event->data.len);
    ring->bytes += ring_event_bytes(event->topic.len, event->data.len);
    ring->appended_index = event->index;
    ring->appended_number = number;
    ring->appended_count++;
    return 0;
}

/* Deletes the event at the cursor. */
static int ring_take(struct ring *ring, MDB_cursor *cursor, const struct ring_event *event)
{
    uint64_t bytes = ring_event_bytes(event->topic.len, event->data.len);

    if (bytes > ring->bytes)
        return E_CORRUPT;
    ring->bytes -= bytes;
    return map_delete_at(cursor);
}

/* Seeks the first event each time; procs/worker/apply/deleted_scopes.c explains why. */
static int ring_drop_some(struct ring *ring, MDB_cursor *cursor, uint64_t limit_bytes,
                          uint64_t last_index, unsigned limit_events, ring_visit_fn *visit,
                          void *arg)
{
    for (unsigned i = 0; ring->bytes > 0; i++) {
        struct ring_event event = {0};
        MDB_val key, stored;
        int found = mdb_cursor_get(cursor, &key, &stored, MDB_FIRST);
        if (found == MDB_NOTFOUND)
            return E_CORRUPT; /* ring->bytes shows that there are events */
        int error = found != 0 ? map_error_unless_done("cursor", found)
                               : ring_event_of(ring, &key, &stored, &event);
        if (error != 0)
            return error;
        bool is_enough = i >= limit_events || ring->bytes <= limit_bytes;
        if (event.index > last_index || (is_enough && event.index != ring->dropped_index))
            return 0;
        error = visit(&event, arg);
        if (error != 0)
            return error;
        ring->dropped_index = event.index;
        error = ring_take(ring, cursor, &event);
        if (error != 0)
            return error;
    }
    return 0;
}

int ring_drop(struct ring *ring, MDB_txn *txn, uint64_t limit_bytes, uint64_t last_index,
              unsigned limit_events, ring_visit_fn *visit, void *arg)
{
    MDB_cursor *cursor;

    limit_events += ring->appended_count;
    ring->appended_count = 0;
    if (ring->bytes <= limit_bytes)
        return 0;
    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, ring->events, &cursor));
    if (error != 0)
        return error;
    error = ring_drop_some(ring, cursor, limit_bytes, last_index, limit_events, visit, arg);
    mdb_cursor_close(cursor);
    return error;
}

/* The new index for an old one that follows shift->old_index. */
static uint64_t ring_shift_next(const struct ring_shift *shift, uint64_t index)
{
    uint64_t kept = index + (shift->to_index - shift->last_index);
    return kept > shift->new_index ? kept : shift->new_index + 1;
}

/* Moves the corrections of dates up to an old index. */
static void ring_shift_dates(struct ring *ring, const struct ring_shift *shift, uint64_t index)
{
    for (unsigned i = 0; i < EVENT_DATES_CORRECTIONS; i++) {
        uint64_t *corrected = &ring->dates.corrections[i].index;
        if (*corrected != 0 && *corrected <= index)
            *corrected = ring_shift_next(shift, *corrected);
    }
}

/* Copies the event out of the map before it is written again, because writing moves pages. */
static int ring_shift_one(struct ring *ring, MDB_txn *txn, MDB_cursor *cursor,
                          const struct ring_event *event, const MDB_val *stored,
                          struct ring_shift *shift)
{
    if (event->index != shift->old_index) {
        ring_shift_dates(ring, shift, event->index);
        shift->new_index = ring_shift_next(shift, event->index);
        shift->old_index = event->index;
    }
    uint8_t key_bytes[RING_KEY_BYTES];
    MDB_val key = ring_key(key_bytes, shift->new_index, event->number);
    MDB_val copy = {stored->mv_size, mem_copy(stored->mv_data, stored->mv_size)};

    int error = map_delete_at(cursor);
    if (error == 0)
        error = map_put(txn, ring->events, &key, &copy, MDB_APPEND);
    free(copy.mv_data);
    return error;
}

static int ring_shift_some(struct ring *ring, MDB_txn *txn, MDB_cursor *cursor,
                           struct ring_shift *shift, unsigned limit_events)
{
    for (unsigned i = 0; i < limit_events; i++) {
        struct ring_event event = {0};
        MDB_val key, stored;
        int found = mdb_cursor_get(cursor, &key, &stored, MDB_FIRST);
        int error = found == 0 ? ring_event_of(ring, &key, &stored, &event) : 0;
        if (found != 0 && found != MDB_NOTFOUND)
            return map_error_unless_done("cursor", found);
        if (error == 0 && (found != 0 || event.index > shift->last_index)) {
            ring_shift_dates(ring, shift, shift->last_index);
            shift->is_done = true;
            return 0;
        }
        if (error == 0)
            error = ring_shift_one(ring, txn, cursor, &event, &stored, shift);
        if (error != 0)
            return error;
    }
    return 0;
}

/* Leaves one index for each event below the span. Everything before them counts as dropped. */
static int ring_shift_begin(struct ring *ring, MDB_txn *txn, struct ring_shift *shift)
{
    MDB_stat stat = {0};

    int error = map_error_unless_done("stat", mdb_stat(txn, ring->events, &stat));
    shift->new_index = shift->to_index - RING_SHIFT_SPAN - stat.ms_entries;
    CHECK(shift->new_index >= shift->last_index);
    uint64_t kept = ring->dropped_index + (shift->to_index - shift->last_index);
    if (kept > shift->new_index)
        shift->new_index = kept;
    ring->dropped_index = shift->new_index;
    return error;
}

int ring_shift(struct ring *ring, MDB_txn *txn, struct ring_shift *shift, unsigned limit_events)
{
    MDB_cursor *cursor;

    int error = shift->new_index == 0 ? ring_shift_begin(ring, txn, shift) : 0;
    if (error == 0)
        error = map_error_unless_done("cursor", mdb_cursor_open(txn, ring->events, &cursor));
    if (error != 0)
        return error;
    error = ring_shift_some(ring, txn, cursor, shift, limit_events);
    mdb_cursor_close(cursor);
    return error;
}

int ring_remove(struct ring *ring, MDB_txn *txn, struct position before)
{
    uint8_t key_bytes[RING_KEY_BYTES];
    MDB_val key = ring_key(key_bytes, before.index + 1, before.extra), stored;
    struct ring_event event;
    MDB_cursor *cursor;

    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, ring->events, &cursor));
    if (error != 0)
        return error;
    int found = mdb_cursor_get(cursor, &key, &stored, MDB_SET_KEY);
    if (found == 0)
        error = ring_event_of(ring, &key, &stored, &event);
    if (found == 0 && error == 0)
        error = ring_take(ring, cursor, &event);
    mdb_cursor_close(cursor);
    return found == 0 || found == MDB_NOTFOUND ? error : map_error_unless_done("cursor", found);
}

/* ---- reading ---- */

static int ring_walk(const struct ring *ring, MDB_cursor *cursor, MDB_val *key,
                     ring_visit_fn *visit, void *arg)
{
    MDB_val stored;

    int found = mdb_cursor_get(cursor, key, &stored, MDB_SET_RANGE);
    while (found == 0) {
        struct ring_event event;
        int error = ring_event_of(ring, key, &stored, &event);
        if (error != 0)
            return error;
        found = mdb_cursor_get(cursor, key, &stored, MDB_NEXT);
        if (found != 0 && found != MDB_NOTFOUND)
            break;
        event.has_more = found == 0 && ring_key_number(key) > 0 &&
                         bytes_get_key_u64(key->mv_data) == event.index;
        error = visit(&event, arg);
        if (error != 0)
            return error == E_CLOSED ? 0 : error;
    }
    return found == MDB_NOTFOUND ? 0 : map_error_unless_done("cursor", found);
}

int ring_scan(const struct ring *ring, MDB_txn *txn, struct position after, ring_visit_fn *visit,
              void *arg)
{
    uint8_t key_bytes[RING_KEY_BYTES];
    MDB_cursor *cursor;

    if (after.index == UINT64_MAX)
        return 0;
    MDB_val key = ring_key(key_bytes, after.index + 1, after.extra);
    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, ring->events, &cursor));
    if (error != 0)
        return error;
    error = ring_walk(ring, cursor, &key, visit, arg);
    mdb_cursor_close(cursor);
    return error;
}
