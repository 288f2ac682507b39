/* unique.c - the records of the database "unique". */
#include "procs/cacheq/unique.h"

#include <string.h>

#include "base/bytes.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define UNIQUE_KEY_BYTES (sizeof(uint64_t) + LIMIT_KEY_BYTES)

static MDB_val unique_key(uint8_t bytes[UNIQUE_KEY_BYTES], uint64_t queue_id, struct slice name)
{
    bytes_put_key_u64(bytes, queue_id);
    memcpy(bytes + sizeof(queue_id), name.data, name.len);
    return (MDB_val){sizeof(queue_id) + name.len, bytes};
}

int unique_add(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
               const struct queue_item *item)
{
    uint8_t bytes[UNIQUE_KEY_BYTES], job[JOB_ID_BYTES];

    if (item->unique.len == 0)
        return 0;
    MDB_val key = unique_key(bytes, queue_id, item->unique);
    MDB_val stored = {job_id_put(job, &item->job), job};
    return map_put(txn, cacheq->unique, &key, &stored, 0);
}

int unique_drop(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                const struct queue_item *item)
{
    uint8_t bytes[UNIQUE_KEY_BYTES];

    if (item->unique.len == 0)
        return 0;
    MDB_val key = unique_key(bytes, queue_id, item->unique);
    return map_delete(txn, cacheq->unique, &key);
}

int unique_find(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                struct slice name, struct queue_job *out)
{
    uint8_t bytes[UNIQUE_KEY_BYTES];
    struct job_id id;

    if (name.len == 0)
        return E_NOT_FOUND;
    MDB_val key = unique_key(bytes, queue->id, name), stored;
    int error = map_error_of(mdb_get(txn, cacheq->unique, &key, &stored));
    if (error != 0)
        return error;
    if (!job_id_next(&(struct slice){stored.mv_data, stored.mv_size}, &id))
        return E_CORRUPT;
    error = queue_find_job(cacheq->map, txn, queue, &id, out);
    return error == E_NOT_FOUND ? E_CORRUPT : error;
}
