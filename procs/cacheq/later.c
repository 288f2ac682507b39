/* later.c - what happens to a queue at a time: leases and delays end, and acks are forgotten.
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
#include "shm/map_error.h"
#include "shm/map_write.h"

#define LATER_KEY_BYTES 24
#define LATER_RETURNS 0ull       /* the highest bits of the time of LATER_RETURN, ... */
#define LATER_ITEMS (1ull << 62) /* ... of LATER_ITEM ... */
#define LATER_ACKS (1ull << 63)  /* ... and of LATER_FORGET */
#define LATER_PARTS (LATER_ITEMS | LATER_ACKS)
#define LATER_ITEM_HEAD_BYTES 9
#define WAKE_KEY_BYTES 16

static MDB_val later_key(uint8_t bytes[LATER_KEY_BYTES], uint64_t queue_id, uint64_t time_ms,
                         uint64_t number)
{
    bytes_put_key_u64(bytes, queue_id);
    bytes_put_key_u64(bytes + 8, time_ms);
    bytes_put_key_u64(bytes + 16, number);
    return (MDB_val){LATER_KEY_BYTES, bytes};
}

/* ---- when queues have something to do ---- */

int later_load(struct cacheq *cacheq, MDB_txn *txn)
{
    MDB_val key, stored;

    cacheq->wake_ms = UINT64_MAX;
    int error = key_seek(txn, cacheq->wakes, MDB_FIRST, &key, &stored);
    if (error == 0)
        cacheq->wake_ms = bytes_get_key_u64(key.mv_data);
    return error == E_NOT_FOUND ? 0 : error;
}

static MDB_val later_wake_key(uint8_t bytes[WAKE_KEY_BYTES], uint64_t wake_ms, uint64_t queue_id)
{
    bytes_put_key_u64(bytes, wake_ms);
    bytes_put_key_u64(bytes + 8, queue_id);
    return (MDB_val){WAKE_KEY_BYTES, bytes};
}

int later_wake(struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
               const MDB_val *key)
{
    uint8_t bytes[WAKE_KEY_BYTES];
    MDB_val old = later_wake_key(bytes, queue->wake_ms, queue->id), stored = *key;
    int error = 0;

    if (queue->next_ms == queue->wake_ms)
        return 0;
    if (queue->wake_ms != 0)
        error = map_delete(txn, cacheq->wakes, &old);
    if (error != 0 || queue->next_ms == 0)
        return error;
    if (queue->next_ms < cacheq->wake_ms)
        cacheq->wake_ms = queue->next_ms;
    MDB_val fresh = later_wake_key(bytes, queue->next_ms, queue->id);
    return map_put(txn, cacheq->wakes, &fresh, &stored, 0);
}

/* ---- the line of a queue ---- */

int later_put(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue, uint64_t time_ms,
              uint64_t number, enum later_kind kind, const struct queue_item *item)
{
    static const uint64_t parts[] = {
        [LATER_RETURN] = LATER_RETURNS, [LATER_ITEM] = LATER_ITEMS, [LATER_FORGET] = LATER_ACKS};
    uint8_t bytes[LATER_KEY_BYTES];
    MDB_val key = later_key(bytes, queue->id, parts[kind] | time_ms, number);
    MDB_val stored = {item != NULL ? LATER_ITEM_HEAD_BYTES + item->data.len : 1, NULL};

    int error = map_put(txn, cacheq->later, &key, &stored, MDB_RESERVE);
    if (error != 0)
        return error;
    uint8_t *record = stored.mv_data;
    record[0] = (uint8_t)kind;
    if (item != NULL) {
        bytes_put_u64(record + 1, item->index);
        if (item->data.len > 0)
            memcpy(record + LATER_ITEM_HEAD_BYTES, item->data.data, item->data.len);
        queue->delayed++;
        cacheq->used_bytes += items_cost(item->data.len);
    }
    if (queue->next_ms == 0 || time_ms < queue->next_ms)
        queue->next_ms = time_ms;
    return 0;
}

int later_drop(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
               uint64_t time_ms, uint64_t number)
{
    uint8_t bytes[LATER_KEY_BYTES];
    MDB_val key = later_key(bytes, queue->id, time_ms, number);

    return map_delete(txn, cacheq->later, &key);
}

uint64_t later_cost(const MDB_val *stored)
{
    return stored->mv_size >= LATER_ITEM_HEAD_BYTES
               ? items_cost(stored->mv_size - LATER_ITEM_HEAD_BYTES)
               : 0;
}

uint64_t later_quota_cost(size_t item_len)
{
    return ledger_cost(MAP_LATER, LATER_KEY_BYTES, LATER_ITEM_HEAD_BYTES + item_len);
}

/* ---- what is due ---- */

static int later_end_delay(struct cacheq *cacheq, const struct worker_turn *turn,
                           struct queue_view *queue, MDB_val *key, const MDB_val *stored)
{
    const uint8_t *record = stored->mv_data;
    size_t len = stored->mv_size - LATER_ITEM_HEAD_BYTES;
    struct queue_item item = {.index = bytes_get_u64(record + 1),
                              .data = slice_of(record + LATER_ITEM_HEAD_BYTES, len)};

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

static int later_end_hold(struct cacheq *cacheq, const struct worker_turn *turn,
                          const struct scope *scope, struct queue_view *queue, uint64_t number,
                          uint64_t *bytes)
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
static int later_seek(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      uint64_t part, uint8_t key_bytes[LATER_KEY_BYTES], MDB_val *stored,
                      uint64_t *time_ms)
{
    MDB_val key = later_key(key_bytes, queue->id, part, 0);

    *time_ms = UINT64_MAX;
    int error = key_seek(txn, cacheq->later, MDB_SET_RANGE, &key, stored);
    if (error != 0)
        return error;
    if (key.mv_size != LATER_KEY_BYTES || stored->mv_size == 0)
        return E_CORRUPT;
    memcpy(key_bytes, key.mv_data, LATER_KEY_BYTES);
    const uint64_t time = bytes_get_key_u64(key_bytes + 8);
    if (bytes_get_key_u64(key_bytes) != queue->id || (time & LATER_PARTS) != part)
        return E_NOT_FOUND;
    *time_ms = time & ~LATER_PARTS;
    return 0;
}

int later_find_item(const struct cacheq *cacheq, const struct worker_turn *turn,
                    const struct queue_view *queue, bool *is_due)
{
    uint8_t key_bytes[LATER_KEY_BYTES];
    MDB_val stored;
    uint64_t time_ms;

    *is_due = later_is_due(queue, turn);
    if (!*is_due)
        return 0;
    int error = later_seek(cacheq, turn->txn, queue, LATER_ITEMS, key_bytes, &stored, &time_ms);
    *is_due = time_ms <= turn->stamp_ms;
    return error == E_NOT_FOUND ? 0 : error;
}

/* Does the first thing in the queue's line. Returns E_NOT_FOUND, with the queue's next time, if it
 * is not due or there is none. */
static int later_do_first(struct cacheq *cacheq, const struct worker_turn *turn,
                          const struct scope *scope, struct queue_view *queue, uint64_t *bytes)
{
    static const uint64_t parts[] = {LATER_ITEMS, LATER_RETURNS, LATER_ACKS};
    uint8_t key_bytes[LATER_KEY_BYTES];
    MDB_val key = {sizeof(key_bytes), key_bytes}, stored;
    uint64_t next_ms = UINT64_MAX, time_ms;
    int error = E_NOT_FOUND;

    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]) && next_ms > turn->stamp_ms; i++) {
        error = later_seek(cacheq, turn->txn, queue, parts[i], key_bytes, &stored, &time_ms);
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
    case LATER_RETURN:
        return later_end_hold(cacheq, turn, scope, queue, number, bytes);
    case LATER_ITEM:
        return stored.mv_size < LATER_ITEM_HEAD_BYTES
                   ? E_CORRUPT
                   : later_end_delay(cacheq, turn, queue, &key, &stored);
    case LATER_FORGET:
        error = map_delete(turn->txn, cacheq->later, &key);
        return error != 0 ? error : acked_forget(cacheq, turn, queue, number);
    default:
        return E_CORRUPT;
    }
}

int later_run(struct cacheq *cacheq, const struct worker_turn *turn, const struct scope *scope,
              struct queue_view *queue, struct later_step *step)
{
    int error = 0;

    while (error == 0 && step->parts > 0 && step->bytes < WAKE_STEP_BYTES &&
           later_is_due(queue, turn)) {
        error = later_do_first(cacheq, turn, scope, queue, &step->bytes);
        step->parts -= error == 0;
    }
    return error == E_NOT_FOUND ? 0 : error;
}

/* If more is due, the queue keeps its turn among the others. Otherwise the turns of a few large
 * queues would come first as long as clients use them. */
int later_catch_up(struct cacheq *cacheq, const struct worker_turn *turn, const struct scope *scope,
                   struct queue_view *queue)
{
    struct later_step step = {.parts = QUEUE_DUE_PARTS};

    int error = later_run(cacheq, turn, scope, queue, &step);
    if (later_is_due(queue, turn) && queue->next_ms < queue->wake_ms)
        queue->next_ms = queue->wake_ms;
    return error;
}

/* ---- QUEUE_WAKE ---- */

/* Does a part of what is due in the first queue. Whatever is left has to wait until the other
 * queues had their turn. Returns E_NOT_FOUND if no queue has something due. */
static int later_wake_first(struct cacheq *cacheq, const struct worker_turn *turn,
                            struct later_step *step)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    const unsigned parts = step->parts < WAKE_TURN_PARTS ? step->parts : WAKE_TURN_PARTS;
    struct later_step part = {parts, step->bytes};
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
    error = later_run(cacheq, turn, &scope, &queue, &part);
    step->parts -= parts - part.parts;
    step->bytes = part.bytes;
    if (later_is_due(&queue, turn))
        queue.next_ms = turn->stamp_ms;
    return error != 0 ? error : queues_put(cacheq, turn->txn, &scope, name, &queue);
}

static int later_wake_step(struct cacheq *cacheq, const struct worker_turn *turn,
                           struct command *command, struct worker_result *result)
{
    struct later_step step = {.parts = WAKE_STEP_PARTS};
    unsigned visits = 0; /* of queues, which may have nothing to do */
    int error = 0;

    (void)command;
    cacheq->wakings++;
    while (error == 0 && step.parts > 0 && step.bytes < WAKE_STEP_BYTES &&
           visits++ < WAKE_STEP_PARTS)
        error = later_wake_first(cacheq, turn, &step);
    result->detail = cacheq_number(cacheq, WAKE_STEP_PARTS - step.parts);
    return error == E_NOT_FOUND ? 0 : error;
}

const struct cacheq_command later_commands[] = {
    {COMMAND_QUEUE_WAKE, later_wake_step},
    {0, NULL},
};
