/* held.c - items that cannot be popped for a while: leased ones, and nacked ones that are delayed.
 * Each has a record in "later", which brings it back when its time is over. */
#include "base/bytes.h"
#include "base/error.h"
#include "procs/cacheq/cacheq.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define HELD_HEAD_BYTES 25

enum held_kind { HELD_LEASED, HELD_DELAYED, HELD_ONCE }; /* as in shm/volatile.h */

static uint64_t held_cost(const struct held_item *held)
{
    return items_cost(held->item.data.len) + QUEUE_HELD_BYTES +
           (held->is_once ? QUEUE_TAKEN_BYTES : 0);
}

static uint64_t *held_count(struct queue_view *queue, const struct held_item *held)
{
    return held->is_delayed ? &queue->delayed : &queue->leased;
}

/* Writes the record, and the one that ends it. */
static int held_write(struct cacheq *cacheq, const struct worker_turn *turn,
                      struct queue_view *queue, const struct held_item *held)
{
    const struct queue_item *item = &held->item;
    size_t head_len = HELD_HEAD_BYTES + (held->is_once ? IDEMPOTENCY_HASH_BYTES : 0);
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue->id, item->number);
    MDB_val stored = {head_len + item->data.len, NULL};

    int error = map_put(turn->txn, cacheq->held, &key, &stored, MDB_RESERVE);
    if (error != 0)
        return error;
    uint8_t *record = stored.mv_data;
    bytes_put_u64(record, held->until_ms);
    bytes_put_u32(record + 8, item->hand);
    bytes_put_u32(record + 12, items_pack_attempts(item));
    record[16] = held->is_once ? HELD_ONCE : held->is_delayed ? HELD_DELAYED : HELD_LEASED;
    bytes_put_u64(record + 17, item->index);
    if (held->is_once)
        memcpy(record + HELD_HEAD_BYTES, held->once, IDEMPOTENCY_HASH_BYTES);
    if (item->data.len > 0)
        memcpy(record + head_len, item->data.data, item->data.len);
    return queue_timers_put(cacheq, turn->txn, queue, held->until_ms, item->number,
                            QUEUE_TIMER_RETURN, NULL);
}

int held_put(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
             const struct held_item *held)
{
    ++*held_count(queue, held);
    cacheq->leased += !held->is_delayed;
    cacheq->used_bytes += held_cost(held);
    return held_write(cacheq, turn, queue, held);
}

static int held_read(uint64_t number, const MDB_val *stored, struct held_item *out)
{
    const uint8_t *record = stored->mv_data;
    size_t head_len = HELD_HEAD_BYTES;

    if (stored->mv_size < HELD_HEAD_BYTES || record[16] > HELD_ONCE)
        return E_CORRUPT;
    *out = (struct held_item){.item = {.number = number,
                                       .index = bytes_get_u64(record + 17),
                                       .hand = bytes_get_u32(record + 8)},
                              .until_ms = bytes_get_u64(record),
                              .is_delayed = record[16] == HELD_DELAYED,
                              .is_once = record[16] == HELD_ONCE};
    items_unpack_attempts(&out->item, bytes_get_u32(record + 12));
    if (out->is_once) {
        head_len += IDEMPOTENCY_HASH_BYTES;
        if (stored->mv_size < head_len)
            return E_CORRUPT;
        memcpy(out->once, record + HELD_HEAD_BYTES, IDEMPOTENCY_HASH_BYTES);
    }
    out->item.data = slice_of(record + head_len, stored->mv_size - head_len);
    return 0;
}

int held_get(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
             uint64_t number, struct held_item *out)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue->id, number), stored;

    int found = mdb_get(txn, cacheq->held, &key, &stored);
    if (found != 0)
        return found == MDB_NOTFOUND ? E_NOT_FOUND : map_error_unless_done("get", found);
    return held_read(number, &stored, out);
}

/* Everything about it but its own record, and that in "later". */
static int held_forget(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                       const struct held_item *held)
{
    cacheq->leased -= !held->is_delayed;
    int error = cacheq_give_back(cacheq, held_cost(held));
    if (error != 0 || !held->is_once)
        return error;
    return repeats_drop(cacheq, txn, queue_id, held->item.number, held->once);
}

int held_drop(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
              const struct held_item *held)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue->id, held->item.number);
    uint64_t *count = held_count(queue, held);

    if (*count == 0)
        return E_CORRUPT;
    --*count;
    cacheq->moved_bytes += QUEUE_MOVED_BYTES;
    int error = held_forget(cacheq, txn, queue->id, held);
    if (error == 0)
        error = map_delete(txn, cacheq->held, &key);
    return error != 0 ? error
                      : queue_timers_drop(cacheq, txn, queue, held->until_ms, held->item.number);
}

int held_purge(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, const MDB_val *stored)
{
    const uint8_t *place = key->mv_data;
    struct held_item held;

    int error = held_read(bytes_get_key_u64(place + 8), stored, &held);
    return error != 0 ? error : held_forget(cacheq, txn, bytes_get_key_u64(place), &held);
}

int held_take(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
              struct held_item *held)
{
    items_keep(cacheq, turn, &held->item.data);
    return held_drop(cacheq, turn->txn, queue, held);
}

int held_extend(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                struct held_item *held, uint64_t until_ms)
{
    items_keep(cacheq, turn, &held->item.data);
    int error = queue_timers_drop(cacheq, turn->txn, queue, held->until_ms, held->item.number);
    held->until_ms = until_ms;
    return error != 0 ? error : held_write(cacheq, turn, queue, held);
}
