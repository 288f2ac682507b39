/* acked.c - the records of the databases "acked" and "acked_order".
 *
 * One record holds the acks of ACKED_ITEMS items with neighbouring numbers, which mostly come
 * soon after each other. So an ack takes about 12 bytes. A block is forgotten as a whole, at a time
 * that is rounded up, so that a busy queue seldom wakes the worker.
 *
 * A block that was begun from level 4 on is *listed* in "acked_order", and can be evicted. Its
 * timer is always at its until_ms, so that it can be found without the queue. The timer of an older
 * block may be earlier.
 */
#include "procs/cacheq/queues/acked.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/version.h"
#include "procs/cacheq/queues/queue_timers.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define ACKED_HEAD_BYTES 8
#define ACKED_INDEX_MASK ((1ull << 48) - 1) /* the stored bits of an index */
#define ACKED_ROUND_MS 10000
#define ACKED_RECORD_BYTES (ACKED_HEAD_BYTES + ACKED_ITEMS * ACKED_ONE_BYTES)
/* Set in the numbers of blocks in "later", so that they differ from those of items. */
#define ACKED_NUMBER (1ull << 63)
#define ACKED_INDEX_BYTES 6
#define ACKED_ORDER_BYTES (ACKED_INDEX_BYTES + QUEUE_PART_BYTES)

static uint64_t acked_cost(size_t record_len)
{
    return record_len + QUEUE_ACKED_BYTES;
}

/* place(1) hand(2) index(6), little-endian */
static void acked_write(uint8_t out[ACKED_ONE_BYTES], const struct lease_id *lease, uint64_t index)
{
    uint8_t bytes[8];

    out[0] = (uint8_t)(lease->number % ACKED_ITEMS);
    out[1] = (uint8_t)lease->hand;
    out[2] = (uint8_t)(lease->hand >> 8);
    bytes_put_u64(bytes, index);
    memcpy(out + 3, bytes, 6);
}

static uint64_t acked_until_ms(const struct apply_context *context)
{
    uint64_t until_ms = context->stamp_ms + QUEUE_ACKED_MS + ACKED_ROUND_MS - 1;

    return until_ms - until_ms % ACKED_ROUND_MS;
}

static int acked_get(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t block,
                     MDB_val *stored)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue_id, block);

    int found = mdb_get(txn, cacheq->acked, &key, stored);
    if (found != 0)
        return found == MDB_NOTFOUND ? E_NOT_FOUND : map_error_unless_done("get", found);
    return stored->mv_size >= ACKED_HEAD_BYTES + ACKED_ONE_BYTES &&
                   stored->mv_size <= ACKED_RECORD_BYTES
               ? 0
               : E_CORRUPT;
}

static int acked_forget_at(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                           uint64_t block, uint64_t until_ms)
{
    const struct queue_timer timer = {QUEUE_TIMER_FORGET, QUEUE_LINE_ACKS, until_ms,
                                      .number = ACKED_NUMBER | block};

    return queue_timers_put(cacheq, txn, queue, &timer);
}

/* The sweep of a deleted queue may have removed the timer already. */
static int acked_drop_timer(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                            uint64_t block, uint64_t until_ms)
{
    uint8_t bytes[QUEUE_TIMER_KEY_BYTES];
    MDB_val key = queue_timer_key(bytes, queue_id, QUEUE_LINE_ACKS, until_ms, ACKED_NUMBER | block);

    return map_delete_any(txn, cacheq->timers, &key);
}

/* A record ends with the index of its last ack, little-endian. The key needs it big-endian. */
static MDB_val acked_order_key(uint8_t bytes[ACKED_ORDER_BYTES], const MDB_val *key,
                               const MDB_val *stored)
{
    for (size_t i = 0; i < ACKED_INDEX_BYTES; i++)
        bytes[i] = ((const uint8_t *)stored->mv_data)[stored->mv_size - 1 - i];
    memcpy(bytes + ACKED_INDEX_BYTES, key->mv_data, QUEUE_PART_BYTES);
    return (MDB_val){ACKED_ORDER_BYTES, bytes};
}

static int acked_enter(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key,
                       const MDB_val *stored, bool is_listed)
{
    uint8_t bytes[ACKED_ORDER_BYTES];
    MDB_val order = acked_order_key(bytes, key, stored), nothing = {0, NULL};

    cacheq->used_bytes += acked_cost(stored->mv_size);
    if (!is_listed)
        return 0;
    cacheq->acked_bytes += acked_cost(stored->mv_size);
    return map_put(txn, cacheq->acked_order, &order, &nothing, 0);
}

static int acked_release(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key,
                         const MDB_val *stored, bool *was_listed)
{
    uint8_t bytes[ACKED_ORDER_BYTES];
    const uint64_t cost = acked_cost(stored->mv_size);

    if (key->mv_size != QUEUE_PART_BYTES || stored->mv_size < ACKED_HEAD_BYTES)
        return E_CORRUPT;
    MDB_val order = acked_order_key(bytes, key, stored);
    int error = map_delete_found(txn, cacheq->acked_order, &order, was_listed);
    if (error == 0 && *was_listed)
        cacheq->acked_bytes -= cost;
    return error != 0 ? error : cacheq_give_back(cacheq, cost);
}

int acked_leave(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, const MDB_val *stored)
{
    bool was_listed;

    return acked_release(cacheq, txn, key, stored, &was_listed);
}

int acked_flush(struct cacheq *cacheq, const struct apply_context *context,
                struct queue_view *queue, struct acked_pending *pending)
{
    uint8_t key_bytes[QUEUE_PART_BYTES], record[ACKED_RECORD_BYTES];
    const uint64_t block = pending->block, until_ms = acked_until_ms(context);
    MDB_val key = queue_part_key(key_bytes, queue->id, block);
    MDB_val old, stored = {ACKED_HEAD_BYTES, record};
    bool is_listed = context->level >= EVICTION_LEVEL;

    if (pending->len == 0)
        return 0;
    int error = acked_get(cacheq, context->txn, queue->id, block, &old);
    bool needs_timer = error == E_NOT_FOUND;
    if (error == 0) {
        if (old.mv_size + pending->len > ACKED_RECORD_BYTES)
            return E_CORRUPT; /* an item is acked once */
        stored = (MDB_val){old.mv_size, memcpy(record, old.mv_data, old.mv_size)};
        error = acked_release(cacheq, context->txn, &key, &stored, &is_listed);
        needs_timer = error == 0 && is_listed && bytes_get_u64(record) != until_ms;
        if (needs_timer)
            error = acked_drop_timer(cacheq, context->txn, queue->id, block, bytes_get_u64(record));
    }
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    bytes_put_u64(record, until_ms);
    memcpy(record + stored.mv_size, pending->bytes, pending->len);
    stored.mv_size += pending->len;
    pending->len = 0;
    error = acked_enter(cacheq, context->txn, &key, &stored, is_listed);
    if (error == 0)
        error = map_put(context->txn, cacheq->acked, &key, &stored, 0);
    if (error != 0 || !needs_timer)
        return error;
    return acked_forget_at(cacheq, context->txn, queue, block, until_ms);
}

int acked_add(struct cacheq *cacheq, const struct apply_context *context, struct queue_view *queue,
              struct acked_pending *pending, const struct lease_id *lease)
{
    const uint64_t block = lease->number / ACKED_ITEMS;

    int error = block != pending->block ? acked_flush(cacheq, context, queue, pending) : 0;
    if (error != 0)
        return error;
    if (pending->len == sizeof(pending->bytes))
        return E_CORRUPT; /* an item is acked once */
    pending->block = block;
    acked_write(pending->bytes + pending->len, lease, context->index);
    pending->len += ACKED_ONE_BYTES;
    return 0;
}

int acked_find(const struct cacheq *cacheq, const struct apply_context *context,
               const struct lease_id *lease, uint64_t *index)
{
    uint8_t wanted[ACKED_ONE_BYTES], bytes[8] = {0};
    MDB_val stored;

    int error = acked_get(cacheq, context->txn, lease->queue, lease->number / ACKED_ITEMS, &stored);
    if (error != 0)
        return error;
    acked_write(wanted, lease, 0);
    const uint8_t *record = stored.mv_data;
    for (size_t at = ACKED_HEAD_BYTES; at < stored.mv_size; at += ACKED_ONE_BYTES) {
        if (memcmp(record + at, wanted, 3) != 0)
            continue;
        memcpy(bytes, record + at + 3, 6);
        *index = bytes_get_u64(bytes);
        if (context->level >= ERAS_LEVEL)
            *index = eras_complete_index(&cacheq->eras, context->index, *index, ACKED_INDEX_MASK);
        return 0;
    }
    return E_NOT_FOUND;
}

int acked_forget(struct cacheq *cacheq, const struct apply_context *context,
                 struct queue_view *queue, uint64_t number)
{
    uint8_t key_bytes[QUEUE_PART_BYTES];
    const uint64_t block = number & ~ACKED_NUMBER;
    MDB_val key = queue_part_key(key_bytes, queue->id, block), stored;

    int error = acked_get(cacheq, context->txn, queue->id, block, &stored);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    uint64_t until_ms = bytes_get_u64(stored.mv_data);
    if (until_ms > context->stamp_ms)
        return acked_forget_at(cacheq, context->txn, queue, block, until_ms);
    error = acked_leave(cacheq, context->txn, &key, &stored);
    return error != 0 ? error : map_delete(context->txn, cacheq->acked, &key);
}

int acked_forget_oldest(struct cacheq *cacheq, MDB_txn *txn)
{
    uint8_t key_bytes[QUEUE_PART_BYTES];
    MDB_val order, stored;

    int error = key_seek(txn, cacheq->acked_order, MDB_FIRST, &order, &stored);
    if (error != 0 || order.mv_size != ACKED_ORDER_BYTES)
        return error != 0 ? error : E_CORRUPT;
    const uint8_t *place = (const uint8_t *)order.mv_data + ACKED_INDEX_BYTES;
    const uint64_t queue_id = bytes_get_key_u64(place), block = bytes_get_key_u64(place + 8);
    MDB_val key = queue_part_key(key_bytes, queue_id, block);
    error = acked_get(cacheq, txn, queue_id, block, &stored);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    const uint64_t until_ms = bytes_get_u64(stored.mv_data);
    cacheq->dropped_acks += (stored.mv_size - ACKED_HEAD_BYTES) / ACKED_ONE_BYTES;
    error = acked_leave(cacheq, txn, &key, &stored);
    if (error == 0)
        error = acked_drop_timer(cacheq, txn, queue_id, block, until_ms);
    return error != 0 ? error : map_delete(txn, cacheq->acked, &key);
}
