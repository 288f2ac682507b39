/* tmpfs_budget.h - divides a node's space on tmpfs between cache, queues, events and changes.
 *
 * Files on tmpfs are memory. So the space ends where the file system is full or where the processes
 * of the node need the memory, whichever comes first. It has four parts:
 *
 *   reserve       for pages that hold no data: those of a transaction, of a reader, of a copy
 *   events        enough for events.retention, but at most a quarter of the whole
 *   changes       for watchers of the cache: an eighth of watch.retention
 *   cache, queues the rest. Logical bytes may be TMPFS_FILL_PERCENT of it, because pages are
 *                 not full
 *
 * The parts follow from the sizes of tmpfs and memory, not from what is free. They suit the usual
 * data, not the worst: a map that takes more moves to the disk. Nodes that were started together
 * share the space (base/os/memory.h).
 *
 * Storage's map has no part. It may use what the settings of the others leave.
 */
#ifndef INSI_BASE_TMPFS_BUDGET_H
#define INSI_BASE_TMPFS_BUDGET_H

#include <stdint.h>

#include "base/config/config.h"
#include "base/os/memory.h"

#define TMPFS_PROCESSES_BYTES (40u << 20) /* per idle node */
#define TMPFS_WORK_PART 8                 /* 1/8 of the memory is for requests in progress ... */
#define TMPFS_WORK_MAX (512u << 20)       /* ... but no more than this */
#define TMPFS_RESERVE_PART 8              /* 1/8 of the total, within the next two bounds */
#define TMPFS_RESERVE_MIN (8u << 20)
#define TMPFS_RESERVE_MAX (32u << 20)
#define TMPFS_EVENTS_PART 4
#define TMPFS_EVENTS_COST 2 /* an event of a little over 2 KiB takes twice its size */
#define TMPFS_EVENTS_LEAST (1u << 20)
#define TMPFS_CHANGES_PART 8   /* 1/8 of watch.retention ... */
#define TMPFS_CHANGES_LEAST 32 /* ... but at most 1/32 of the total */
#define TMPFS_FILL_PERCENT 60
#define TMPFS_AUTO_PART 3           /* storage.maxMemory: auto is 1/3 of the memory ... */
#define TMPFS_AUTO_MIN (1ull << 30) /* ... but at least this */

struct tmpfs_place {
    char folder[PATH_BYTES];
    struct memory_places memory;
    unsigned nodes;
};

struct tmpfs_budget {                               /* per node */
    uint64_t total_bytes;                           /* for all maps on tmpfs together */
    uint64_t free_bytes;                            /* the part of total_bytes that is free */
    uint64_t tmpfs_bytes;                           /* size of the file system, or PATH_UNLIMITED */
    uint64_t memory_bytes;                          /* the memory limit; UINT64_MAX: unknown */
    uint64_t memory_total_bytes, memory_free_bytes; /* the first two, if tmpfs had no limit */
    bool lacks_memory;                              /* memory runs out before the file system */
};

/* folder: on the tmpfs. */
void tmpfs_budget_open(struct tmpfs_place *place, const char *folder);
/* Returns E_IO if the file system cannot be queried. Takes as long as memory_measure. */
int tmpfs_budget_measure(const struct tmpfs_place *place, struct tmpfs_budget *out);
void tmpfs_budget_derive(struct tmpfs_budget *out, uint64_t tmpfs_bytes, uint64_t tmpfs_free_bytes,
                         const struct memory *memory, unsigned nodes);

uint64_t tmpfs_reserve_bytes(const struct tmpfs_budget *budget);
/* Largest size of the file with the retained events. */
uint64_t tmpfs_events_bytes(const struct tmpfs_budget *budget, uint64_t retention_bytes);
/* How many bytes of events fit that file, up to retention_bytes, if the present ring_bytes take
 * map_bytes of it. An event a little over 2 KiB takes twice its size. */
uint64_t tmpfs_ring_bytes(const struct tmpfs_budget *budget, uint64_t retention_bytes,
                          uint64_t ring_bytes, uint64_t map_bytes);

/* Largest size of the changes that the map of the cache retains. */
uint64_t tmpfs_changes_bytes(const struct tmpfs_budget *budget, uint64_t retention_bytes);

struct tmpfs_retention {
    uint64_t events_bytes; /* events.retention */
    uint64_t watch_bytes;  /* watch.retention */
};

/* The largest size of cache and queues that fits, counted as for cache.maxBytes. */
uint64_t tmpfs_cache_bytes(const struct tmpfs_budget *budget,
                           const struct tmpfs_retention *retention);

/* The size that storage.maxMemory: auto stands for, if this many nodes share the memory. */
uint64_t tmpfs_storage_auto_bytes(const struct tmpfs_budget *budget, unsigned nodes);
/* How large storage's map may be, so that the other maps and the gateways' large bodies can still
 * grow to their limits. A burst of those is faster than the map can give its memory back. */
uint64_t tmpfs_storage_max_bytes(const struct tmpfs_budget *budget, const struct config *config);
/* The same beside other programs. own_bytes, other_bytes: what storage's map and the other maps
 * take of the tmpfs now. */
uint64_t tmpfs_storage_bytes(const struct tmpfs_budget *budget, const struct config *config,
                             uint64_t own_bytes, uint64_t other_bytes);

/* Memory for requests in progress, of all nodes that share the memory. */
uint64_t tmpfs_work_bytes(uint64_t memory_bytes);

/* The largest events.retention that fits. */
uint64_t tmpfs_max_retention_bytes(const struct tmpfs_budget *budget);

#endif
