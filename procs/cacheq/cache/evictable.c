/* evictable.c - the records of the databases "evictable" and "evictable_ranks". */
#include "procs/cacheq/cache/evictable.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "procs/cacheq/small_scopes.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define EVICTABLE_HEAD_BYTES (SCOPE_BYTES + 8) /* key prefix: scope and order */
#define EVICTABLE_KEY_BYTES (EVICTABLE_HEAD_BYTES + LIMIT_KEY_BYTES)
#define EVICTABLE_RANK_BYTES (8 + SCOPE_BYTES)

/* ---- the sums of scopes ---- */

static MDB_val evictable_rank_key(uint8_t bytes[EVICTABLE_RANK_BYTES], uint64_t sum,
                                  const struct scope *scope)
{
    bytes_put_key_u64(bytes, sum);
    memcpy(bytes + sizeof(sum), scope->id, SCOPE_BYTES);
    return (MDB_val){EVICTABLE_RANK_BYTES, bytes};
}

/* Changes the sum of the key's scope, and its rank. A scope whose sum is 0 has no records. */
static int evictable_count(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t added,
                           uint64_t removed)
{
    uint8_t rank_bytes[EVICTABLE_RANK_BYTES], sum_bytes[8];
    struct scope scope;
    MDB_val where = {SCOPE_BYTES, scope.id}, stored = {sizeof(sum_bytes), sum_bytes};
    MDB_val nothing = {0, NULL};
    uint64_t sum;

    memcpy(scope.id, key->mv_data, SCOPE_BYTES);
    int error = cache_evictable_sum(txn, cacheq->evictable, &scope, &sum);
    MDB_val rank = evictable_rank_key(rank_bytes, sum, &scope);
    if (error == 0 && sum > 0)
        error = map_delete(txn, cacheq->evictable_ranks, &rank);
    if (error != 0 || removed > sum)
        return error != 0 ? error : E_CORRUPT;
    sum = sum + added - removed;
    bytes_put_u64(sum_bytes, sum);
    rank = evictable_rank_key(rank_bytes, sum, &scope);
    error = sum > 0 ? map_put(txn, cacheq->evictable, &where, &stored, 0)
                    : map_delete(txn, cacheq->evictable, &where);
    if (error == 0 && sum > 0)
        error = map_put(txn, cacheq->evictable_ranks, &rank, &nothing, 0);
    return error != 0
               ? error
               : small_scopes_on_change(cacheq, txn, &scope, (int64_t)removed - (int64_t)added);
}

/* ---- entries ---- */

uint64_t evictable_surcharge(size_t key_len)
{
    return key_len > EVICTABLE_FREE_KEY_BYTES ? 2 * (key_len - EVICTABLE_FREE_KEY_BYTES) : 0;
}

static MDB_val evictable_key(uint8_t bytes[EVICTABLE_KEY_BYTES], const MDB_val *key, uint64_t order)
{
    const size_t name_len = key->mv_size - SCOPE_BYTES;

    memcpy(bytes, key->mv_data, SCOPE_BYTES);
    bytes_put_key_u64(bytes + SCOPE_BYTES, order);
    memcpy(bytes + EVICTABLE_HEAD_BYTES, (const uint8_t *)key->mv_data + SCOPE_BYTES, name_len);
    return (MDB_val){EVICTABLE_HEAD_BYTES + name_len, bytes};
}

int evictable_add(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t order,
                  uint64_t cost)
{
    uint8_t bytes[EVICTABLE_KEY_BYTES];
    MDB_val where = evictable_key(bytes, key, order), nothing = {0, NULL};
    const uint64_t surcharge = evictable_surcharge(key->mv_size - SCOPE_BYTES);

    cacheq->used_bytes += surcharge;
    cacheq->evictable_bytes += cost + surcharge;
    int error = map_put(txn, cacheq->evictable, &where, &nothing, 0);
    return error != 0 ? error : evictable_count(cacheq, txn, key, cost, 0);
}

int evictable_drop(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t order,
                   uint64_t cost)
{
    uint8_t bytes[EVICTABLE_KEY_BYTES];
    MDB_val where = evictable_key(bytes, key, order);
    const uint64_t surcharge = evictable_surcharge(key->mv_size - SCOPE_BYTES);

    if (cost + surcharge > cacheq->evictable_bytes)
        return E_CORRUPT;
    cacheq->evictable_bytes -= cost + surcharge;
    int error = cacheq_give_back(cacheq, surcharge);
    if (error == 0)
        error = map_delete(txn, cacheq->evictable, &where);
    return error != 0 ? error : evictable_count(cacheq, txn, key, 0, cost);
}

static int evictable_first_of(const struct cacheq *cacheq, MDB_txn *txn, const struct scope *scope,
                              uint64_t spared_order, uint8_t bytes[KEY_SCOPED_BYTES], MDB_val *key)
{
    uint8_t start[EVICTABLE_HEAD_BYTES] = {0}; /* sorts after the scope's sum */
    MDB_val record = {sizeof(start), start}, nothing;

    memcpy(start, scope->id, SCOPE_BYTES);
    int error = key_seek(txn, cacheq->evictable, MDB_SET_RANGE, &record, &nothing);
    if (error != 0 || memcmp(record.mv_data, scope->id, SCOPE_BYTES) != 0)
        return error != 0 ? error : E_NOT_FOUND;
    if (record.mv_size <= EVICTABLE_HEAD_BYTES || record.mv_size > EVICTABLE_KEY_BYTES)
        return E_CORRUPT;
    if (bytes_get_key_u64((const uint8_t *)record.mv_data + SCOPE_BYTES) == spared_order)
        return E_NOT_FOUND;
    const struct slice name = slice_of((const uint8_t *)record.mv_data + EVICTABLE_HEAD_BYTES,
                                       record.mv_size - EVICTABLE_HEAD_BYTES);
    *key = (MDB_val){key_scoped(bytes, scope, name), bytes};
    return 0;
}

/* The loop takes a second step only if the largest scope has nothing but the newest entry. */
int evictable_first(const struct cacheq *cacheq, MDB_txn *txn, const struct scope *scope,
                    uint8_t bytes[KEY_SCOPED_BYTES], MDB_val *key)
{
    MDB_cursor *cursor;
    MDB_val rank, nothing;
    struct scope largest;
    int found;

    if (scope != NULL)
        return evictable_first_of(cacheq, txn, scope, 0, bytes, key);
    int error =
        map_error_unless_done("cursor", mdb_cursor_open(txn, cacheq->evictable_ranks, &cursor));
    if (error != 0)
        return error;
    error = E_NOT_FOUND;
    while (error == E_NOT_FOUND &&
           (found = mdb_cursor_get(cursor, &rank, &nothing, MDB_PREV)) != MDB_NOTFOUND) {
        if (found != 0 || rank.mv_size != EVICTABLE_RANK_BYTES) {
            error = found != 0 ? map_error_unless_done("cursor", found) : E_CORRUPT;
            break;
        }
        memcpy(largest.id, (const uint8_t *)rank.mv_data + sizeof(uint64_t), SCOPE_BYTES);
        error =
            evictable_first_of(cacheq, txn, &largest, cacheq->applying.newest_order, bytes, key);
    }
    mdb_cursor_close(cursor);
    return error;
}
