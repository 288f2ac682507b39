/* change.c - makes changes of the records of a map, and JSON of changes. */
#include "procs/gateway/watch/change.h"

#include "base/bytes.h"
#include "base/error.h"
#include "procs/gateway/json/write.h"
#include "shm/records/volatile.h"

#define CHANGE_INDEX_BYTES 8 /* size of the index before each value and atomic */

/* ---- records ---- */

MDB_dbi change_database(const struct map *map, enum change_of of)
{
    return map_database(map, of == CHANGE_OF_VALUES    ? MAP_VALUES_DB
                             : of == CHANGE_OF_ATOMICS ? MAP_ATOMICS
                                                       : MAP_CACHE);
}

static int change_of_cache(struct change *change, const MDB_val *stored, uint64_t now_ms)
{
    struct cache_view entry;
    int error = cache_view_of(stored, &entry);
    if (error != 0)
        return error;
    change->kind = entry.deadline_ms > now_ms ? CHANGE_SET : CHANGE_EXPIRED;
    change->index = 0;
    change->value = entry.data;
    change->deadline_ms = entry.deadline_ms;
    return 0;
}

int change_of_record(struct change *change, const MDB_val *stored, uint64_t now_ms)
{
    if (change->of == CHANGE_OF_CACHE)
        return change_of_cache(change, stored, now_ms);
    if (stored->mv_size < CHANGE_INDEX_BYTES)
        return E_CORRUPT;
    change->kind = CHANGE_SET;
    change->index = bytes_get_u64(stored->mv_data);
    change->value = slice_of((const uint8_t *)stored->mv_data + CHANGE_INDEX_BYTES,
                             stored->mv_size - CHANGE_INDEX_BYTES);
    change->deadline_ms = 0;
    return 0;
}

int change_find(const struct map *map, MDB_txn *txn, struct change *change, uint64_t now_ms)
{
    MDB_val stored;
    int error =
        key_find(txn, change_database(map, change->of), &change->scope, change->key, &stored);
    if (error == 0)
        return change_of_record(change, &stored, now_ms);
    change->kind = CHANGE_DELETED;
    change->index = 0;
    change->value = slice_of(NULL, 0);
    change->deadline_ms = 0;
    return error == E_NOT_FOUND ? 0 : error;
}

/* A cache entry has a part of its index in its due. */
static bool change_is_of(const struct change *found, const MDB_val *stored,
                         const struct change *change)
{
    return change->of == CHANGE_OF_CACHE ? (bytes_get_u64(stored->mv_data) & ~CACHE_EVICTABLE) ==
                                               cache_due(change->deadline_ms, change->index)
                                         : found->index == change->index;
}

int change_complete(const struct map *map, MDB_txn *txn, struct change *change)
{
    struct change found = *change;
    MDB_val stored;
    int error =
        key_find(txn, change_database(map, change->of), &change->scope, change->key, &stored);
    if (error == 0)
        error = change_of_record(&found, &stored, 0);
    if (error == 0 && !change_is_of(&found, &stored, change))
        error = E_NOT_FOUND;
    if (error != 0)
        return error;
    change->kind = CHANGE_SET;
    change->value = found.value;
    return 0;
}

/* ---- JSON ---- */

/* Writes the same members as /atomic/get, /get and /cache/get. */
static int change_json_put_set(struct buf *out, const struct change *change, bool with_values,
                               uint64_t now_ms)
{
    if (with_values && change->of == CHANGE_OF_ATOMICS) {
        if (change->value.len != sizeof(uint64_t))
            return E_CORRUPT;
        json_put_counter(out, (int64_t)bytes_get_u64(change->value.data));
    } else if (with_values) {
        json_put_value(out, "value", change->value);
    }
    if (change->of == CHANGE_OF_CACHE)
        json_put_seconds(out, "ttl",
                         change->deadline_ms > now_ms ? change->deadline_ms - now_ms : 0);
    return 0;
}

int change_json_add(struct buf *out, const struct change *change, bool with_values, uint64_t now_ms)
{
    int error = 0;
    json_open_object(out, NULL);
    json_put_string(out, "key", change->key);
    if (change->kind == CHANGE_SET)
        error = change_json_put_set(out, change, with_values, now_ms);
    else
        json_put_bool(out, "deleted", true);
    if (change->kind == CHANGE_EXPIRED)
        json_put_bool(out, "expired", true);
    if (change->is_eviction)
        json_put_bool(out, "evicted", true);
    json_close_object(out);
    return error != 0 ? error : out->error;
}

int change_json_frame(struct buf *out, enum change_json_head head, uint64_t index,
                      struct slice changes)
{
    buf_clear(out);
    json_begin(out);
    if (head == CHANGE_JSON_INDEX)
        json_put_uint(out, "index", index);
    else if (head == CHANGE_JSON_RESET)
        json_put_bool(out, "reset", true);
    json_open_array(out, "changes");
    json_put_raw(out, NULL, changes);
    json_close_array(out);
    return json_end(out);
}
