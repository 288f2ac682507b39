/* place_policy.h - the states of a map's place, and when it moves (place.h). These are pure
 * functions of sizes, free space and time. docs/internals/storage.md has the diagram.
 *
 * A *shortage* is the reason why memory does not suffice, as a text for the log. NULL: it does.
 */
#ifndef INSI_PROCS_WORKER_PLACE_POLICY_H
#define INSI_PROCS_WORKER_PLACE_POLICY_H

#include <stdint.h>

#include "base/clock.h"

#define PLACE_RESERVE_BYTES (4u << 20) /* tmpfs and memory kept for a transaction's pages */
#define PLACE_PROBATION_NS (600 * NS_PER_S)

enum place_state {
    PLACE_MEMORY,
    PLACE_COPYING_OUT, /* in memory and writable, while it is copied to the disk */
    PLACE_FROZEN,      /* in memory, and entries wait for its copy to the disk */
    PLACE_DISK,
    PLACE_COPYING_IN, /* on the disk and writable, while it is copied to memory */
};

enum place_event {
    PLACE_SHORTAGE,   /* the next transaction does not fit */
    PLACE_RELIEF,     /* the copy has advanced, so a transaction may fit again */
    PLACE_COPY_BEGUN, /* a copy to the other place has begun */
    PLACE_COPY_ABANDONED,
    PLACE_PUT_IN_MEMORY, /* a copy, a snapshot or an empty map has become the map */
    PLACE_PUT_ON_DISK,
};

/* An event that does not apply to a state leaves it as it is. */
enum place_state place_next_state(enum place_state state, enum place_event event);
bool place_state_is_on_disk(enum place_state state);

/* The space that a map uses, and its limits. UINT64_MAX: no limit. Only storage's map has the last
 * three. */
struct place_space {
    uint64_t map_bytes; /* size of the map in memory; 0 on the disk */
    uint64_t tmpfs_free_bytes, memory_free_bytes;
    uint64_t setting_bytes;   /* storage.maxMemory */
    uint64_t spare_bytes;     /* space no other map can claim; the lower of these is the *bound* */
    uint64_t max_spare_bytes; /* spare_bytes if no other program took tmpfs or memory */
};

/* For this many more bytes: the shortage of free space, that of the bound, and either. */
const char *place_free_shortage(const struct place_space *space, uint64_t bytes);
const char *place_bound_shortage(const struct place_space *space, uint64_t bytes);
const char *place_shortage(const struct place_space *space, uint64_t bytes);

/* The memory that a copy of this size needs, so that it has a quarter to spare. */
uint64_t place_copy_bytes(uint64_t map_bytes);
/* For a map of this size that the last run has saved. It needs that quarter only within its bound,
 * so that a restart does not leave a full cache on the disk. */
const char *place_saved_shortage(const struct place_space *space, uint64_t map_bytes);

struct place_history {
    uint64_t return_ns;     /* a map must fit memory for this long before it returns */
    uint64_t fits_since_ns; /* 0: it does not fit */
    /* Some workloads need many free pages, which a move drops. Such a map would move back and forth
     * every minute. So until this time, the free pages that it had when it left must fit, too. */
    uint64_t probation_until_ns;
    uint64_t free_page_bytes;
};

/* The storage.maxMemory with which a map that has left memory would have stayed, and returns.
 * used_bytes: without free pages. */
uint64_t place_needed_setting(uint64_t used_bytes, const struct place_history *history);

enum place_move { PLACE_STAY, PLACE_LEAVE, PLACE_RETURN };

struct place_decision {
    enum place_move move;
    const char *shortage;   /* the reason for PLACE_LEAVE */
    uint64_t fits_since_ns; /* for the history of the next decision */
    bool is_too_large;      /* the map cannot return to memory unless data or settings change */
};

/* Whether a map should begin to move while its worker applies. used_bytes: without free pages. */
struct place_decision place_decide(enum place_state state, const struct place_space *space,
                                   uint64_t used_bytes, const struct place_history *history,
                                   uint64_t now_ns);

#endif
