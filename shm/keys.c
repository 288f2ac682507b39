/* keys.c - the layouts of keys and values in the maps, and scans over them.
 *
 * The functions are pure and work within a transaction. This node's own workers have written the
 * maps, so an invalid record is corruption, not bad input.
 */
#include "shm/keys.h"

#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define KEYS_INDEX_BYTES 8
#define KEYS_NUMBER_BYTES 8

size_t key_scoped(uint8_t out[KEY_SCOPED_BYTES], const struct scope *scope, struct slice key)
{
    CHECK(key.len <= LIMIT_KEY_BYTES);
    memcpy(out, scope->id, SCOPE_BYTES);
    if (key.len > 0)
        memcpy(out + SCOPE_BYTES, key.data, key.len);
    return SCOPE_BYTES + key.len;
}

/* --- values ------------------------------------------------------------------------------------
 */

static int value_view_of(const MDB_val *stored, struct value_view *out)
{
    if (stored->mv_size < KEYS_INDEX_BYTES)
        return E_CORRUPT;
    out->index = bytes_get_u64(stored->mv_data);
    out->data = slice_of((const uint8_t *)stored->mv_data + KEYS_INDEX_BYTES,
                         stored->mv_size - KEYS_INDEX_BYTES);
    return 0;
}

int key_find(MDB_txn *txn, MDB_dbi database, const struct scope *scope, struct slice key,
             MDB_val *stored)
{
    uint8_t bytes[KEY_SCOPED_BYTES];

    if (key.len == 0 || key.len > LIMIT_KEY_BYTES)
        return E_NOT_FOUND;
    MDB_val wanted = {key_scoped(bytes, scope, key), bytes};
    return map_error_of(mdb_get(txn, database, &wanted, stored));
}

int value_get(MDB_txn *txn, MDB_dbi values, const struct scope *scope, struct slice key,
              struct value_view *out)
{
    MDB_val stored;

    int error = key_find(txn, values, scope, key, &stored);
    return error != 0 ? error : value_view_of(&stored, out);
}

static bool key_starts_with(const MDB_val *key, const uint8_t *prefix, size_t prefix_len)
{
    return key->mv_size >= prefix_len && memcmp(key->mv_data, prefix, prefix_len) == 0;
}

/* Compares like LMDB: first the bytes, then the length. */
static int slice_order(struct slice a, struct slice b)
{
    size_t common = a.len < b.len ? a.len : b.len;
    int order = common > 0 ? memcmp(a.data, b.data, common) : 0;

    return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

/* Visits keys from the cursor's position until the prefix ends or visit stops. It compares the
 * prefix each time, because a prefix of 0xff bytes has no upper bound to seek to. */
static int key_walk(MDB_cursor *cursor, MDB_val *key, MDB_val *stored, const MDB_val *prefix,
                    key_visit_fn *visit, void *arg)
{
    int error = 0;

    while (error == 0 && key_starts_with(key, prefix->mv_data, prefix->mv_size)) {
        error =
            visit(slice_of((const uint8_t *)key->mv_data + SCOPE_BYTES, key->mv_size - SCOPE_BYTES),
                  stored, arg);
        if (error == 0)
            error = map_error_of(mdb_cursor_get(cursor, key, stored, MDB_NEXT));
    }
    return error == E_CLOSED ? 0 : error;
}

int key_scan(MDB_txn *txn, MDB_dbi database, const struct scope *scope, struct slice prefix,
             struct slice after, key_visit_fn *visit, void *arg)
{
    uint8_t prefix_bytes[KEY_SCOPED_BYTES], start_bytes[KEY_SCOPED_BYTES];
    MDB_cursor *cursor;
    MDB_val stored;

    /* Keys are not longer than this, so none starts with such a prefix or follows such a key within
     * it. */
    if (prefix.len > LIMIT_KEY_BYTES)
        return 0;
    if (after.len > LIMIT_KEY_BYTES)
        after.len = LIMIT_KEY_BYTES;
    const MDB_val scoped_prefix = {key_scoped(prefix_bytes, scope, prefix), prefix_bytes};
    bool resumes = after.len > 0 && slice_order(after, prefix) >= 0;
    MDB_val start = {key_scoped(start_bytes, scope, resumes ? after : prefix), start_bytes};
    MDB_val key = start;

    int error = map_error_of(mdb_cursor_open(txn, database, &cursor));
    if (error != 0)
        return error;
    error = map_error_of(mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE));
    if (error == 0 && resumes && key.mv_size == start.mv_size &&
        memcmp(key.mv_data, start_bytes, key.mv_size) == 0)
        error = map_error_of(mdb_cursor_get(cursor, &key, &stored, MDB_NEXT));
    if (error == 0)
        error = key_walk(cursor, &key, &stored, &scoped_prefix, visit, arg);
    mdb_cursor_close(cursor);
    return error == E_NOT_FOUND ? 0 : error;
}

int key_seek(MDB_txn *txn, MDB_dbi database, MDB_cursor_op where, MDB_val *key, MDB_val *stored)
{
    MDB_cursor *cursor;

    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, database, &cursor));
    if (error != 0)
        return error;
    int found = mdb_cursor_get(cursor, key, stored, where);
    mdb_cursor_close(cursor);
    return found == MDB_NOTFOUND ? E_NOT_FOUND : map_error_unless_done("cursor", found);
}

struct value_walk {
    uint64_t offset;
    value_visit_fn *visit;
    void *arg;
};

static int value_walk_visit(struct slice key, const MDB_val *stored, void *arg)
{
    struct value_walk *walk = arg;
    struct value_view view;

    if (walk->offset > 0) {
        walk->offset--;
        return 0;
    }
    int error = value_view_of(stored, &view);
    if (error != 0)
        return error;
    return walk->visit(key, &view, walk->arg) ? 0 : E_CLOSED;
}

int value_scan(MDB_txn *txn, MDB_dbi values, const struct scope *scope, struct slice prefix,
               struct slice after, uint64_t offset, value_visit_fn *visit, void *arg)
{
    struct value_walk walk = {.offset = offset, .visit = visit, .arg = arg};

    return key_scan(txn, values, scope, prefix, after, value_walk_visit, &walk);
}

size_t value_stored_len(size_t len)
{
    return KEYS_INDEX_BYTES + len;
}

int value_put(MDB_txn *txn, MDB_dbi values, const struct scope *scope, struct slice key,
              const struct value_view *value, bool only_new)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val where = {key_scoped(bytes, scope, key), bytes};
    MDB_val stored = {value_stored_len(value->data.len), NULL};

    int error =
        map_put(txn, values, &where, &stored, MDB_RESERVE | (only_new ? MDB_NOOVERWRITE : 0));
    if (error != 0)
        return error;
    bytes_put_u64(stored.mv_data, value->index);
    if (value->data.len > 0)
        memcpy((uint8_t *)stored.mv_data + KEYS_INDEX_BYTES, value->data.data, value->data.len);
    return 0;
}

/* --- atomics -----------------------------------------------------------------------------------
 */

static int atomic_view_of(const struct value_view *value, struct atomic_view *out)
{
    if (value->data.len != KEYS_NUMBER_BYTES)
        return E_CORRUPT;
    out->value = (int64_t)bytes_get_u64(value->data.data);
    out->index = value->index;
    return 0;
}

int atomic_get(MDB_txn *txn, MDB_dbi atomics, const struct scope *scope, struct slice key,
               struct atomic_view *out)
{
    struct value_view value;

    int error = value_get(txn, atomics, scope, key, &value);
    return error != 0 ? error : atomic_view_of(&value, out);
}

struct atomic_walk {
    atomic_visit_fn *visit;
    void *arg;
};

static int atomic_walk_visit(struct slice key, const MDB_val *stored, void *arg)
{
    const struct atomic_walk *walk = arg;
    struct value_view value;
    struct atomic_view atomic;

    int error = value_view_of(stored, &value);
    if (error == 0)
        error = atomic_view_of(&value, &atomic);
    if (error != 0)
        return error;
    return walk->visit(key, &atomic, walk->arg) ? 0 : E_CLOSED;
}

int atomic_scan(MDB_txn *txn, MDB_dbi atomics, const struct scope *scope, struct slice prefix,
                struct slice after, atomic_visit_fn *visit, void *arg)
{
    struct atomic_walk walk = {visit, arg};

    return key_scan(txn, atomics, scope, prefix, after, atomic_walk_visit, &walk);
}

int atomic_put(MDB_txn *txn, MDB_dbi atomics, const struct scope *scope, struct slice key,
               const struct atomic_view *atomic)
{
    uint8_t bytes[KEYS_NUMBER_BYTES];

    bytes_put_u64(bytes, (uint64_t)atomic->value);
    const struct value_view view = {slice_of(bytes, sizeof(bytes)), atomic->index};
    return value_put(txn, atomics, scope, key, &view, false);
}
