/* holds.c - the records of the database "holds". */
#include "procs/cacheq/queues/holds.h"

#include "base/bytes.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define HOLDS_KEY_BYTES (sizeof(uint64_t) + SCOPE_BYTES + LIMIT_CONSUMER_BYTES)

/* A hold with a scope has the id 0, which no queue has. */
static MDB_val holds_key(uint8_t bytes[HOLDS_KEY_BYTES], uint64_t queue_id,
                         const struct scope *scope, struct slice consumer)
{
    size_t len = sizeof(queue_id);

    bytes_put_key_u64(bytes, scope != NULL ? 0 : queue_id);
    if (scope != NULL) {
        memcpy(bytes + len, scope->id, SCOPE_BYTES);
        len += SCOPE_BYTES;
    }
    memcpy(bytes + len, consumer.data, consumer.len);
    return (MDB_val){len + consumer.len, bytes};
}

static MDB_val holds_key_of(uint8_t bytes[HOLDS_KEY_BYTES], uint64_t queue_id,
                            const struct leased_item *leased)
{
    return holds_key(bytes, queue_id, leased->has_hold_scope ? &leased->hold_scope : NULL,
                     leased->item.consumer);
}

static uint64_t holds_cost(const struct leased_item *leased)
{
    return leased->item.consumer.len + QUEUE_NAME_BYTES;
}

int holds_find(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
               struct slice consumer, bool *has_hold)
{
    uint8_t bytes[HOLDS_KEY_BYTES];
    MDB_val key = holds_key(bytes, queue->id, &queue->scope, consumer), stored;

    int found = mdb_get(txn, cacheq->holds, &key, &stored);
    if (found == MDB_NOTFOUND) {
        key = holds_key(bytes, queue->id, NULL, consumer);
        found = mdb_get(txn, cacheq->holds, &key, &stored);
    }
    *has_hold = found == 0;
    return found == MDB_NOTFOUND ? 0 : map_error_unless_done("get", found);
}

int holds_begin(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                const struct leased_item *leased)
{
    uint8_t bytes[HOLDS_KEY_BYTES];
    MDB_val key = holds_key_of(bytes, queue_id, leased);

    cacheq->used_bytes += holds_cost(leased);
    return map_put(txn, cacheq->holds, &key, &(MDB_val){0, bytes}, 0);
}

int holds_end(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
              const struct leased_item *leased)
{
    uint8_t bytes[HOLDS_KEY_BYTES];
    MDB_val key = holds_key_of(bytes, queue_id, leased);

    int error = cacheq_give_back(cacheq, holds_cost(leased));
    return error != 0 ? error : map_delete(txn, cacheq->holds, &key);
}
