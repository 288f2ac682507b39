/* leased.c - the records of the database "held". */
#include "procs/cacheq/leased.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "procs/cacheq/queue_timers.h"
#include "procs/cacheq/repeats.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define LEASED_HEAD_BYTES 25

enum leased_kind { LEASED_PLAIN, LEASED_DELAYED, LEASED_IDEMPOTENT }; /* as in shm/volatile.h */

static uint64_t leased_cost(const struct leased_item *leased)
{
    return items_cost(leased->item.data.len) + QUEUE_LEASED_BYTES +
           (leased->is_idempotent ? QUEUE_TAKEN_BYTES : 0);
}

static uint64_t *leased_count(struct queue_view *queue, const struct leased_item *leased)
{
    return leased->is_delayed ? &queue->delayed : &queue->leased;
}

/* Writes the record, and the one that ends it. */
static int leased_write(struct cacheq *cacheq, const struct worker_turn *turn,
                        struct queue_view *queue, const struct leased_item *leased)
{
    const struct queue_item *item = &leased->item;
    size_t head_len = LEASED_HEAD_BYTES + (leased->is_idempotent ? IDEMPOTENCY_HASH_BYTES : 0);
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue->id, item->number);
    MDB_val stored = {head_len + item->data.len, NULL};

    int error = map_put(turn->txn, cacheq->leased, &key, &stored, MDB_RESERVE);
    if (error != 0)
        return error;
    uint8_t *record = stored.mv_data;
    bytes_put_u64(record, leased->until_ms);
    bytes_put_u32(record + 8, item->hand);
    bytes_put_u32(record + 12, items_pack_attempts(item));
    record[16] = leased->is_idempotent ? LEASED_IDEMPOTENT
                 : leased->is_delayed  ? LEASED_DELAYED
                                       : LEASED_PLAIN;
    bytes_put_u64(record + 17, item->index);
    if (leased->is_idempotent)
        memcpy(record + LEASED_HEAD_BYTES, leased->idempotency_hash, IDEMPOTENCY_HASH_BYTES);
    if (item->data.len > 0)
        memcpy(record + head_len, item->data.data, item->data.len);
    return queue_timers_put(cacheq, turn->txn, queue, leased->until_ms, item->number,
                            QUEUE_TIMER_RETURN, NULL);
}

int leased_put(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
               const struct leased_item *leased)
{
    ++*leased_count(queue, leased);
    cacheq->leased_count += !leased->is_delayed;
    cacheq->used_bytes += leased_cost(leased);
    return leased_write(cacheq, turn, queue, leased);
}

static int leased_read(uint64_t number, const MDB_val *stored, struct leased_item *out)
{
    const uint8_t *record = stored->mv_data;
    size_t head_len = LEASED_HEAD_BYTES;

    if (stored->mv_size < LEASED_HEAD_BYTES || record[16] > LEASED_IDEMPOTENT)
        return E_CORRUPT;
    *out = (struct leased_item){.item = {.number = number,
                                         .index = bytes_get_u64(record + 17),
                                         .hand = bytes_get_u32(record + 8)},
                                .until_ms = bytes_get_u64(record),
                                .is_delayed = record[16] == LEASED_DELAYED,
                                .is_idempotent = record[16] == LEASED_IDEMPOTENT};
    items_unpack_attempts(&out->item, bytes_get_u32(record + 12));
    if (out->is_idempotent) {
        head_len += IDEMPOTENCY_HASH_BYTES;
        if (stored->mv_size < head_len)
            return E_CORRUPT;
        memcpy(out->idempotency_hash, record + LEASED_HEAD_BYTES, IDEMPOTENCY_HASH_BYTES);
    }
    out->item.data = slice_of(record + head_len, stored->mv_size - head_len);
    return 0;
}

int leased_get(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
               uint64_t number, struct leased_item *out)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue->id, number), stored;

    int found = mdb_get(txn, cacheq->leased, &key, &stored);
    if (found != 0)
        return found == MDB_NOTFOUND ? E_NOT_FOUND : map_error_unless_done("get", found);
    return leased_read(number, &stored, out);
}

/* Everything about it but its own record, and that in "later". */
static int leased_forget(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                         const struct leased_item *leased)
{
    cacheq->leased_count -= !leased->is_delayed;
    int error = cacheq_give_back(cacheq, leased_cost(leased));
    if (error != 0 || !leased->is_idempotent)
        return error;
    return repeats_drop(cacheq, txn, queue_id, leased->item.number, leased->idempotency_hash);
}

int leased_drop(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                const struct leased_item *leased)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue->id, leased->item.number);
    uint64_t *count = leased_count(queue, leased);

    if (*count == 0)
        return E_CORRUPT;
    --*count;
    worker_turn_keeps(turn, QUEUE_MOVED_BYTES);
    int error = leased_forget(cacheq, turn->txn, queue->id, leased);
    if (error == 0)
        error = map_delete(turn->txn, cacheq->leased, &key);
    return error != 0 ? error
                      : queue_timers_drop(cacheq, turn->txn, queue, QUEUE_TIMER_RETURN,
                                          leased->until_ms, leased->item.number);
}

int leased_purge(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, const MDB_val *stored)
{
    const uint8_t *place = key->mv_data;
    struct leased_item leased;

    int error = leased_read(bytes_get_key_u64(place + 8), stored, &leased);
    return error != 0 ? error : leased_forget(cacheq, txn, bytes_get_key_u64(place), &leased);
}

int leased_take(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                struct leased_item *leased)
{
    items_keep(cacheq, turn, &leased->item.data);
    return leased_drop(cacheq, turn, queue, leased);
}

int leased_extend(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                  struct leased_item *leased, uint64_t until_ms)
{
    items_keep(cacheq, turn, &leased->item.data);
    int error = queue_timers_drop(cacheq, turn->txn, queue, QUEUE_TIMER_RETURN, leased->until_ms,
                                  leased->item.number);
    leased->until_ms = until_ms;
    return error != 0 ? error : leased_write(cacheq, turn, queue, leased);
}
