/* repeats.c - the records of the database "taken". */
#include "procs/cacheq/queues/repeats.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define REPEATS_KEY_BYTES (IDEMPOTENCY_HASH_BYTES + 16)
#define REPEATS_ITEM_BYTES 16
#define REPEATS_WAITER_BYTES 32
#define REPEATS_WAITER UINT64_MAX  /* marks a waiter, in place of the number of an item */
#define REPEATS_AGAIN (1ull << 63) /* flag in an item's index: a repeated pop got it, too */

static MDB_val repeats_key(uint8_t bytes[REPEATS_KEY_BYTES],
                           const uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES],
                           uint64_t queue_id, uint64_t number)
{
    memcpy(bytes, idempotency_hash, IDEMPOTENCY_HASH_BYTES);
    bytes_put_key_u64(bytes + IDEMPOTENCY_HASH_BYTES, queue_id);
    bytes_put_key_u64(bytes + IDEMPOTENCY_HASH_BYTES + 8, number);
    return (MDB_val){REPEATS_KEY_BYTES, bytes};
}

static int repeats_put(const struct cacheq *cacheq, MDB_txn *txn, MDB_val *key, uint64_t index,
                       uint64_t body_hash)
{
    uint8_t bytes[REPEATS_ITEM_BYTES];
    MDB_val stored = {sizeof(bytes), bytes};

    bytes_put_u64(bytes, index);
    bytes_put_u64(bytes + 8, body_hash);
    return map_put(txn, cacheq->taken, key, &stored, 0);
}

int repeats_add(const struct cacheq *cacheq, const struct apply_context *context, uint64_t queue_id,
                uint64_t number, const struct take_params *params)
{
    uint8_t bytes[REPEATS_KEY_BYTES];
    MDB_val key = repeats_key(bytes, params->idempotency_hash, queue_id, number);

    return repeats_put(cacheq, context->txn, &key, context->index, params->body_hash);
}

int repeats_find(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t number,
                 const uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES], bool *is_repeated)
{
    uint8_t bytes[REPEATS_KEY_BYTES];
    MDB_val key = repeats_key(bytes, idempotency_hash, queue_id, number), stored;

    int error = map_error_unless_done("get", mdb_get(txn, cacheq->taken, &key, &stored));
    *is_repeated = error == 0 && (bytes_get_u64(stored.mv_data) & REPEATS_AGAIN) != 0;
    return error;
}

int repeats_drop(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t number,
                 const uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES])
{
    uint8_t bytes[REPEATS_KEY_BYTES];
    MDB_val key = repeats_key(bytes, idempotency_hash, queue_id, number);

    return map_delete(txn, cacheq->taken, &key);
}

/* ---- a repeated pop ---- */

/* Visits the records of the key. Returns E_KEY_REUSED if it came with another body before, maybe to
 * another queue. If a record of another queue has the same body, that queue had the same name and
 * was deleted, or it is this one before a purge. */
static int repeats_walk(const struct cacheq *cacheq, const struct apply_context *context,
                        const struct command *command, const struct queue_view *queue,
                        MDB_cursor *cursor, struct repeats_found *out)
{
    uint8_t bytes[REPEATS_KEY_BYTES];
    MDB_val key = repeats_key(bytes, command->idempotency_hash.data, 0, 0), stored;
    int error = 0;

    int found = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
    while (found == 0 && error == 0 && memcmp(key.mv_data, bytes, IDEMPOTENCY_HASH_BYTES) == 0) {
        const uint8_t *record = stored.mv_data, *place = key.mv_data;
        bool is_item = stored.mv_size == REPEATS_ITEM_BYTES;
        if (!is_item && stored.mv_size != REPEATS_WAITER_BYTES)
            return E_CORRUPT;
        if (bytes_get_u64(record + stored.mv_size - 8) != command->body_hash)
            return E_KEY_REUSED;
        const uint64_t owner = bytes_get_key_u64(place + IDEMPOTENCY_HASH_BYTES);
        out->is_waiting |= !is_item && owner == queue->line;
        if (is_item && owner == queue->id) {
            uint8_t item_bytes[REPEATS_KEY_BYTES];
            MDB_val item = {sizeof(item_bytes), memcpy(item_bytes, key.mv_data, key.mv_size)};
            out->first_index = bytes_get_u64(record) & ~REPEATS_AGAIN;
            error = repeats_put(cacheq, context->txn, &item, out->first_index | REPEATS_AGAIN,
                                command->body_hash);
            if (out->count == LIMIT_BATCH_ITEMS)
                return E_CORRUPT;
            out->numbers[out->count++] = bytes_get_key_u64(item_bytes + REPEATS_KEY_BYTES - 8);
        }
        found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT);
    }
    return error != 0 || found == 0 || found == MDB_NOTFOUND
               ? error
               : map_error_unless_done("cursor", found);
}

int repeats_collect(const struct cacheq *cacheq, const struct apply_context *context,
                    const struct command *command, const struct queue_view *queue,
                    struct repeats_found *out)
{
    MDB_cursor *cursor;

    out->count = 0;
    out->is_waiting = false;
    int error =
        map_error_unless_done("cursor", mdb_cursor_open(context->txn, cacheq->taken, &cursor));
    if (error != 0)
        return error;
    error = repeats_walk(cacheq, context, command, queue, cursor, out);
    mdb_cursor_close(cursor);
    return error;
}

/* ---- a repeated pop that waits ---- */

/* Ends the pop that waits with the same key, and returns its place. */
static int repeats_replace(struct cacheq *cacheq, const struct apply_context *context,
                           struct queue_view *queue, const MDB_val *stored, uint64_t *number)
{
    const uint8_t *record = stored->mv_data;

    if (stored->mv_size != REPEATS_WAITER_BYTES || queue->waiters == 0)
        return E_CORRUPT;
    const struct waiter first = {.line = queue->line,
                                 .session = bytes_get_u64(record),
                                 .sequence = bytes_get_u64(record + 8),
                                 .number = bytes_get_u64(record + 16)};
    *number = first.number;
    queue->waiters--;
    (void)apply_finish(context, first.session, first.sequence, E_CONFLICT, slice_of(NULL, 0));
    return waiting_remove(&cacheq->waiting, context->txn, &first);
}

int repeats_wait(struct cacheq *cacheq, const struct apply_context *context,
                 const struct take_params *params, struct queue_view *queue, uint64_t *number)
{
    uint8_t key_bytes[REPEATS_KEY_BYTES];
    MDB_val key = repeats_key(key_bytes, params->idempotency_hash, queue->line, REPEATS_WAITER),
            stored;

    int found = mdb_get(context->txn, cacheq->taken, &key, &stored);
    int error = found == MDB_NOTFOUND ? 0 : map_error_unless_done("get", found);
    if (found == 0)
        error = repeats_replace(cacheq, context, queue, &stored, number);
    return error != 0 ? error : repeats_put_waiter(cacheq, context, queue->line, *number, params);
}

int repeats_put_waiter(const struct cacheq *cacheq, const struct apply_context *context,
                       uint64_t line, uint64_t number, const struct take_params *params)
{
    uint8_t key_bytes[REPEATS_KEY_BYTES], bytes[REPEATS_WAITER_BYTES];
    MDB_val key = repeats_key(key_bytes, params->idempotency_hash, line, REPEATS_WAITER);
    MDB_val stored = {sizeof(bytes), bytes};

    bytes_put_u64(bytes, context->session);
    bytes_put_u64(bytes + 8, context->sequence);
    bytes_put_u64(bytes + 16, number);
    bytes_put_u64(bytes + 24, params->body_hash);
    return map_put(context->txn, cacheq->taken, &key, &stored, 0);
}

int repeats_end_wait(const struct cacheq *cacheq, MDB_txn *txn, uint64_t line,
                     const struct take_params *params)
{
    return params->is_idempotent
               ? repeats_drop(cacheq, txn, line, REPEATS_WAITER, params->idempotency_hash)
               : 0;
}
