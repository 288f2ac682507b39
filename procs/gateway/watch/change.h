/* change.h - a change as watchers get it: read or completed from the map, and written as JSON
 * (docs/reference/streams.md). */
#ifndef INSI_GATEWAY_WATCH_CHANGE_H
#define INSI_GATEWAY_WATCH_CHANGE_H

#include "shm/records/changes.h"

/* ---- the present state of a key, in the form of a change ---- */

MDB_dbi change_database(const struct map *map, enum change_of of);

/* Fills in kind, index, value and deadline_ms from a record; `of` and `key` must be set. A cache
 * entry has no index, and is CHANGE_EXPIRED from its deadline on. E_CORRUPT. */
int change_of_record(struct change *change, const MDB_val *stored, uint64_t now_ms);

/* Like change_of_record, for a change whose scope is set, too. CHANGE_DELETED: the key does not
 * exist. E_IO, E_CORRUPT. */
int change_find(const struct map *map, MDB_txn *txn, struct change *change, uint64_t now_ms);

/* Gives a CHANGE_VALUE_IN_MAP its value, and makes it a CHANGE_SET. E_NOT_FOUND: a later change has
 * replaced the value. E_IO, E_CORRUPT. */
int change_complete(const struct map *map, MDB_txn *txn, struct change *change);

/* ---- JSON ---- */

/* Appends {"key":...}, after a comma unless it is the first in the buffer. The change must not be a
 * CHANGE_VALUE_IN_MAP. now_ms: cluster time, for the "ttl" of cache entries. E_TOO_LARGE. */
int change_json_add(struct buf *out, const struct change *change, bool with_values,
                    uint64_t now_ms);

enum change_json_head {
    CHANGE_JSON_PLAIN, /* {"changes":[...]} */
    CHANGE_JSON_RESET, /* with "reset" */
    CHANGE_JSON_INDEX  /* with "index" */
};
/* Puts a whole frame into out, which it clears before. E_TOO_LARGE. */
int change_json_frame(struct buf *out, enum change_json_head head, uint64_t index,
                      struct slice changes);

#endif
