/* map_walk.h - what a copy and a compaction share. Both walk through the records of a map in short
 * steps: the databases in the order of enum map_database, and each in the order of its keys. */
#ifndef INSI_SHM_MAP_WALK_H
#define INSI_SHM_MAP_WALK_H

#include <stddef.h>
#include <stdint.h>

#include <lmdb.h>

/* ---- how far a walk has come ---- */

#define MAP_KEY_BYTES 511 /* LMDB's longest; ours are shorter by two at least */

struct map_place { /* everything before this key of this database has been passed */
    unsigned database;
    size_t len;
    uint8_t key[MAP_KEY_BYTES];
};

[[nodiscard]] int map_key_order(const MDB_val *a, const void *b,
                                size_t b_len); /* LMDB's: below 0, 0, above */

void map_place_enter(struct map_place *place, unsigned database);   /* before its first key */
void map_place_follow(struct map_place *place, const MDB_val *key); /* right after this key */
bool map_place_has_passed(const struct map_place *place, unsigned database, const MDB_val *key);

/* ---- gaps: values that are written in pieces, because each step has to be short ---- */

/* LMDB stores a value in one call. For a large one, the compaction lets LMDB reserve its pages in
 * the new map, and notes that as a gap. Later steps copy the value into these pages, while no
 * transaction changes the record. That is possible because the writer has the file mapped for
 * writing (MDB_WRITEMAP), the pages of a record stay where they are until it changes, and nobody
 * reads the new map before it is complete.
 *
 * Everything here belongs to the thread of the map's owner.
 */

#define MAP_GAP_BYTES (256u << 10) /* larger values are written in pieces of this size */

struct map_gap {
    unsigned database; /* enum map_database */
    size_t key_len;
    size_t value_bytes, filled;
    uint8_t key[MAP_KEY_BYTES];
};

struct map_gaps { /* zeros: none */
    struct map_gap *list;
    unsigned count, capacity;
    uint64_t missing_bytes; /* total over all values */
};

void map_gaps_free(struct map_gaps *gaps);
void map_gaps_add(struct map_gaps *gaps, unsigned database, const MDB_val *key, size_t value_bytes);
/* Call when a record changes: removes its gap, if it has one. */
void map_gaps_remove(struct map_gaps *gaps, unsigned database, const MDB_val *key);
/* Copies the next piece of the first gap's value. E_CORRUPT: the two values have other sizes than
 * the gap. */
[[nodiscard]] int map_gaps_fill(struct map_gaps *gaps, const MDB_val *from, const MDB_val *into);

#endif
