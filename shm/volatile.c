/* volatile.c - see volatile.h. Pure functions over a transaction. */
#include "shm/volatile.h"

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_error.h"

#define QUEUE_LONG_BYTES (QUEUE_HEAD_BYTES + 40) /* of a record without `dead` */

/* ---- cache ---- */

#define CACHE_DUE_INDEX_BITS 16
#define CACHE_DEADLINE_MAX_MS (UINT64_MAX >> CACHE_DUE_INDEX_BITS) /* in the year 10889 */

uint64_t cache_due(uint64_t deadline_ms, uint64_t index)
{
    uint64_t low = index & ((1u << CACHE_DUE_INDEX_BITS) - 1);

    if (deadline_ms > CACHE_DEADLINE_MAX_MS)
        deadline_ms = CACHE_DEADLINE_MAX_MS;
    return deadline_ms << CACHE_DUE_INDEX_BITS | low;
}

uint64_t cache_due_deadline_ms(uint64_t due)
{
    return due >> CACHE_DUE_INDEX_BITS;
}

int cache_view_of(const MDB_val *stored, struct cache_view *out)
{
    const uint8_t *bytes = stored->mv_data;

    if (stored->mv_size < CACHE_HEAD_BYTES)
        return E_CORRUPT;
    out->due = bytes_get_u64(bytes);
    out->deadline_ms = cache_due_deadline_ms(out->due);
    out->data = slice_of(bytes + CACHE_HEAD_BYTES, stored->mv_size - CACHE_HEAD_BYTES);
    return 0;
}

int cache_get(MDB_txn *txn, MDB_dbi cache, const struct scope *scope, struct slice key,
              uint64_t now_ms, struct cache_view *out)
{
    MDB_val stored;

    int error = key_find(txn, cache, scope, key, &stored);
    if (error == 0)
        error = cache_view_of(&stored, out);
    if (error == 0 && out->deadline_ms <= now_ms)
        error = E_NOT_FOUND;
    return error;
}

struct cache_walk {
    uint64_t now_ms;
    cache_visit_fn *visit;
    cache_gone_fn *on_gone;
    void *arg;
};

static int cache_walk_visit(struct slice key, const MDB_val *stored, void *arg)
{
    const struct cache_walk *walk = arg;
    struct cache_view view;

    int error = cache_view_of(stored, &view);
    if (error != 0)
        return error;
    if (view.deadline_ms <= walk->now_ms)
        return walk->on_gone(key, walk->arg) ? 0 : E_CLOSED;
    return walk->visit(key, &view, walk->arg) ? 0 : E_CLOSED;
}

int cache_scan(MDB_txn *txn, MDB_dbi cache, const struct scope *scope,
               const struct key_range *range, uint64_t now_ms, cache_visit_fn *visit,
               cache_gone_fn *on_gone, void *arg)
{
    struct cache_walk walk = {.now_ms = now_ms, .visit = visit, .on_gone = on_gone, .arg = arg};

    return key_scan_range(txn, cache, scope, range, cache_walk_visit, &walk);
}

/* ---- queues ---- */

MDB_val queue_part_key(uint8_t bytes[QUEUE_PART_BYTES], uint64_t id, uint64_t number)
{
    bytes_put_key_u64(bytes, id);
    bytes_put_key_u64(bytes + 8, number);
    return (MDB_val){QUEUE_PART_BYTES, bytes};
}

int queue_view_of(const MDB_val *stored, struct queue_view *out)
{
    const uint8_t *record = stored->mv_data, *more = record + QUEUE_HEAD_BYTES;
    bool is_long = stored->mv_size >= QUEUE_LONG_BYTES && stored->mv_size <= QUEUE_RECORD_BYTES;

    if (stored->mv_size != QUEUE_HEAD_BYTES && !is_long)
        return E_CORRUPT;
    out->id = bytes_get_u64(record);
    out->head = bytes_get_u64(record + 8);
    out->tail = bytes_get_u64(record + 16);
    out->waiters = bytes_get_u64(record + 24);
    out->next_waiter = bytes_get_u64(record + 32);
    out->leased = is_long ? bytes_get_u64(more) : 0;
    out->delayed = is_long ? bytes_get_u64(more + 8) : 0;
    out->wake_ms = out->next_ms = is_long ? bytes_get_u64(more + 16) : 0;
    out->lease_ms = is_long ? bytes_get_u64(more + 24) : 0;
    out->max_attempts = is_long ? bytes_get_u64(more + 32) : 0;
    out->dead_len = is_long ? stored->mv_size - QUEUE_LONG_BYTES : 0;
    if (out->dead_len > 0)
        memcpy(out->dead, record + QUEUE_LONG_BYTES, out->dead_len);
    return out->head <= out->tail ? 0 : E_CORRUPT;
}

size_t queue_record(uint8_t out[QUEUE_RECORD_BYTES], const struct queue_view *queue)
{
    uint8_t *more = out + QUEUE_HEAD_BYTES;

    bytes_put_u64(out, queue->id);
    bytes_put_u64(out + 8, queue->head);
    bytes_put_u64(out + 16, queue->tail);
    bytes_put_u64(out + 24, queue->waiters);
    bytes_put_u64(out + 32, queue->next_waiter);
    if ((queue->leased | queue->delayed | queue->next_ms | queue->lease_ms | queue->max_attempts |
         queue->dead_len) == 0)
        return QUEUE_HEAD_BYTES;
    bytes_put_u64(more, queue->leased);
    bytes_put_u64(more + 8, queue->delayed);
    bytes_put_u64(more + 16, queue->next_ms);
    bytes_put_u64(more + 24, queue->lease_ms);
    bytes_put_u64(more + 32, queue->max_attempts);
    memcpy(out + QUEUE_LONG_BYTES, queue->dead, queue->dead_len);
    return QUEUE_LONG_BYTES + queue->dead_len;
}

int queue_get(MDB_txn *txn, MDB_dbi queues, const struct scope *scope, struct slice key,
              struct queue_view *out)
{
    MDB_val stored;

    int error = key_find(txn, queues, scope, key, &stored);
    if (error != 0)
        return error == E_NOT_FOUND ? E_QUEUE_NOT_FOUND : error;
    return queue_view_of(&stored, out);
}

int queue_peek(MDB_txn *txn, MDB_dbi items, const struct queue_view *queue, struct value_view *out)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_cursor *cursor;
    MDB_val key = queue_part_key(bytes, queue->id, 0), stored;

    if (queue->head == queue->tail)
        return E_QUEUE_EMPTY;
    int error = map_error_of(mdb_cursor_open(txn, items, &cursor));
    if (error != 0)
        return error;
    error = map_error_of(mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE));
    mdb_cursor_close(cursor);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    if (bytes_get_key_u64(key.mv_data) != queue->id || stored.mv_size < 8)
        return E_CORRUPT;
    out->index = bytes_get_u64(stored.mv_data);
    out->data = slice_of((const uint8_t *)stored.mv_data + 8, stored.mv_size - 8);
    return 0;
}

struct queue_walk {
    queue_visit_fn *visit;
    void *arg;
};

static int queue_walk_visit(struct slice key, const MDB_val *stored, void *arg)
{
    const struct queue_walk *walk = arg;
    struct queue_view queue;

    int error = queue_view_of(stored, &queue);
    if (error != 0)
        return error;
    return walk->visit(key, &queue, walk->arg) ? 0 : E_CLOSED;
}

int queue_scan(MDB_txn *txn, MDB_dbi queues, const struct scope *scope, struct slice prefix,
               struct slice after, queue_visit_fn *visit, void *arg)
{
    struct queue_walk walk = {visit, arg};

    return key_scan(txn, queues, scope, prefix, after, queue_walk_visit, &walk);
}
