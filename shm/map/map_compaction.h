/* map_compaction.h - rewrites a map into a new one without free pages, while its owner continues to
 * write to it.
 *
 * LMDB's files never shrink, and LMDB joins pages only when they are less than a quarter full. A
 * compaction walks the map in the order of its keys, in short steps, and appends what it finds to a
 * new map. When a transaction of the owner changes a record that the walk has passed (map_write.h),
 * its commit also brings the new state of that record to the new map. A commit brings up to 16 MiB
 * of large values, which it has just written itself. Further ones, and those of the walk, follow in
 * pieces (map_walk.h), so that steps and commits stay short. After the last step both maps hold the
 * same, and the new one can take the place of the old one.
 *
 * The pages of the new map are filled to three quarters. Full ones would all split at the next
 * insertions, and the map would take twice the space of its data again.
 *
 * Everything here belongs to the owner's thread, with no transaction open. E_IO, E_CORRUPT.
 */
#ifndef INSI_SHM_MAP_COMPACTION_H
#define INSI_SHM_MAP_COMPACTION_H

#include "shm/map/map.h"

struct map_usage {
    uint64_t file_bytes;    /* space that the file occupies */
    uint64_t page_bytes;    /* the pages that hold the state */
    uint64_t changes_bytes; /* the pages that hold changes (changes.h) */
    uint64_t free_bytes;    /* the other pages, except those kept for a copy (map_copy.h) */
    uint64_t records;       /* number of records in the state */
    uint64_t changed; /* records changed since the map was opened or the last compaction began */
};
[[nodiscard]] int map_usage(struct map *map, struct map_usage *out);
uint64_t map_used_bytes(const struct map_usage *usage); /* size of the pages in use */
/* The new map of a compaction is hardly larger than this. */
uint64_t map_compaction_new_bytes(const struct map_usage *usage);

struct map_compaction;

/* to: a map of the same kind that was made just now; it belongs to the caller. NULL: the walk only
 * measures the state. One at a time. */
void map_compaction_begin(struct map_compaction **out, struct map *map, struct map *to);
/* Copies about 256 KiB, but ends after limit_ns. is_over: both maps hold the same. They continue to
 * do so, until the owner's commits change a large value, which takes further steps. */
[[nodiscard]] int map_compaction_step(struct map_compaction *compaction, uint64_t limit_ns,
                                      bool *is_over);
bool map_compaction_is_over(const struct map_compaction *compaction);
/* Returns the bytes of large values that have pages in the new map, but are not copied yet. */
uint64_t map_compaction_missing_bytes(const struct map_compaction *compaction);
/* Returns the size of the records walked so far, packed into full pages. */
uint64_t map_compaction_data_bytes(const struct map_compaction *compaction);
/* May be called at any point. Accepts NULL. */
void map_compaction_end(struct map_compaction **compaction);

/* After a compaction that is over and has ended, and before the next transaction: the map becomes
 * the new one, and `to` the old one, which may be closed in any thread. Database handles stay
 * valid. */
void map_exchange(struct map *map, struct map *to);

#endif
