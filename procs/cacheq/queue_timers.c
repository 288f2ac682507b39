/* queue_timers.c - the records of the databases "later" and "wakes". */
#include "procs/cacheq/queue_timers.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_write.h"

#define QUEUE_TIMER_KEY_BYTES 24
#define QUEUE_TIMER_LINE_SHIFT 62 /* the highest bits of the time in a key name its line */
#define QUEUE_TIMER_ITEM_HEAD_BYTES 9
#define WAKE_KEY_BYTES 16

static MDB_val queue_timers_key(uint8_t bytes[QUEUE_TIMER_KEY_BYTES], uint64_t queue_id,
                                enum queue_timers_kind line, uint64_t time_ms, uint64_t number)
{
    bytes_put_key_u64(bytes, queue_id);
    bytes_put_key_u64(bytes + 8, (uint64_t)line << QUEUE_TIMER_LINE_SHIFT | time_ms);
    bytes_put_key_u64(bytes + 16, number);
    return (MDB_val){QUEUE_TIMER_KEY_BYTES, bytes};
}

/* ---- when queues have something to do -------------------------------------------------------- */

int queue_timers_load(struct cacheq *cacheq, MDB_txn *txn)
{
    MDB_val key, stored;

    cacheq->wake_ms = UINT64_MAX;
    int error = key_seek(txn, cacheq->wakes, MDB_FIRST, &key, &stored);
    if (error == 0)
        cacheq->wake_ms = bytes_get_key_u64(key.mv_data);
    return error == E_NOT_FOUND ? 0 : error;
}

static MDB_val queue_timers_wake_key(uint8_t bytes[WAKE_KEY_BYTES], uint64_t wake_ms,
                                     uint64_t queue_id)
{
    bytes_put_key_u64(bytes, wake_ms);
    bytes_put_key_u64(bytes + 8, queue_id);
    return (MDB_val){WAKE_KEY_BYTES, bytes};
}

int queue_timers_wake(struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      const MDB_val *key)
{
    uint8_t bytes[WAKE_KEY_BYTES];
    MDB_val old = queue_timers_wake_key(bytes, queue->wake_ms, queue->id), stored = *key;
    int error = 0;

    if (queue->next_ms == queue->wake_ms)
        return 0;
    if (queue->wake_ms != 0)
        error = map_delete(txn, cacheq->wakes, &old);
    if (error != 0 || queue->next_ms == 0)
        return error;
    if (queue->next_ms < cacheq->wake_ms)
        cacheq->wake_ms = queue->next_ms;
    MDB_val fresh = queue_timers_wake_key(bytes, queue->next_ms, queue->id);
    return map_put(txn, cacheq->wakes, &fresh, &stored, 0);
}

/* ---- the lines of a queue -------------------------------------------------------------------- */

int queue_timers_put(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                     uint64_t time_ms, uint64_t number, enum queue_timers_kind kind,
                     const struct queue_item *item)
{
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = queue_timers_key(bytes, queue->id, kind, time_ms, number);
    MDB_val stored = {item != NULL ? QUEUE_TIMER_ITEM_HEAD_BYTES + item->data.len : 1, NULL};

    int error = map_put(txn, cacheq->timers, &key, &stored, MDB_RESERVE);
    if (error != 0)
        return error;
    uint8_t *record = stored.mv_data;
    record[0] = (uint8_t)kind;
    if (item != NULL) {
        bytes_put_u64(record + 1, item->index);
        if (item->data.len > 0)
            memcpy(record + QUEUE_TIMER_ITEM_HEAD_BYTES, item->data.data, item->data.len);
        queue->delayed++;
        cacheq->used_bytes += items_cost(item->data.len);
    }
    if (queue->next_ms == 0 || time_ms < queue->next_ms)
        queue->next_ms = time_ms;
    return 0;
}

int queue_timers_first(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                       enum queue_timers_kind line, struct queue_timer *out)
{
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = queue_timers_key(bytes, queue->id, line, 0, 0), stored;

    *out = (struct queue_timer){.line = line, .time_ms = UINT64_MAX};
    int error = key_seek(txn, cacheq->timers, MDB_SET_RANGE, &key, &stored);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    if (key.mv_size != QUEUE_TIMER_KEY_BYTES || stored.mv_size == 0)
        return E_CORRUPT;
    const uint8_t *place = key.mv_data, *record = stored.mv_data;
    const uint64_t time = bytes_get_key_u64(place + 8);
    if (bytes_get_key_u64(place) != queue->id || time >> QUEUE_TIMER_LINE_SHIFT != line)
        return 0;
    out->kind = record[0];
    if (out->kind > QUEUE_TIMER_FORGET ||
        (out->kind == QUEUE_TIMER_ITEM && stored.mv_size < QUEUE_TIMER_ITEM_HEAD_BYTES))
        return E_CORRUPT;
    out->time_ms = time & ((1ull << QUEUE_TIMER_LINE_SHIFT) - 1);
    out->number = bytes_get_key_u64(place + 16);
    out->stored_len = stored.mv_size;
    if (out->kind == QUEUE_TIMER_ITEM)
        out->item =
            (struct queue_item){.index = bytes_get_u64(record + 1),
                                .data = slice_of(record + QUEUE_TIMER_ITEM_HEAD_BYTES,
                                                 stored.mv_size - QUEUE_TIMER_ITEM_HEAD_BYTES)};
    return 0;
}

int queue_timers_drop(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      enum queue_timers_kind line, uint64_t time_ms, uint64_t number)
{
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = queue_timers_key(bytes, queue->id, line, time_ms, number);

    return map_delete(txn, cacheq->timers, &key);
}

uint64_t queue_timers_cost(const MDB_val *stored)
{
    return stored->mv_size >= QUEUE_TIMER_ITEM_HEAD_BYTES
               ? items_cost(stored->mv_size - QUEUE_TIMER_ITEM_HEAD_BYTES)
               : 0;
}

uint64_t queue_timers_quota_cost(size_t item_len)
{
    return usage_cost(MAP_QUEUE_TIMERS, QUEUE_TIMER_KEY_BYTES,
                      QUEUE_TIMER_ITEM_HEAD_BYTES + item_len);
}
