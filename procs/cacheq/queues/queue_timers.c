/* queue_timers.c - the records of the databases "later" and "wakes". */
#include "procs/cacheq/queues/queue_timers.h"

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_write.h"

#define WAKE_KEY_BYTES 16

/* ---- when queues have something to do ---- */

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

int queue_timers_move_wake(struct cacheq *cacheq, MDB_txn *txn, uint64_t id, uint64_t from_ms,
                           uint64_t to_ms, const MDB_val *stored)
{
    uint8_t bytes[WAKE_KEY_BYTES];

    if (to_ms == from_ms)
        return 0;
    MDB_val key = queue_timers_wake_key(bytes, from_ms, id);
    int error = from_ms != 0 ? map_delete(txn, cacheq->wakes, &key) : 0;
    if (error != 0 || to_ms == 0)
        return error;
    if (to_ms < cacheq->wake_ms)
        cacheq->wake_ms = to_ms;
    key = queue_timers_wake_key(bytes, to_ms, id);
    MDB_val value = *stored;
    return map_put(txn, cacheq->wakes, &key, &value, 0);
}

/* ---- the lines of a queue ---- */

int queue_timers_put(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                     const struct queue_timer *timer)
{
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = queue_timer_key(bytes, queue->id, timer->line, timer->time_ms, timer->number);
    MDB_val stored = {queue_timer_len(timer), NULL};

    int error = map_put(txn, cacheq->timers, &key, &stored, MDB_RESERVE);
    if (error != 0)
        return error;
    queue_timer_write(stored.mv_data, timer);
    if (timer->kind == QUEUE_TIMER_ITEM) {
        queue->delayed++;
        error = items_enter(cacheq, txn, queue->id, &timer->item);
    }
    const int8_t priority = queue_number_priority(timer->number);
    if (timer->line == QUEUE_LINE_DELAYS &&
        (queue->delayed == 1 || priority > queue->delayed_priority))
        queue->delayed_priority = priority;
    queue_wake_by(queue, timer->time_ms);
    return error;
}

int queue_timers_first(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                       enum queue_line line, struct queue_timer *out)
{
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = queue_timer_key(bytes, queue->id, line, 0, 0), stored;

    *out = (struct queue_timer){.line = line, .time_ms = UINT64_MAX};
    int error = key_seek(txn, cacheq->timers, MDB_SET_RANGE, &key, &stored);
    if (error != 0 || !queue_timer_is_in(&key, queue->id, line))
        return error == E_NOT_FOUND ? 0 : error;
    return queue_timer_read(&key, &stored, out);
}

int queue_timers_drop(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      enum queue_line line, uint64_t time_ms, uint64_t number)
{
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = queue_timer_key(bytes, queue->id, line, time_ms, number);

    return map_delete(txn, cacheq->timers, &key);
}

int queue_timers_drop_item(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                           struct queue_item *item)
{
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    const uint64_t time_ms = item->job.due_ms;
    MDB_val key = queue_timer_key(bytes, queue->id, QUEUE_LINE_DELAYS, time_ms, item->number);
    bool existed = false;

    if (queue->delayed == 0)
        return E_CORRUPT;
    queue->delayed--;
    int error = items_leave(cacheq, txn, queue->id, item);
    if (error == 0)
        error = map_delete_found(txn, cacheq->timers, &key, &existed);
    if (error == 0 && !existed)
        error = queue_timers_drop(cacheq, txn, queue, QUEUE_LINE_SHARED, time_ms, item->number);
    return error;
}

uint64_t queue_timers_quota_cost(const struct queue_timer *timer)
{
    return usage_cost(MAP_QUEUE_TIMERS, QUEUE_TIMER_KEY_BYTES, queue_timer_len(timer));
}
