/* wal_index.h - finds the place of an entry in the log: a sparse list, sorted by first index.
 *
 * A place is a batch. From there up to the next place's first index, entries follow each other
 * without gaps, through batches and segments. There is a place for the first entries of each
 * segment, for entries that override others, and otherwise every WAL_INDEX_STEP bytes. Places of
 * overridden entries are removed; those entries were of an older term and never committed.
 */
#ifndef INSI_RAFT_WAL_INDEX_H
#define INSI_RAFT_WAL_INDEX_H

#include <stddef.h>
#include <stdint.h>

#define WAL_INDEX_STEP (64u << 10)

struct wal_place {
    uint64_t first_index; /* index of the batch's first entry */
    uint32_t sequence;    /* number of the segment */
    uint32_t offset;      /* offset of the batch header in that segment */
};

struct wal_index {
    struct wal_place *places;
    size_t count;
    unsigned capacity;
    struct wal_place noted; /* the newest place, even if it was removed since */
    uint64_t last_index;    /* index of the newest batch's last entry */
};

/* Notes a batch on the disk with the entries place->first_index to last_index. Call in order. */
void wal_index_note(struct wal_index *index, const struct wal_place *place, uint64_t last_index);

/* Returns the place to read the entry from, and the first index that belongs to another place
 * (UINT64_MAX: none). False when the entry is before the first place. */
bool wal_index_find(const struct wal_index *index, uint64_t entry, struct wal_place *place,
                    uint64_t *end);

void wal_index_drop(struct wal_index *index, uint64_t first_sequence); /* forgets those before it */
void wal_index_clear(struct wal_index *index, uint64_t last_index);    /* no entry is left */
void wal_index_fini(struct wal_index *index);

#endif
