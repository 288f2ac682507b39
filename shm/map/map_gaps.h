/* map_gaps.h - values that are written in pieces, because each step of a compaction has to be
 * short.
 *
 * LMDB stores a value in one call. For a large one, the compaction lets LMDB reserve its pages in
 * the new map, and notes that as a gap. Later steps copy the value into these pages, while no
 * transaction changes the record. That is possible because the writer has the file mapped for
 * writing (MDB_WRITEMAP), the pages of a record stay where they are until it changes, and nobody
 * reads the new map before it is complete.
 *
 * Everything here belongs to the thread of the map's owner.
 */
#ifndef INSI_SHM_MAP_GAPS_H
#define INSI_SHM_MAP_GAPS_H

#include <stdbool.h>
#include <stdint.h>

#include <lmdb.h>

#include "shm/map/map_place.h"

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
    uint64_t missing_bytes; /* of all values */
};

void map_gaps_free(struct map_gaps *gaps);
void map_gaps_add(struct map_gaps *gaps, unsigned database, const MDB_val *key, size_t value_bytes);
/* The record changes. It may have no gap. */
void map_gaps_remove(struct map_gaps *gaps, unsigned database, const MDB_val *key);
/* Copies the next piece of the first gap's value. E_CORRUPT: the two values have other sizes than
 * the gap. */
int map_gaps_fill(struct map_gaps *gaps, const MDB_val *from, const MDB_val *into);

#endif
