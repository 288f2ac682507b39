/* changes.h - what the log has changed lately: the source of all watches
 * (GET /watch, GET /get with `after`).
 *
 * A state worker adds every change of a value, an atomic or a cache entry to its map, in the
 * transaction that makes it. Gateways read them like any other data: without a
 * message, and as far as the map is. So a watcher costs the worker nothing, and restarts and
 * failovers need no care.
 *
 * The changes are not part of the state. A node retains as many as its watch.retention allows, and
 * a snapshot contains none. So a map that was loaded from a snapshot retains only later changes.
 *
 *   changes   first_index(8) part(4) -> last_index(8), then each change: what(1) key_len(2)
 *                                       value_len(2) index - first_index(4) scope(16) deadline(8)
 *                                       key value. what: of + 4 * kind, and 16: it has a scope
 *                                       (else it is that of the change before), 32: a deadline,
 *                                       64: it is an eviction
 *   meta      changes                -> from(8) to(8) records(8), and the next such record, key and
 *                                       value. It moves when it is full, so that most commits
 *                                       change no other page
 *
 * The map has all changes with from < index <= to, in that many records of "changes" and in the
 * next one. A release that does not know changes may have written to the map, or compacted it, and
 * left this as it was. Then `to` is not the applied index, or the number of records is wrong.
 *
 * A value of more than CHANGE_VALUE_BYTES is not stored twice. Its change is CHANGE_VALUE_IN_MAP,
 * and the reader finds the value under its key, unless a later change has replaced it. The same
 * holds for most values of an entry that has taken an eighth of the retention already. Otherwise
 * one transaction could push out the changes of all other scopes.
 */
#ifndef INSI_SHM_CHANGES_H
#define INSI_SHM_CHANGES_H

#include "base/buf.h"
#include "shm/map/map.h"
#include "shm/records/keys.h"

#define CHANGE_VALUE_BYTES 4096

/* The kind of data that changed. The numbers are stored. */
enum change_of { CHANGE_OF_VALUES = 0, CHANGE_OF_ATOMICS = 1, CHANGE_OF_CACHE = 2 };

enum change_kind { /* stored, too */
                   CHANGE_SET = 0,
                   CHANGE_DELETED = 1,
                   CHANGE_EXPIRED = 2,     /* the worker removed an entry after its deadline */
                   CHANGE_VALUE_IN_MAP = 3 /* like CHANGE_SET, but `value` is empty */
};

struct change {
    enum change_of of;
    enum change_kind kind;
    bool is_eviction; /* a CHANGE_DELETED that has freed space for another write */
    uint64_t index;   /* index of the log entry that made it */
    struct scope scope;
    struct slice key;   /* borrowed */
    struct slice value; /* borrowed; an atomic's is its number (8 bytes, little-endian) */
    uint64_t
        deadline_ms; /* in cluster time, of a cache entry that was set or has expired; else 0 */
};

/* ---- for readers ---- */

/* All changes with from < index <= to are retained, where `to` is the applied index of the state
 * that the transaction sees. E_IO, E_CORRUPT. */
[[nodiscard]] int changes_retained(const struct map *map, MDB_txn *txn, uint64_t *from,
                                   uint64_t *to);

/* Visits the changes with an index above `after`, in the order of the log, until visit returns
 * something other than 0. Returns that; for E_CLOSED it returns 0. Also returns E_IO or E_CORRUPT.
 * Changes of one index are adjacent, and a transaction of LMDB shows all of them or none. */
typedef int change_visit_fn(const struct change *change, void *arg);
[[nodiscard]] int changes_visit(const struct map *map, MDB_txn *txn, uint64_t after,
                                change_visit_fn *visit, void *arg);

/* ---- for the worker that owns the map ---- */

struct changes { /* embedded, zeroed before changes_load */
    const struct map *map;
    uint64_t retention_bytes; /* the owner may change it at any time */
    uint64_t from;            /* as in "meta" */
    struct buf pending;       /* the record in "meta" */
    uint64_t pending_index;   /* log index of that record's first change */
    uint32_t pending_part;
    struct scope pending_scope; /* scope of that record's last change */
    uint64_t last_index;        /* log index of the last change */
    uint64_t index_bytes;       /* approximate size of the changes at that index */
    uint64_t added_bytes;       /* since the last commit */
    bool has_more;              /* records may be left that the last commits should have removed */
};

/* Call when the map is opened, before anything is applied. If the map lacks the changes up to its
 * applied index (it came from a snapshot, or an older release wrote to it), it retains none. */
[[nodiscard]] int changes_load(struct changes *changes, const struct map *map, MDB_txn *txn);
void changes_free(struct changes *changes);
/* Copies what it is given. Indexes never decrease. A value that is too long to be stored twice
 * makes a CHANGE_SET a CHANGE_VALUE_IN_MAP. If one index changes so much that it would take half of
 * retention_bytes, its changes are not retained, nor are those before it. E_IO, E_CORRUPT. */
[[nodiscard]] int changes_add(struct changes *changes, MDB_txn *txn, const struct change *change);
/* Before each commit. Removes old changes when the database takes more than retention_bytes, but at
 * most twice as much as was added, and CHANGES_STEP_BYTES. */
[[nodiscard]] int changes_store(struct changes *changes, MDB_txn *txn, uint64_t applied_index);

#define CHANGES_STEP_BYTES (64u << 10)

#endif
