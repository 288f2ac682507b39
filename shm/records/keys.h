/* keys.h - the databases of the maps and the layouts of their keys and values, with functions to
 * read them and, for the worker that owns a map, to write them. Numbers are big-endian in keys, so
 * that LMDB sorts them as numbers, and little-endian in values.
 *
 *   values.mdb
 *     meta      text name                   -> see map.h and procs/worker/apply/applier.h
 *     sessions  see procs/worker/apply/sessions.h (only for the writer)
 *     pieces    see procs/worker/apply/pieces.h (only for the writer)
 *     keyed     see procs/worker/apply/idempotency.h (only for the writer)
 *     slots     and their indexes, see procs/worker/apply/slots.h (only for the writer)
 *     refusals  see procs/worker/apply/outcomes.h (only for the writer)
 *     values    scope(16) key(1..480)       -> index(8) bytes       index: the write that set it
 *     apikeys   and their indexes, see shm/records/apikeys.h
 *     doomed    scope(16)                   -> index(8) stamp_ms(8) steps(8) is_empty(8)
 *               scopes of deleted API keys, see procs/worker/apply/deleted_scopes.h (only for the
 *               writer)
 *     atomics   scope(16) key               -> index(8) number(8)
 *               locks, see shm/records/locks.h; blobs, see shm/records/blobs.h
 *     changes   see shm/records/changes.h
 *     quotas    see shm/records/quota.h; the other maps have it, too
 *   volatile.mdb
 *     meta, sessions, pieces, keyed, slots, refusals, doomed, changes as above;
 *     the rest see shm/records/volatile.h, shm/records/queue_batches.h,
 *              shm/records/queue_runs.h and shm/records/queue_groups.h
 *   events.mdb
 *     meta, sessions, pieces, keyed, slots, refusals, doomed as above;
 *     the rest see shm/records/ring.h and shm/records/queue_groups.h
 */
#ifndef INSI_SHM_KEYS_H
#define INSI_SHM_KEYS_H

#include <stdint.h>

#include <lmdb.h>

#include "base/hash.h"
#include "base/limits.h"
#include "base/model/token.h"
#include "shm/map/map_databases.h"

#define KEY_SCOPED_BYTES (SCOPE_BYTES + LIMIT_KEY_BYTES)

/* Writes scope and key, and returns the length. key.len must be at most LIMIT_KEY_BYTES. */
size_t key_scoped(uint8_t out[KEY_SCOPED_BYTES], const struct scope *scope, struct slice key);

/* Reads the record of a key in a scope; the key may have any length. Returns E_NOT_FOUND, E_IO or
 * E_CORRUPT. */
[[nodiscard]] int key_find(MDB_txn *txn, MDB_dbi database, const struct scope *scope,
                           struct slice key, MDB_val *stored);

/* Some keys of a scope, and their order. The texts may have any length; an empty one is no bound.
 * So a zeroed range has all keys, in byte order. */
struct key_range {
    struct slice prefix;
    struct slice from, to; /* from <= key < to, in both directions */
    struct slice after;    /* only keys that follow it in the direction of the scan */
    bool is_reverse;
};

/* Visits the keys of a range, which are passed without their scope. The scan ends when visit
 * returns a value other than 0, and returns that value; for E_CLOSED it returns 0. Also returns
 * E_IO or E_CORRUPT. */
typedef int key_visit_fn(struct slice key, const MDB_val *stored, void *arg);
[[nodiscard]] int key_scan_range(MDB_txn *txn, MDB_dbi database, const struct scope *scope,
                                 const struct key_range *range, key_visit_fn *visit, void *arg);

/* Like key_scan_range, in byte order, for a range that has only these two bounds. */
[[nodiscard]] int key_scan(MDB_txn *txn, MDB_dbi database, const struct scope *scope,
                           struct slice prefix, struct slice after, key_visit_fn *visit, void *arg);

/* Reads one record: the first or last of a database, or with MDB_SET_RANGE the first one that is
 * not before key. The record is borrowed until the next write. Returns E_NOT_FOUND if there is
 * none. */
[[nodiscard]] int key_seek(MDB_txn *txn, MDB_dbi database, MDB_cursor_op where, MDB_val *key,
                           MDB_val *stored);

/* Finds the first scope that has keys in the database and follows `after`; NULL: the first of all.
 * Returns E_NOT_FOUND, E_IO or E_CORRUPT. */
[[nodiscard]] int key_next_scope(MDB_txn *txn, MDB_dbi database, const struct scope *after,
                                 struct scope *out);

/* The size of the record of a value with this many bytes; a counter has 8. */
size_t value_stored_len(size_t len);

struct value_view { /* borrowed from the map until the transaction ends */
    struct slice data;
    uint64_t index;
};

/* Returns E_NOT_FOUND, E_IO or E_CORRUPT. */
[[nodiscard]] int value_get(MDB_txn *txn, MDB_dbi values, const struct scope *scope,
                            struct slice key, struct value_view *out);

/* For the writer: sets a value. With only_new, an existing value stays as it is (E_EXISTS). The new
 * value's bytes must not be in the map. Returns E_IO or E_CORRUPT, logged. */
[[nodiscard]] int value_put(MDB_txn *txn, MDB_dbi values, const struct scope *scope,
                            struct slice key, const struct value_view *value, bool only_new);

/* Like key_scan_range, until visit returns false. Returns E_IO or E_CORRUPT. */
typedef bool value_visit_fn(struct slice key, const struct value_view *value, void *arg);
[[nodiscard]] int value_scan(MDB_txn *txn, MDB_dbi values, const struct scope *scope,
                             const struct key_range *range, value_visit_fn *visit, void *arg);

struct atomic_view {
    int64_t value; /* never below 0 */
    uint64_t index;
};
[[nodiscard]] int
atomic_get(MDB_txn *txn, MDB_dbi atomics, const struct scope *scope, struct slice key,
           struct atomic_view *out); /* E_NOT_FOUND (the value is 0), E_IO, E_CORRUPT */
/* Like value_scan. */
typedef bool atomic_visit_fn(struct slice key, const struct atomic_view *atomic, void *arg);
[[nodiscard]] int atomic_scan(MDB_txn *txn, MDB_dbi atomics, const struct scope *scope,
                              const struct key_range *range, atomic_visit_fn *visit, void *arg);
[[nodiscard]] int
atomic_put(MDB_txn *txn, MDB_dbi atomics, const struct scope *scope, struct slice key,
           const struct atomic_view *atomic); /* for the writer; E_IO, E_CORRUPT, logged */

#endif
