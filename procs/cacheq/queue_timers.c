/* queue_timers.c - what happens to a queue at a time: leases and delays end, and acks are
 * forgotten.
 *
 * Each queue has a line of its own, in the order of time. The queues themselves are in the order of
 * the time at which they have something to do (queue_view.wake_ms). That time may be too early,
 * because the item of the earliest lease is mostly acked before the lease ends: then there was
 * nothing to do, and the queue gets its next time.
 *
 * QUEUE_WAKE does what is due in all queues, in steps, and takes turns between them. A push or pop
 * first does some of what is due in its own queue. So it finds the items in their order, however
 * late QUEUE_WAKE comes.
 *
 * Delayed items come first, because a pushed item has to get in line after them. Items that return
 * keep their numbers, so a push need not wait for them, however many of them turn out to be dead.
 * Acks can wait.
 */
#include "base/bytes.h"
#include "base/error.h"
#include "procs/cacheq/cacheq.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define QUEUE_TIMER_KEY_BYTES 24
#define QUEUE_TIMER_RETURNS 0ull       /* the highest bits of the time of QUEUE_TIMER_RETURN, ... */
#define QUEUE_TIMER_ITEMS (1ull << 62) /* ... of QUEUE_TIMER_ITEM ... */
#define QUEUE_TIMER_ACKS (1ull << 63)  /* ... and of QUEUE_TIMER_FORGET */
#define QUEUE_TIMER_PARTS (QUEUE_TIMER_ITEMS | QUEUE_TIMER_ACKS)
#define QUEUE_TIMER_ITEM_HEAD_BYTES 9
#define WAKE_KEY_BYTES 16

static MDB_val queue_timers_key(uint8_t bytes[QUEUE_TIMER_KEY_BYTES], uint64_t queue_id,
                                uint64_t time_ms, uint64_t number)
{
    bytes_put_key_u64(bytes, queue_id);
    bytes_put_key_u64(bytes + 8, time_ms);
    bytes_put_key_u64(bytes + 16, number);
    return (MDB_val){QUEUE_TIMER_KEY_BYTES, bytes};
}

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

/* ---- the line of a queue ---- */

int queue_timers_put(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                     uint64_t time_ms, uint64_t number, enum queue_timers_kind kind,
                     const struct queue_item *item)
{
    static const uint64_t parts[] = {[QUEUE_TIMER_RETURN] = QUEUE_TIMER_RETURNS,
                                     [QUEUE_TIMER_ITEM] = QUEUE_TIMER_ITEMS,
                                     [QUEUE_TIMER_FORGET] = QUEUE_TIMER_ACKS};
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = queue_timers_key(bytes, queue->id, parts[kind] | time_ms, number);
    MDB_val stored = {item != NULL ? QUEUE_TIMER_ITEM_HEAD_BYTES + item->data.len : 1, NULL};

    int error = map_put(txn, cacheq->later, &key, &stored, MDB_RESERVE);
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

int queue_timers_drop(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      uint64_t time_ms, uint64_t number)
{
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = queue_timers_key(bytes, queue->id, time_ms, number);

    return map_delete(txn, cacheq->later, &key);
}

uint64_t queue_timers_cost(const MDB_val *stored)
{
    return stored->mv_size >= QUEUE_TIMER_ITEM_HEAD_BYTES
               ? items_cost(stored->mv_size - QUEUE_TIMER_ITEM_HEAD_BYTES)
               : 0;
}

uint64_t queue_timers_quota_cost(size_t item_len)
{
    return usage_cost(MAP_LATER, QUEUE_TIMER_KEY_BYTES, QUEUE_TIMER_ITEM_HEAD_BYTES + item_len);
}

/* ---- what is due ---- */

static int queue_timers_end_delay(struct cacheq *cacheq, const struct worker_turn *turn,
                                  struct queue_view *queue, MDB_val *key, const MDB_val *stored)
{
    const uint8_t *record = stored->mv_data;
    size_t len = stored->mv_size - QUEUE_TIMER_ITEM_HEAD_BYTES;
    struct queue_item item = {.index = bytes_get_u64(record + 1),
                              .data = slice_of(record + QUEUE_TIMER_ITEM_HEAD_BYTES, len)};

    if (queue->delayed == 0)
        return E_CORRUPT;
    queue->delayed--;
    items_keep(cacheq, turn, &item.data);
    int error = cacheq_give_back(cacheq, items_cost(len));
    if (error == 0)
        error = map_delete(turn->txn, cacheq->later, key);
    item.number = items_number(queue);
    return error != 0 ? error : queues_offer(cacheq, turn, queue, &item);
}

static int queue_timers_end_hold(struct cacheq *cacheq, const struct worker_turn *turn,
                                 const struct scope *scope, struct queue_view *queue,
                                 uint64_t number, uint64_t *bytes)
{
    struct held_item held;

    int error = held_get(cacheq, turn->txn, queue, number, &held);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    *bytes += held.item.data.len;
    error = held_take(cacheq, turn, queue, &held);
    if (error != 0)
        return error;
    return held.is_delayed ? queues_offer(cacheq, turn, queue, &held.item)
                           : queues_take_back(cacheq, turn, scope, queue, &held.item);
}

/* The first record in this part of the queue's line. Its key is copied, and *time_ms is when it is
 * due; if there is none, UINT64_MAX and E_NOT_FOUND. */
static int queue_timers_seek(const struct cacheq *cacheq, MDB_txn *txn,
                             const struct queue_view *queue, uint64_t part,
                             uint8_t key_bytes[QUEUE_TIMER_KEY_BYTES], MDB_val *stored,
                             uint64_t *time_ms)
{
    MDB_val key = queue_timers_key(key_bytes, queue->id, part, 0);

    *time_ms = UINT64_MAX;
    int error = key_seek(txn, cacheq->later, MDB_SET_RANGE, &key, stored);
    if (error != 0)
        return error;
    if (key.mv_size != QUEUE_TIMER_KEY_BYTES || stored->mv_size == 0)
        return E_CORRUPT;
    memcpy(key_bytes, key.mv_data, QUEUE_TIMER_KEY_BYTES);
    const uint64_t time = bytes_get_key_u64(key_bytes + 8);
    if (bytes_get_key_u64(key_bytes) != queue->id || (time & QUEUE_TIMER_PARTS) != part)
        return E_NOT_FOUND;
    *time_ms = time & ~QUEUE_TIMER_PARTS;
    return 0;
}

int queue_timers_find_item(const struct cacheq *cacheq, const struct worker_turn *turn,
                           const struct queue_view *queue, bool *is_due)
{
    uint8_t key_bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val stored;
    uint64_t time_ms;

    *is_due = queue_timers_is_due(queue, turn);
    if (!*is_due)
        return 0;
    int error = queue_timers_seek(cacheq, turn->txn, queue, QUEUE_TIMER_ITEMS, key_bytes, &stored,
                                  &time_ms);
    *is_due = time_ms <= turn->stamp_ms;
    return error == E_NOT_FOUND ? 0 : error;
}

/* Does the first thing in the queue's line. Returns E_NOT_FOUND, with the queue's next time, if it
 * is not due or there is none. */
static int queue_timers_do_first(struct cacheq *cacheq, const struct worker_turn *turn,
                                 const struct scope *scope, struct queue_view *queue,
                                 uint64_t *bytes)
{
    static const uint64_t parts[] = {QUEUE_TIMER_ITEMS, QUEUE_TIMER_RETURNS, QUEUE_TIMER_ACKS};
    uint8_t key_bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = {sizeof(key_bytes), key_bytes}, stored;
    uint64_t next_ms = UINT64_MAX, time_ms;
    int error = E_NOT_FOUND;

    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]) && next_ms > turn->stamp_ms; i++) {
        error = queue_timers_seek(cacheq, turn->txn, queue, parts[i], key_bytes, &stored, &time_ms);
        if (error != 0 && error != E_NOT_FOUND)
            return error;
        next_ms = time_ms < next_ms ? time_ms : next_ms;
    }
    queue->next_ms = next_ms == UINT64_MAX ? 0 : next_ms;
    if (error != 0 || next_ms > turn->stamp_ms)
        return E_NOT_FOUND;
    const uint64_t number = bytes_get_key_u64(key_bytes + 16);
    *bytes += stored.mv_size;
    switch (*(const uint8_t *)stored.mv_data) {
    case QUEUE_TIMER_RETURN:
        return queue_timers_end_hold(cacheq, turn, scope, queue, number, bytes);
    case QUEUE_TIMER_ITEM:
        return stored.mv_size < QUEUE_TIMER_ITEM_HEAD_BYTES
                   ? E_CORRUPT
                   : queue_timers_end_delay(cacheq, turn, queue, &key, &stored);
    case QUEUE_TIMER_FORGET:
        error = map_delete(turn->txn, cacheq->later, &key);
        return error != 0 ? error : acked_forget(cacheq, turn, queue, number);
    default:
        return E_CORRUPT;
    }
}

int queue_timers_run(struct cacheq *cacheq, const struct worker_turn *turn,
                     const struct scope *scope, struct queue_view *queue,
                     struct queue_timers_step *step)
{
    int error = 0;

    while (error == 0 && step->parts > 0 && step->bytes < WAKE_STEP_BYTES &&
           queue_timers_is_due(queue, turn)) {
        error = queue_timers_do_first(cacheq, turn, scope, queue, &step->bytes);
        step->parts -= error == 0;
    }
    return error == E_NOT_FOUND ? 0 : error;
}

/* If more is due, the queue keeps its turn among the others. Otherwise the turns of a few large
 * queues would come first as long as clients use them. */
int queue_timers_catch_up(struct cacheq *cacheq, const struct worker_turn *turn,
                          const struct scope *scope, struct queue_view *queue)
{
    struct queue_timers_step step = {.parts = QUEUE_DUE_PARTS};

    int error = queue_timers_run(cacheq, turn, scope, queue, &step);
    if (queue_timers_is_due(queue, turn) && queue->next_ms < queue->wake_ms)
        queue->next_ms = queue->wake_ms;
    return error;
}

/* ---- QUEUE_WAKE ---- */

/* Does a part of what is due in the first queue. Whatever is left has to wait until the other
 * queues had their turn. Returns E_NOT_FOUND if no queue has something due. */
static int queue_timers_wake_first(struct cacheq *cacheq, const struct worker_turn *turn,
                                   struct queue_timers_step *step)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    const unsigned parts = step->parts < WAKE_TURN_PARTS ? step->parts : WAKE_TURN_PARTS;
    struct queue_timers_step part = {parts, step->bytes};
    struct queue_view queue;
    struct scope scope;
    MDB_val key, stored;

    cacheq->wake_ms = UINT64_MAX;
    int error = key_seek(turn->txn, cacheq->wakes, MDB_FIRST, &key, &stored);
    if (error != 0)
        return error;
    cacheq->wake_ms = bytes_get_key_u64(key.mv_data);
    if (cacheq->wake_ms > turn->stamp_ms)
        return E_NOT_FOUND;
    if (stored.mv_size <= SCOPE_BYTES || stored.mv_size > sizeof(bytes))
        return E_CORRUPT;
    memcpy(bytes, stored.mv_data, stored.mv_size);
    memcpy(scope.id, bytes, SCOPE_BYTES);
    const struct slice name = slice_of(bytes + SCOPE_BYTES, stored.mv_size - SCOPE_BYTES);
    error = queue_get(turn->txn, cacheq->queues, &scope, name, &queue);
    if (error != 0)
        return error == E_QUEUE_NOT_FOUND ? E_CORRUPT : error;
    error = queue_timers_run(cacheq, turn, &scope, &queue, &part);
    step->parts -= parts - part.parts;
    step->bytes = part.bytes;
    if (queue_timers_is_due(&queue, turn))
        queue.next_ms = turn->stamp_ms;
    return error != 0 ? error : queues_put(cacheq, turn->txn, &scope, name, &queue);
}

static int queue_timers_wake_step(struct cacheq *cacheq, const struct worker_turn *turn,
                                  struct command *command, struct worker_result *result)
{
    struct queue_timers_step step = {.parts = WAKE_STEP_PARTS};
    unsigned visits = 0; /* of queues, which may have nothing to do */
    int error = 0;

    (void)command;
    cacheq->wakings++;
    while (error == 0 && step.parts > 0 && step.bytes < WAKE_STEP_BYTES &&
           visits++ < WAKE_STEP_PARTS)
        error = queue_timers_wake_first(cacheq, turn, &step);
    result->detail = cacheq_number(cacheq, WAKE_STEP_PARTS - step.parts);
    return error == E_NOT_FOUND ? 0 : error;
}

const struct cacheq_command queue_timers_commands[] = {
    {COMMAND_QUEUE_WAKE, queue_timers_wake_step},
    {0, NULL},
};
