/* order.c - the records of the databases "order_keys" and "blocked". */
#include "procs/cacheq/queues/order.h"

#include <string.h>
#include <sys/param.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/version.h"
#include "procs/cacheq/queues/expiries.h"
#include "procs/cacheq/queues/origins.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

static const struct slice order_successors = {"", 0}; /* they are listed under the empty key */

/* ---- "order_keys" ---- */

static int order_add_place(const struct cacheq *cacheq, MDB_txn *txn,
                           const struct queue_view *queue, struct slice order_key, uint64_t number)
{
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES];
    MDB_val key = queue_order_place_key(bytes, queue->id, order_key, number), nothing = {0, bytes};

    return map_put(txn, cacheq->order_keys, &key, &nothing, 0);
}

/* Finds the lowest number that is listed under the key, and may remove it. E_NOT_FOUND. */
static int order_first_place(const struct cacheq *cacheq, MDB_txn *txn,
                             const struct queue_view *queue, struct slice order_key, bool removes,
                             uint64_t *number)
{
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES];
    MDB_val key = queue_order_place_key(bytes, queue->id, order_key, 0), stored;
    const size_t len = key.mv_size - sizeof(*number);
    MDB_cursor *cursor;

    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, cacheq->order_keys, &cursor));
    if (error != 0)
        return error;
    const int found = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
    error = found == MDB_NOTFOUND ? E_NOT_FOUND : map_error_unless_done("cursor", found);
    if (error == 0 &&
        (key.mv_size != len + sizeof(*number) || memcmp(key.mv_data, bytes, len) != 0))
        error = E_NOT_FOUND;
    if (error == 0)
        *number = bytes_get_key_u64((const uint8_t *)key.mv_data + len);
    if (error == 0 && removes)
        error = map_delete_at(cursor);
    mdb_cursor_close(cursor);
    return error;
}

int order_acquire(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                  struct slice order_key)
{
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES];

    if (order_key.len == 0)
        return 0;
    MDB_val key = queue_order_key(bytes, queue->id, order_key), nothing = {0, bytes};
    return map_put(txn, cacheq->order_keys, &key, &nothing, MDB_NOOVERWRITE);
}

int order_name_holder(const struct cacheq *cacheq, const struct apply_context *context,
                      const struct queue_view *queue, const struct queue_item *item)
{
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES], job[JOB_ID_BYTES];

    if (item->order_key.len == 0 || context->level < QUEUE_INSIGHT_LEVEL)
        return 0;
    MDB_val key = queue_order_key(bytes, queue->id, item->order_key);
    MDB_val stored = {job_id_put(job, &item->job), job};
    return map_put(context->txn, cacheq->order_keys, &key, &stored, 0);
}

static bool order_lists_dead(const struct queue_view *queue, const struct queue_item *item)
{
    return queue->has_key_index && item->order_key.len > 0 && queue_item_is_dead_letter(item);
}

int order_list_dead(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                    const struct queue_item *item)
{
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES];
    int8_t priority = queue_number_priority(item->number);

    if (!order_lists_dead(queue, item))
        return 0;
    MDB_val key = queue_dead_place_key(bytes, queue->id, item->order_key, item->number);
    return map_put(txn, cacheq->order_keys, &key, &(MDB_val){sizeof(priority), &priority}, 0);
}

int order_unlist_dead(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      const struct queue_item *item)
{
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES];

    if (!order_lists_dead(queue, item))
        return 0;
    MDB_val key = queue_dead_place_key(bytes, queue->id, item->order_key, item->number);
    return map_delete(txn, cacheq->order_keys, &key);
}

int order_release(struct cacheq *cacheq, const struct apply_context *context,
                  struct queue_view *queue, const struct queue_item *item)
{
    MDB_txn *txn = context->txn;
    struct queue_job successor;
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES];
    uint64_t number;

    int error = order_unlist_dead(cacheq, txn, queue, item);
    if (error == 0 && item->origin != 0)
        return origins_release(cacheq, txn, queue, item);
    if (error != 0 || item->order_key.len == 0 || item->from.len > 0)
        return error;
    error = order_first_place(cacheq, txn, queue, item->order_key, true, &number);
    if (error == E_NOT_FOUND) {
        MDB_val key = queue_order_key(bytes, queue->id, item->order_key);
        return map_delete(txn, cacheq->order_keys, &key);
    }
    queue->successors++;
    if (error == 0)
        error = queue_find_blocked(cacheq->map, txn, queue, number, &successor);
    if (error == 0)
        error = order_name_holder(cacheq, context, queue, &successor.item);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    return order_add_place(cacheq, txn, queue, order_successors, number);
}

int order_leave(struct cacheq *cacheq, const struct apply_context *context,
                struct queue_view *queue, const struct queue_job *job)
{
    MDB_txn *txn = context->txn;
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES];
    bool was_behind = false;

    if (job->state != QUEUE_BLOCKED)
        return order_release(cacheq, context, queue, &job->item);
    MDB_val key = queue_order_place_key(bytes, queue->id, job->item.order_key, job->item.number);
    int error = map_delete_found(txn, cacheq->order_keys, &key, &was_behind);
    if (error != 0 || was_behind)
        return error;
    queue->successors--;
    key = queue_order_place_key(bytes, queue->id, order_successors, job->item.number);
    error = map_delete(txn, cacheq->order_keys, &key);
    return error != 0 ? error : order_release(cacheq, context, queue, &job->item);
}

/* ---- "blocked" ---- */

int order_put_item(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                   const struct queue_item *item, uint64_t due_ms)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue->id, queue_number_with(item->number, 0));
    MDB_val stored = {blocked_item_len(item), NULL};

    int error = map_put(txn, cacheq->blocked, &key, &stored, MDB_RESERVE);
    if (error != 0)
        return error;
    blocked_item_write(stored.mv_data, item, due_ms);
    queue->blocked++;
    return items_enter(cacheq, txn, queue->id, item);
}

int order_drop_item(struct cacheq *cacheq, const struct apply_context *context,
                    struct queue_view *queue, struct queue_item *item)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(bytes, queue->id, queue_number_with(item->number, 0));

    if (queue->blocked == 0)
        return E_CORRUPT;
    queue->blocked--;
    /* Its delay may have put off the expiry of the others. */
    if (expiries_cover_blocked(context, queue) && queue->blocked > 0)
        queue_wake_by(queue, MAX(item->blocked_ms + queue->expire_ms,
                                 context->level < EXPIRY_LEVEL ? 0 : context->stamp_ms));
    int error = items_leave(cacheq, context->txn, queue->id, item);
    return error != 0 ? error : map_delete(context->txn, cacheq->blocked, &key);
}

int order_block(struct cacheq *cacheq, const struct apply_context *context,
                struct queue_view *queue, const struct queue_item *item, uint64_t due_ms)
{
    struct queue_item blocked = *item;

    if (context->level >= QUEUE_INSIGHT_LEVEL)
        blocked.blocked_ms = context->stamp_ms;
    if (expiries_cover_blocked(context, queue))
        queue_wake_by(queue, context->stamp_ms + queue->expire_ms);
    int error = order_add_place(cacheq, context->txn, queue, item->order_key, item->number);
    return error != 0 ? error : order_put_item(cacheq, context->txn, queue, &blocked, due_ms);
}

/* ---- successors ---- */

static int order_find_successor(const struct cacheq *cacheq, MDB_txn *txn,
                                const struct queue_view *queue, bool removes, struct queue_job *out)
{
    uint64_t number;

    int error = order_first_place(cacheq, txn, queue, order_successors, removes, &number);
    if (error == 0)
        error = queue_find_blocked(cacheq->map, txn, queue, number, out);
    return error == E_NOT_FOUND ? E_CORRUPT : error;
}

int order_first_successor(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                          struct queue_job *out)
{
    return order_find_successor(cacheq, txn, queue, false, out);
}

int order_take_successor(struct cacheq *cacheq, const struct apply_context *context,
                         struct queue_view *queue, struct queue_job *out)
{
    int error = order_find_successor(cacheq, context->txn, queue, true, out);
    if (error != 0)
        return error;
    queue->successors--;
    items_keep(cacheq, context, &out->item);
    return order_drop_item(cacheq, context, queue, &out->item);
}
