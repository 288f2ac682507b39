/* items.c - the records of the database "items". */
#include "procs/cacheq/items.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define ITEMS_REFUNDED (1u << 31)    /* in the stored attempts */
#define ITEMS_KEEP_BYTES (64u << 10) /* item memory that is kept for reuse */

uint64_t items_cost(size_t item_len)
{
    return item_len + QUEUE_ITEM_BYTES;
}

uint64_t items_quota_cost(size_t item_len)
{
    return usage_cost(MAP_ITEMS, QUEUE_PART_BYTES, ITEMS_HEAD_BYTES + item_len);
}

uint32_t items_pack_attempts(const struct queue_item *item)
{
    return item->attempts | (item->is_refunded ? ITEMS_REFUNDED : 0);
}

void items_unpack_attempts(struct queue_item *item, uint32_t stored)
{
    item->attempts = stored & ~ITEMS_REFUNDED;
    item->is_refunded = (stored & ITEMS_REFUNDED) != 0;
}

uint64_t items_number(struct queue_view *queue)
{
    queue->head++;
    return queue->tail++;
}

void items_forgo_number(struct queue_view *queue)
{
    queue->head--;
    queue->tail--;
}

static MDB_val items_key(uint8_t bytes[QUEUE_RETURNED_BYTES], const struct queue_view *queue,
                         const struct queue_item *item)
{
    MDB_val key = queue_part_key(bytes, queue->id, item->number);

    if (item->hand == 0)
        return key;
    bytes_put_big_u32(bytes + QUEUE_PART_BYTES, item->hand);
    bytes_put_big_u32(bytes + QUEUE_PART_BYTES + 4, items_pack_attempts(item));
    return (MDB_val){QUEUE_RETURNED_BYTES, bytes};
}

/* The newest item of the newest queue with items is the last record of the database. MDB_APPEND
 * tells LMDB so, which then fills its pages. Other items lie between those of other queues. */
int items_put(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
              const struct queue_item *item)
{
    uint8_t bytes[QUEUE_RETURNED_BYTES];
    MDB_val key = items_key(bytes, queue, item);
    MDB_val stored = {ITEMS_HEAD_BYTES + item->data.len, NULL};
    unsigned flags = MDB_RESERVE;

    if (queue->id >= cacheq->newest_queue) {
        cacheq->newest_queue = queue->id;
        flags |= item->number + 1 == queue->tail ? MDB_APPEND : 0;
    }
    int error = map_put(turn->txn, cacheq->items, &key, &stored, flags);
    if (error != 0)
        return error;
    bytes_put_u64(stored.mv_data, item->index);
    if (item->data.len > 0)
        memcpy((uint8_t *)stored.mv_data + ITEMS_HEAD_BYTES, item->data.data, item->data.len);
    queue->head--;
    cacheq->used_bytes += items_cost(item->data.len);
    return 0;
}

/* Reads the first item from this number on. Its data are borrowed from the map. */
static int items_seek(MDB_cursor *cursor, const struct queue_view *queue, uint64_t number,
                      struct queue_item *out)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue->id, number), stored;

    int found = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
    if (found == MDB_NOTFOUND || (found == 0 && bytes_get_key_u64(key.mv_data) != queue->id))
        return E_NOT_FOUND;
    if (found != 0)
        return map_error_unless_done("cursor", found);
    bool is_returned = key.mv_size == QUEUE_RETURNED_BYTES;
    if ((!is_returned && key.mv_size != QUEUE_PART_BYTES) || stored.mv_size < ITEMS_HEAD_BYTES)
        return E_CORRUPT;
    const uint8_t *place = key.mv_data, *record = stored.mv_data;
    *out = (struct queue_item){
        .number = bytes_get_key_u64(place + 8),
        .index = bytes_get_u64(record),
        .hand = is_returned ? bytes_get_big_u32(place + QUEUE_PART_BYTES) : 0,
        .data = slice_of(record + ITEMS_HEAD_BYTES, stored.mv_size - ITEMS_HEAD_BYTES)};
    if (is_returned)
        items_unpack_attempts(out, bytes_get_big_u32(place + QUEUE_PART_BYTES + 4));
    return 0;
}

void items_copy(const struct worker_turn *turn, struct buf *to, struct slice *data)
{
    worker_turn_move(turn, to, data);
    worker_turn_keeps(turn, QUEUE_MOVED_BYTES);
}

void items_keep(struct cacheq *cacheq, const struct worker_turn *turn, struct slice *data)
{
    buf_clear(&cacheq->item);
    buf_shrink(&cacheq->item, ITEMS_KEEP_BYTES);
    items_copy(turn, &cacheq->item, data);
}

int items_take(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
               const struct lease_id *lease, struct buf *to, struct queue_item *out)
{
    MDB_cursor *cursor;

    int error = map_error_unless_done("cursor", mdb_cursor_open(turn->txn, cacheq->items, &cursor));
    if (error != 0)
        return error;
    error = items_seek(cursor, queue, lease != NULL ? lease->number : 0, out);
    if (error == 0 && lease != NULL && (out->number != lease->number || out->hand != lease->hand))
        error = E_NOT_FOUND;
    if (error == 0 && to != NULL) {
        items_copy(turn, to, &out->data);
        error = map_delete_at(cursor);
    }
    mdb_cursor_close(cursor);
    if (error != 0 || to == NULL)
        return error;
    queue->head++;
    return cacheq_give_back(cacheq, items_cost(out->data.len));
}
