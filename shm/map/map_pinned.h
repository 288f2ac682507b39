/* map_pinned.h - large old values that a copy of the map needs (map_copy.h), copied in pieces.
 *
 * When the writer changes a large record, it lets LMDB reserve pages for the old value in the
 * database "before", and copies nothing. A read transaction pins the pages that hold the old value.
 * Later steps copy it from there, and the last one ends the transaction. That is possible because
 * the writer has the file mapped for writing (MDB_WRITEMAP), and the pages of a record stay where
 * they are until it changes. Until the last step, LMDB reuses no page that the writer frees.
 *
 * Everything here belongs to the thread of the map's owner, except map_pinned_is_whole.
 */
#ifndef INSI_SHM_MAP_PINNED_H
#define INSI_SHM_MAP_PINNED_H

#include <stdint.h>

#include <lmdb.h>

enum map_kept { /* the first byte of a record in "before" */
                MAP_KEPT_RECORD,
                MAP_KEPT_NOTHING,
                MAP_KEPT_MISSING /* a record that is not completely copied yet */
};

struct map_pinned_value {
    const uint8_t *from;
    uint8_t *into; /* enum map_kept, and the value */
    size_t bytes, copied;
};

struct map_pinned { /* zeros: none */
    MDB_txn *txn;   /* pins the pages; NULL if there is no value */
    struct map_pinned_value *list;
    unsigned count, capacity;
    unsigned committed; /* the others are of the open transaction */
    uint64_t missing_bytes;
};

/* In the open transaction, before the record changes. into: reserved for one byte and the value.
 * Returns 0 or LMDB's error. */
[[nodiscard]] int map_pinned_add(struct map_pinned *pinned, MDB_env *env, const MDB_val *value,
                                 uint8_t *into);
/* In the open transaction, before the record at `into` is deleted, complete or not: its pages are
 * about to be used for others. */
void map_pinned_drop(struct map_pinned *pinned, const uint8_t *into);
/* The open transaction has ended. */
void map_pinned_settle(struct map_pinned *pinned, bool is_committed);
/* Copies the next piece of the first value, which must exist, and returns the piece's size. */
size_t map_pinned_step(struct map_pinned *pinned, size_t max_bytes);
void map_pinned_free(struct map_pinned *pinned); /* at any point, with no transaction open */

/* In any thread: whether the value at `into` is complete. */
bool map_pinned_is_whole(const uint8_t *into);

#endif
