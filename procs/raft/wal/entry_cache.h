/* entry_cache.h - keeps the newest entries of the log in memory, without gaps up to the last one.
 *
 * Entries that are not durable are always here, because no segment has them yet. Of the others, it
 * keeps enough that workers and followers seldom need the disk, and more while workers are behind.
 * Payloads are stored in chunks that are allocated and freed as a whole, so an entry costs no
 * allocation. One thread.
 */
#ifndef INSI_RAFT_ENTRY_CACHE_H
#define INSI_RAFT_ENTRY_CACHE_H

#include "procs/raft/wal/wal_format.h"

#define ENTRY_CACHE_CHUNK_BYTES (256u << 10) /* a larger entry has a chunk of its own */
/* Size up to which chunks with only durable entries are kept. */
#define ENTRY_CACHE_KEEP_BYTES (1u << 20)
#define ENTRY_CACHE_WANTED_BYTES (16u << 20) /* the same while some of these entries are wanted */

struct entry_chunk;
struct entry_slot;

struct entry_cache {
    struct entry_slot *slots; /* ring; a power of two */
    size_t capacity, head;
    uint64_t first_index; /* the index of the oldest entry */
    size_t count;
    struct entry_chunk *oldest, *newest, *spare;
    size_t chunk_bytes;    /* size of all chunks except the spare one */
    uint64_t wanted_index; /* entries from this index on will soon be read; 0: none */
};

void entry_cache_init(struct entry_cache *cache);
void entry_cache_fini(struct entry_cache *cache);
void entry_cache_clear(struct entry_cache *cache);

/* Adds an entry. It follows the last one, or overrides the entries from its index on. write: the
 * write that makes it durable. If the entry leaves a gap, or is older than all others, only this
 * entry stays. */
void entry_cache_add(struct entry_cache *cache, const struct wal_entry *entry, uint64_t write);

/* Removes the oldest entries that are durable with this write, as far as the limits above are
 * exceeded. */
void entry_cache_trim(struct entry_cache *cache, uint64_t durable_write);

/* The payload is borrowed until the cache changes. False: the entry is not here. */
bool entry_cache_get(const struct entry_cache *cache, uint64_t index, struct wal_entry *entry);

#endif
