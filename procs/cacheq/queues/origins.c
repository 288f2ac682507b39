/* origins.c - the records of the database "origins". */
#include "procs/cacheq/queues/origins.h"

#include "base/bytes.h"
#include "base/version.h"
#include "shm/map/map_write.h"

uint64_t origins_cost(const MDB_val *stored)
{
    return stored->mv_size + QUEUE_NAME_BYTES;
}

/* Changes the number of items that have this name. It may be borrowed from the map. */
static int origins_count(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t origin,
                         struct slice name, uint64_t before, uint64_t after)
{
    uint8_t key_bytes[QUEUE_PART_BYTES], bytes[sizeof(after) + LIMIT_KEY_BYTES];
    MDB_val key = queue_part_key(key_bytes, queue_id, origin);
    MDB_val stored = {sizeof(after) + name.len, bytes};

    if (after == 0) {
        int error = cacheq_give_back(cacheq, origins_cost(&stored));
        return error != 0 ? error : map_delete(txn, cacheq->origins, &key);
    }
    if (before == 0)
        cacheq->used_bytes += origins_cost(&stored);
    bytes_put_u64(bytes, after);
    memcpy(bytes + sizeof(after), name.data, name.len);
    return map_put(txn, cacheq->origins, &key, &stored, 0);
}

/* An id belongs to one name for ever, so it can stand for it. */
int origins_note(struct cacheq *cacheq, const struct apply_context *context,
                 const struct queue_view *dead, const struct queue_view *from,
                 struct queue_item *item)
{
    struct slice name;
    uint64_t count = 0;

    if (context->level < ORIGINS_LEVEL || from->key.len <= ORIGINS_OWN_BYTES) {
        item->from = from->key;
        return 0;
    }
    item->origin = from->id;
    int error = queue_get_origin(cacheq->map, context->txn, dead, from->id, &name, &count);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    return origins_count(cacheq, context->txn, dead->id, from->id, from->key, count, count + 1);
}

int origins_release(struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                    const struct queue_item *item)
{
    struct slice name;
    uint64_t count;

    int error = queue_get_origin(cacheq->map, txn, queue, item->origin, &name, &count);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    return origins_count(cacheq, txn, queue->id, item->origin, name, count, count - 1);
}
