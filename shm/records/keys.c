/* keys.c - the layouts of keys and values in the maps, and scans over them.
 *
 * The functions are pure and work within a transaction. This node's own workers have written the
 * maps, so an invalid record is corruption, not bad input.
 */
#include "shm/records/keys.h"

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

/* ---- values ---- */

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

/* A place in the order of the scoped keys. One byte beyond the longest key is enough to compare any
 * text with any key. */
struct key_bound {
    size_t len; /* 0: above all keys of the map */
    uint8_t bytes[KEY_SCOPED_BYTES + 1];
};

static void key_bound_set(struct key_bound *bound, const struct scope *scope, struct slice text)
{
    bound->len = key_scoped(bound->bytes, scope, slice_cut(&text, LIMIT_KEY_BYTES));
    if (text.len > 0)
        bound->bytes[bound->len++] = *(const uint8_t *)text.data;
}

static bool key_is_below(struct slice key, const struct key_bound *bound)
{
    return bound->len == 0 || slice_compare(key, slice_of(bound->bytes, bound->len)) < 0;
}

/* An empty text is no bound. */
static void key_bound_lower(struct key_bound *high, const struct scope *scope, struct slice text)
{
    struct key_bound other;

    key_bound_set(&other, scope, text);
    if (text.len > 0 && key_is_below(slice_of(other.bytes, other.len), high))
        *high = other;
}

/* The keys of the range are those from low on that are below high. */
static void key_range_bounds(const struct key_range *range, const struct scope *scope,
                             struct key_bound *low, struct key_bound *high)
{
    const struct slice first =
        slice_compare(range->from, range->prefix) > 0 ? range->from : range->prefix;
    struct slice after = range->after;

    if (!range->is_reverse && after.len > 0 && slice_compare(after, first) >= 0) {
        low->len = key_scoped(low->bytes, scope, slice_cut(&after, LIMIT_KEY_BYTES));
        low->bytes[low->len++] = 0; /* the least text above it */
    } else {
        key_bound_set(low, scope, first);
    }

    key_bound_set(high, scope, range->prefix); /* raised below to follow all keys with the prefix */
    while (high->len > 0 && high->bytes[high->len - 1] == UINT8_MAX)
        high->len--;
    if (high->len > 0)
        high->bytes[high->len - 1]++;
    key_bound_lower(high, scope, range->to);
    if (range->is_reverse)
        key_bound_lower(high, scope, range->after);
}

/* Moves to the first key that is not below the bound, or in reverse to the last one that is. */
static int key_walk_begin(MDB_cursor *cursor, struct key_bound *bound, bool is_reverse,
                          MDB_val *key, MDB_val *stored)
{
    *key = (MDB_val){bound->len, bound->bytes};
    int found = bound->len > 0 ? mdb_cursor_get(cursor, key, stored, MDB_SET_RANGE) : MDB_NOTFOUND;
    if (is_reverse && (found == 0 || found == MDB_NOTFOUND))
        found = mdb_cursor_get(cursor, key, stored, found == 0 ? MDB_PREV : MDB_LAST);
    return map_error_of(found);
}

int key_scan_range(MDB_txn *txn, MDB_dbi database, const struct scope *scope,
                   const struct key_range *range, key_visit_fn *visit, void *arg)
{
    const MDB_cursor_op move = range->is_reverse ? MDB_PREV : MDB_NEXT;
    struct key_bound low, high;
    MDB_cursor *cursor;
    MDB_val key, stored = {0};

    key_range_bounds(range, scope, &low, &high);
    int error = map_error_of(mdb_cursor_open(txn, database, &cursor));
    if (error != 0)
        return error;
    error =
        key_walk_begin(cursor, range->is_reverse ? &high : &low, range->is_reverse, &key, &stored);
    while (error == 0) {
        struct slice found = slice_of(key.mv_data, key.mv_size);
        if (range->is_reverse ? key_is_below(found, &low) : !key_is_below(found, &high))
            break;
        slice_cut(&found, SCOPE_BYTES);
        error = visit(found, &stored, arg);
        if (error == 0)
            error = map_error_of(mdb_cursor_get(cursor, &key, &stored, move));
    }
    mdb_cursor_close(cursor);
    return error == E_NOT_FOUND || error == E_CLOSED ? 0 : error;
}

int key_scan(MDB_txn *txn, MDB_dbi database, const struct scope *scope, struct slice prefix,
             struct slice after, key_visit_fn *visit, void *arg)
{
    const struct key_range range = {.prefix = prefix, .after = after};

    return key_scan_range(txn, database, scope, &range, visit, arg);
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

int key_next_scope(MDB_txn *txn, MDB_dbi database, const struct scope *after, struct scope *out)
{
    uint8_t beyond[KEY_SCOPED_BYTES + 1]; /* follows every key of that scope */
    MDB_val key = {sizeof(beyond), beyond}, stored;

    memset(beyond, 0xff, sizeof(beyond));
    if (after != NULL)
        memcpy(beyond, after->id, SCOPE_BYTES);
    int error = key_seek(txn, database, after != NULL ? MDB_SET_RANGE : MDB_FIRST, &key, &stored);
    if (error != 0)
        return error;
    if (key.mv_size < SCOPE_BYTES)
        return E_CORRUPT;
    memcpy(out->id, key.mv_data, SCOPE_BYTES);
    return 0;
}

struct value_walk {
    value_visit_fn *visit;
    void *arg;
};

static int value_walk_visit(struct slice key, const MDB_val *stored, void *arg)
{
    const struct value_walk *walk = arg;
    struct value_view view;

    int error = value_view_of(stored, &view);
    if (error != 0)
        return error;
    return walk->visit(key, &view, walk->arg) ? 0 : E_CLOSED;
}

int value_scan(MDB_txn *txn, MDB_dbi values, const struct scope *scope,
               const struct key_range *range, value_visit_fn *visit, void *arg)
{
    struct value_walk walk = {visit, arg};

    return key_scan_range(txn, values, scope, range, value_walk_visit, &walk);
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

/* ---- atomics ---- */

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

int atomic_scan(MDB_txn *txn, MDB_dbi atomics, const struct scope *scope,
                const struct key_range *range, atomic_visit_fn *visit, void *arg)
{
    struct atomic_walk walk = {visit, arg};

    return key_scan_range(txn, atomics, scope, range, atomic_walk_visit, &walk);
}

int atomic_put(MDB_txn *txn, MDB_dbi atomics, const struct scope *scope, struct slice key,
               const struct atomic_view *atomic)
{
    uint8_t bytes[KEYS_NUMBER_BYTES];

    bytes_put_u64(bytes, (uint64_t)atomic->value);
    const struct value_view view = {slice_of(bytes, sizeof(bytes)), atomic->index};
    return value_put(txn, atomics, scope, key, &view, false);
}
