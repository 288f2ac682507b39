/* entries.c - an entry is a record in "cache" and one in "deadlines", which change together. An
 * evictable one also has a record in "evictable". */
#include "procs/cacheq/cache/entries.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/version.h"
#include "procs/cacheq/cache/evictable.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define EXPIRY_DUE_BYTES 8
#define EXPIRY_KEY_BYTES (EXPIRY_DUE_BYTES + KEY_SCOPED_BYTES)
#define ENTRIES_BY_WRITE (1ull << 63) /* marks an eviction order that is not a due */

/* ---- deadlines ---- */

static MDB_val expiry_key(uint8_t bytes[EXPIRY_KEY_BYTES], uint64_t due, const MDB_val *key)
{
    bytes_put_key_u64(bytes, due);
    memcpy(bytes + EXPIRY_DUE_BYTES, key->mv_data, key->mv_size);
    return (MDB_val){EXPIRY_DUE_BYTES + key->mv_size, bytes};
}

/* Reads the due and the entry's key from a record of "deadlines". E_CORRUPT: it is invalid. */
static int expiry_read(const MDB_val *record, uint64_t *due, MDB_val *key)
{
    if (record->mv_size <= EXPIRY_DUE_BYTES + SCOPE_BYTES || record->mv_size > EXPIRY_KEY_BYTES)
        return E_CORRUPT;
    *due = bytes_get_key_u64(record->mv_data);
    *key = (MDB_val){record->mv_size - EXPIRY_DUE_BYTES,
                     (uint8_t *)record->mv_data + EXPIRY_DUE_BYTES};
    return 0;
}

/* Reads the due of the first or last record. Returns E_NOT_FOUND if there is none. */
static int expiry_at(const struct cacheq *cacheq, MDB_txn *txn, MDB_cursor_op end, uint64_t *due)
{
    MDB_val record, nothing, key;

    int error = key_seek(txn, cacheq->deadlines, end, &record, &nothing);
    return error != 0 ? error : expiry_read(&record, due, &key);
}

int entries_load(struct cacheq *cacheq, MDB_txn *txn)
{
    uint64_t due;

    cacheq->earliest_ms = UINT64_MAX;
    int error = expiry_at(cacheq, txn, MDB_FIRST, &due);
    if (error == 0) {
        cacheq->earliest_ms = cache_due_deadline_ms(due);
        error = expiry_at(cacheq, txn, MDB_LAST, &cacheq->latest_due);
    }
    return error == E_NOT_FOUND ? 0 : error;
}

/* Most entries of a cache have the same TTL, so their deadlines arrive in order. With MDB_APPEND,
 * LMDB then fills its pages instead of leaving them half empty. */
static int expiry_add(struct cacheq *cacheq, MDB_txn *txn, uint64_t due, uint64_t order,
                      const MDB_val *key)
{
    uint8_t bytes[EXPIRY_KEY_BYTES], order_bytes[sizeof(order)];
    MDB_val where = expiry_key(bytes, due, key);
    MDB_val stored = {order != due ? sizeof(order_bytes) : 0, order_bytes};
    unsigned flags = due > cacheq->latest_due ? MDB_APPEND : 0;
    uint64_t deadline_ms = cache_due_deadline_ms(due);

    if (deadline_ms < cacheq->earliest_ms)
        cacheq->earliest_ms = deadline_ms;
    if (due > cacheq->latest_due)
        cacheq->latest_due = due;
    bytes_put_u64(order_bytes, order);
    return map_put(txn, cacheq->deadlines, &where, &stored, flags);
}

static int expiry_drop(struct cacheq *cacheq, MDB_txn *txn, uint64_t due, const MDB_val *key)
{
    uint8_t bytes[EXPIRY_KEY_BYTES];
    MDB_val where = expiry_key(bytes, due, key);

    return map_delete(txn, cacheq->deadlines, &where);
}

/* ---- entries ---- */

uint64_t entries_cost(size_t key_len, size_t value_len)
{
    return key_len + value_len + CACHE_ENTRY_BYTES;
}

static uint64_t entries_cost_of(const MDB_val *key, const struct cache_view *view)
{
    return entries_cost(key->mv_size - SCOPE_BYTES, view->data.len);
}

int entries_lookup(const struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key,
                   struct entries_record *old)
{
    MDB_val wanted = *key, stored;
    struct cache_view view;

    *old = (struct entries_record){0};
    int found = mdb_get(txn, cacheq->cache, &wanted, &stored);
    if (found == MDB_NOTFOUND)
        return 0;
    int error = map_error_unless_done("get", found);
    if (error == 0)
        error = cache_view_of(&stored, &view);
    if (error == 0)
        *old = (struct entries_record){
            true,     view.is_evictable, view.due, view.deadline_ms, entries_cost_of(key, &view),
            view.data};
    return error;
}

/* Takes an entry out of "evictable". Its record in "deadlines" must still exist. */
static int entries_unlist(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t due,
                          uint64_t cost)
{
    uint8_t bytes[EXPIRY_KEY_BYTES];
    MDB_val where = expiry_key(bytes, due, key), stored;

    int error = map_error_unless_done("get", mdb_get(txn, cacheq->deadlines, &where, &stored));
    if (error != 0)
        return error;
    const uint64_t order = stored.mv_size == sizeof(uint64_t) ? bytes_get_u64(stored.mv_data) : due;
    return evictable_drop(cacheq, txn, key, order, cost);
}

/* Removes an entry, but not its deadline. The cursor belongs to "cache". Returns E_NOT_FOUND if
 * there is no entry. */
static int entries_erase(struct cacheq *cacheq, MDB_cursor *cursor, const MDB_val *key,
                         uint64_t *due)
{
    MDB_val where = *key, stored;
    struct cache_view view;

    int found = mdb_cursor_get(cursor, &where, &stored, MDB_SET);
    if (found == MDB_NOTFOUND)
        return E_NOT_FOUND;
    int error = map_error_unless_done("cursor", found);
    if (error == 0)
        error = cache_view_of(&stored, &view);
    if (error == 0)
        error = cacheq_give_back(cacheq, entries_cost_of(key, &view));
    if (error == 0 && view.is_evictable)
        error = entries_unlist(cacheq, mdb_cursor_txn(cursor), key, view.due,
                               entries_cost_of(key, &view));
    if (error != 0)
        return error;
    *due = view.due;
    return map_delete_at(cursor);
}

int entries_remove(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t *due)
{
    MDB_cursor *cursor;

    *due = 0;
    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, cacheq->cache, &cursor));
    if (error != 0)
        return error;
    error = entries_erase(cacheq, cursor, key, due);
    mdb_cursor_close(cursor);
    if (error == E_NOT_FOUND)
        return 0;
    return error != 0 ? error : expiry_drop(cacheq, txn, *due, key);
}

static struct change entries_change(enum change_kind kind, const MDB_val *key)
{
    const uint8_t *bytes = key->mv_data;
    struct change change = {.of = CHANGE_OF_CACHE,
                            .kind = kind,
                            .key = slice_of(bytes + SCOPE_BYTES, key->mv_size - SCOPE_BYTES)};

    memcpy(change.scope.id, bytes, SCOPE_BYTES);
    return change;
}

int entries_changed(const struct apply_context *context, enum change_kind kind, const MDB_val *key,
                    struct slice value, uint64_t due)
{
    struct change change = entries_change(kind, key);

    change.value = value;
    change.deadline_ms = kind != CHANGE_DELETED ? cache_due_deadline_ms(due) : 0;
    return apply_report_change(context, &change);
}

int entries_release(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key,
                    const struct entries_record *old)
{
    int error = cacheq_give_back(cacheq, old->cost);

    if (error == 0 && old->is_evictable)
        error = entries_unlist(cacheq, txn, key, old->due, old->cost);
    if (error == 0 && old->exists)
        error = expiry_drop(cacheq, txn, old->due, key);
    return error;
}

int entries_put(struct cacheq *cacheq, const struct apply_context *context,
                const struct command *command, MDB_val *key, bool is_evictable)
{
    MDB_val stored = {CACHE_HEAD_BYTES + command->value.len, NULL};
    const uint64_t due = cache_due(context->stamp_ms + command->ttl_ms, context->index);
    const uint64_t cost = entries_cost(command->key.len, command->value.len);

    int error = map_put(context->txn, cacheq->cache, key, &stored, MDB_RESERVE);
    if (error != 0)
        return error;
    uint8_t *bytes = stored.mv_data;
    bytes_put_u64(bytes, due | (is_evictable ? CACHE_EVICTABLE : 0));
    if (command->value.len > 0)
        memcpy(bytes + CACHE_HEAD_BYTES, command->value.data, command->value.len);
    cacheq->used_bytes += cost;
    uint64_t order = due;
    if (is_evictable && context->level >= LAST_WRITE_LEVEL)
        order = cacheq->applying.newest_order = ENTRIES_BY_WRITE | ++cacheq->evictable_writes;
    error = expiry_add(cacheq, context->txn, due, order, key);
    if (error == 0 && is_evictable)
        error = evictable_add(cacheq, context->txn, key, order, cost);
    return error != 0 ? error : entries_changed(context, CHANGE_SET, key, command->value, due);
}

int entries_evict(struct cacheq *cacheq, const struct apply_context *context,
                  const struct scope *scope)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val key;
    uint64_t due;

    int error = evictable_first(cacheq, context->txn, scope, bytes, &key);
    if (error == 0)
        error = entries_remove(cacheq, context->txn, &key, &due);
    if (error != 0 || due == 0)
        return error != 0 ? error : E_CORRUPT;
    if (cache_due_deadline_ms(due) <= context->stamp_ms)
        return entries_changed(context, CHANGE_EXPIRED, &key, slice_of(NULL, 0), due);
    struct change change = entries_change(CHANGE_DELETED, &key);
    change.is_eviction = true;
    cacheq->evictions++;
    return apply_report_change(context, &change);
}

/* ---- expiry ---- */

/* Removes the first record and its entry if the entry is due and more than enough_bytes are used.
 * Returns E_NOT_FOUND if there is nothing more to remove. */
static int expiry_remove_first(struct cacheq *cacheq, const struct apply_context *context,
                               MDB_cursor *deadlines, MDB_cursor *cache, uint64_t enough_bytes)
{
    MDB_val record, nothing, key;
    uint8_t bytes[KEY_SCOPED_BYTES];
    uint64_t due, entry_due;

    int found = mdb_cursor_get(deadlines, &record, &nothing, MDB_FIRST);
    if (found == MDB_NOTFOUND) {
        cacheq->earliest_ms = UINT64_MAX;
        return E_NOT_FOUND;
    }
    int error = map_error_unless_done("cursor", found);
    if (error == 0)
        error = expiry_read(&record, &due, &key);
    if (error != 0)
        return error;
    cacheq->earliest_ms = cache_due_deadline_ms(due);
    if (cacheq->earliest_ms > context->stamp_ms || cacheq->used_bytes <= enough_bytes)
        return E_NOT_FOUND;
    memcpy(bytes, key.mv_data, key.mv_size);
    key.mv_data = bytes;
    error = entries_erase(cacheq, cache, &key, &entry_due);
    if (error == E_NOT_FOUND || (error == 0 && entry_due != due))
        return E_CORRUPT; /* a deadline without its entry */
    if (error == 0)
        error = map_delete_at(deadlines);
    return error != 0
               ? error
               : entries_changed(context, CHANGE_EXPIRED, &key, slice_of(NULL, 0), entry_due);
}

/* Thanks to earliest_ms, this reads nothing if no entry is due. */
int entries_expire(struct cacheq *cacheq, const struct apply_context *context, unsigned limit,
                   uint64_t enough_bytes, unsigned *removed)
{
    MDB_cursor *deadlines, *cache;

    if (cacheq->earliest_ms > context->stamp_ms)
        return 0;
    int error = map_error_unless_done("cursor",
                                      mdb_cursor_open(context->txn, cacheq->deadlines, &deadlines));
    if (error != 0)
        return error;
    error = map_error_unless_done("cursor", mdb_cursor_open(context->txn, cacheq->cache, &cache));
    if (error != 0) {
        mdb_cursor_close(deadlines);
        return error;
    }
    while (error == 0 && *removed < limit) {
        error = expiry_remove_first(cacheq, context, deadlines, cache, enough_bytes);
        if (error == 0)
            ++*removed;
    }
    mdb_cursor_close(cache);
    mdb_cursor_close(deadlines);
    return error == E_NOT_FOUND ? 0 : error;
}
