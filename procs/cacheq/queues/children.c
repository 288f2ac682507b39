/* children.c - ties a batch to its parent's life, and a retried child to its batch again. */
#include "procs/cacheq/queues/children.h"

#include "procs/cacheq/queues/batches.h"
#include "shm/records/queue_items.h"

constexpr unsigned CHILDREN_CHECKED_PARENTS = 32; /* bounds the work of a push */

/* E_NOT_FOUND */
static int children_find_id(struct cacheq *cacheq, MDB_txn *txn, uint64_t id,
                            struct batch_view **out)
{
    int error = id != 0 ? batches_find_id(cacheq, txn, id, out) : E_NOT_FOUND;

    return error == 0 && batch_name_is_hidden(batch_name(*out)) ? E_NOT_FOUND : error;
}

int children_find(struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *parent,
                  struct batch_view **out)
{
    return children_find_id(cacheq, txn, parent->children, out);
}

int children_check_order_key(const struct cacheq *cacheq, const struct apply_context *context,
                             const struct command *push, const struct batch_view *batch,
                             struct worker_result *result)
{
    if (!batch_has_parent(batch) || push->order_key.len == 0)
        return 0;
    struct batch_view above = *batch;
    struct queue_view queue;
    struct queue_job parent;
    int error = 0;

    for (unsigned i = 0; i < CHILDREN_CHECKED_PARENTS && error == 0; i++) {
        error = queue_get(context->txn, cacheq->queues, &above.scope, batch_then(&above), &queue);
        if (error == 0)
            error = queue_find_job(cacheq->map, context->txn, &queue, &above.parent, &parent);
        if (error != 0)
            break;
        if (slice_equal(batch_then(&above), push->key) &&
            slice_equal(parent.item.order_key, push->order_key)) {
            batches_refuse(result, E_CONFLICT, BATCH_REFUSAL_ORDER_KEY);
            break;
        }
        error = queue_item_is_child(&parent.item)
                    ? batch_get_by_id(cacheq->map, context->txn, parent.item.child_of, &above)
                    : E_NOT_FOUND;
    }
    return error == E_NOT_FOUND || error == E_QUEUE_NOT_FOUND ? 0 : error;
}

int children_disown(struct cacheq *cacheq, const struct apply_context *context,
                    struct batch_view *batch)
{
    if (batch->open == 0)
        return batches_mark_deleted(cacheq, context->txn, batch);
    batch->state = BATCH_CANCELLED;
    int error = batches_save(cacheq, context, batch);
    return error != 0 ? error : batches_hide(cacheq, context->txn, batch);
}

int children_follow(struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *parent,
                    struct slice queue)
{
    struct batch_view *batch;

    int error = children_find(cacheq, txn, parent, &batch);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    return batches_set_then(cacheq, txn, batch, queue);
}

int children_note_move(struct cacheq *cacheq, const struct apply_context *context,
                       const struct queue_view *target, bool returns, struct queue_item *item)
{
    struct batch_view *batch;

    int error = children_follow(cacheq, context->txn, item, target->key);
    if (error != 0)
        return error;
    error = children_find_id(cacheq, context->txn, returns ? item->child_of : 0, &batch);
    if (error == 0 && batch->state != BATCH_CANCELLED)
        return batches_reopen_part(cacheq, context, batch, item, target->key);
    item->child_of = item->child_place = 0;
    return error == E_NOT_FOUND ? 0 : error;
}
