/* room.h - divides a node's space on tmpfs between cache, queues, events and changes.
 *
 * Files on tmpfs are memory. So the space ends where the file system is full or where the processes
 * of the node need the memory, whichever comes first. It has four parts:
 *
 *   reserve       never used for growth. Deletes, pops and expiry need pages before they free
 *                 any, and a copy of the map takes some while it is made
 *   events        enough for events.retention, but at most a quarter of the whole
 *   changes       for those who watch the cache: an eighth of watch.retention
 *   cache, queues the rest. Logical bytes may be ROOM_FILL_PERCENT of it, because pages are
 *                 not full. It includes the space by which stored items may still grow
 *
 * All functions except room_open and room_look only calculate. Nodes that were started together
 * share the space (base/memory.h).
 */
#ifndef INSI_BASE_ROOM_H
#define INSI_BASE_ROOM_H

#include <stdbool.h>
#include <stdint.h>

#include "base/memory.h"

#define ROOM_PROCESSES_BYTES (40u << 20) /* per idle node */
#define ROOM_WORK_PART 8                 /* the part of the memory for requests in progress ... */
#define ROOM_WORK_MAX (512u << 20)       /* ... but no more than this */
#define ROOM_RESERVE_PART 8              /* of the total, within these bounds */
#define ROOM_RESERVE_MIN (8u << 20)
#define ROOM_RESERVE_MAX (32u << 20)
#define ROOM_EVENTS_PART 4
#define ROOM_EVENTS_COST 2 /* an event of a little over 2 KiB takes twice its size */
#define ROOM_EVENTS_LEAST (1u << 20)
#define ROOM_CHANGES_PART 8   /* of watch.retention, ... */
#define ROOM_CHANGES_LEAST 32 /* ... but no more than this part of the total */
#define ROOM_FILL_PERCENT 60

struct room_place {
    char folder[PATH_BYTES];
    struct memory_places memory;
    unsigned nodes;
};

struct room {              /* per node */
    uint64_t total_bytes;  /* for all maps on tmpfs together */
    uint64_t free_bytes;   /* the part of total_bytes that is free */
    uint64_t tmpfs_bytes;  /* size of the file system */
    uint64_t memory_bytes; /* the memory limit; UINT64_MAX: unknown */
    bool lacks_memory;     /* memory runs out before the file system */
};

/* folder: on the tmpfs; it need not exist yet. */
void room_open(struct room_place *place, const char *folder);
/* Returns E_IO if the file system cannot be queried. Takes as long as memory_look. */
int room_look(const struct room_place *place, struct room *out);
void room_judge(struct room *out, uint64_t tmpfs_bytes, uint64_t tmpfs_free_bytes,
                const struct memory *memory, unsigned nodes);

uint64_t room_reserve_bytes(const struct room *room);
/* Largest size of the file with the retained events. */
uint64_t room_events_bytes(const struct room *room, uint64_t retention_bytes);

/* Largest size of the changes that the map of the cache retains. */
uint64_t room_changes_bytes(const struct room *room, uint64_t retention_bytes);

struct room_retention {
    uint64_t events_bytes; /* events.retention */
    uint64_t watch_bytes;  /* watch.retention */
};

struct room_use {
    uint64_t counted_bytes;       /* cache and queues, counted as for cache.maxBytes */
    uint64_t volatile_file_bytes; /* file of the map of cache and queues */
    uint64_t events_file_bytes;
    uint64_t changes_bytes;   /* the part of volatile_file_bytes that changes for watchers take */
    uint64_t free_page_bytes; /* the part of it that holds nothing */
    uint64_t growth_bytes;    /* more pages that commands may take which no limit refuses */
};
/* Returns up to which size cache and queues may grow, counted as for cache.maxBytes. Never less
 * than their current size. */
uint64_t room_cache_bytes(const struct room *room, const struct room_use *use,
                          const struct room_retention *retention);
/* Returns whether half of the reserve is used. Then nothing that takes space may be applied any
 * more. */
bool room_is_short(const struct room *room);

/* Memory for requests in progress, of all nodes that share the memory. */
uint64_t room_work_bytes(uint64_t memory_bytes);

/* The largest values of the settings that fit. */
uint64_t room_fitting_cache_bytes(const struct room *room, const struct room_retention *retention);
uint64_t room_fitting_retention_bytes(const struct room *room);

#endif
