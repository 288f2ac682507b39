/* place_policy.c - the transitions, and the thresholds of the moves. */
#include "procs/worker/place_policy.h"

#include <stddef.h>
#include <sys/param.h>

bool place_state_is_on_disk(enum place_state state)
{
    return state == PLACE_DISK || state == PLACE_COPYING_IN;
}

enum place_state place_next_state(enum place_state state, enum place_event event)
{
    const bool is_on_disk = place_state_is_on_disk(state);

    switch (event) {
    case PLACE_SHORTAGE:
        return is_on_disk ? state : PLACE_FROZEN;
    case PLACE_RELIEF:
        return state == PLACE_FROZEN ? PLACE_COPYING_OUT : state;
    case PLACE_COPY_BEGUN:
        if (state == PLACE_FROZEN)
            return state;
        return is_on_disk ? PLACE_COPYING_IN : PLACE_COPYING_OUT;
    case PLACE_COPY_ABANDONED:
        return is_on_disk ? PLACE_DISK : PLACE_MEMORY;
    case PLACE_PUT_IN_MEMORY:
        return PLACE_MEMORY;
    case PLACE_PUT_ON_DISK:
        return PLACE_DISK;
    }
    return state;
}

const char *place_free_shortage(const struct place_space *space, uint64_t bytes)
{
    if (space->tmpfs_free_bytes < bytes)
        return "the tmpfs is nearly full";
    return space->memory_free_bytes < bytes ? "memory is nearly exhausted" : NULL;
}

const char *place_bound_shortage(const struct place_space *space, uint64_t bytes)
{
    if (space->map_bytes + bytes <= MIN(space->setting_bytes, space->spare_bytes))
        return NULL;
    return space->setting_bytes <= space->spare_bytes
               ? "storage.maxMemory is nearly reached"
               : "cache, queues and events may need the memory";
}

const char *place_shortage(const struct place_space *space, uint64_t bytes)
{
    const char *shortage = place_free_shortage(space, bytes);

    return shortage != NULL ? shortage : place_bound_shortage(space, bytes);
}

/* Returns the headroom to add to `bytes` so that a quarter of the sum is spare. */
static uint64_t place_headroom(uint64_t bytes)
{
    return bytes / 3;
}

/* With twice the reserve, the copy does not drive a sibling's map out. */
uint64_t place_copy_bytes(uint64_t map_bytes)
{
    return map_bytes + place_headroom(map_bytes) + 2ull * PLACE_RESERVE_BYTES;
}

const char *place_saved_shortage(const struct place_space *space, uint64_t map_bytes)
{
    const char *shortage = place_free_shortage(space, map_bytes + 2ull * PLACE_RESERVE_BYTES);

    return shortage != NULL ? shortage : place_bound_shortage(space, place_copy_bytes(map_bytes));
}

uint64_t place_needed_setting(uint64_t used_bytes, const struct place_history *history)
{
    return place_copy_bytes(used_bytes + place_headroom(used_bytes) + history->free_page_bytes);
}

struct place_decision place_decide(enum place_state state, const struct place_space *space,
                                   uint64_t used_bytes, const struct place_history *history,
                                   uint64_t now_ns)
{
    struct place_decision decision = {.move = PLACE_STAY};
    uint64_t bytes = used_bytes;

    if (state == PLACE_MEMORY)
        decision.shortage = place_bound_shortage(space, place_headroom(space->map_bytes));
    if (decision.shortage != NULL)
        decision.move = PLACE_LEAVE;
    if (!place_state_is_on_disk(state))
        return decision;

    const uint64_t highest_bound = MIN(space->setting_bytes, space->max_spare_bytes);
    if (highest_bound != UINT64_MAX) /* stay clear of the size at which it leaves */
        bytes += place_headroom(bytes);
    decision.is_too_large = place_copy_bytes(bytes) > highest_bound;
    if (now_ns < history->probation_until_ns)
        bytes += history->free_page_bytes;
    if (place_shortage(space, place_copy_bytes(bytes)) != NULL)
        return decision;
    decision.fits_since_ns = history->fits_since_ns != 0 ? history->fits_since_ns : now_ns;
    if (state == PLACE_DISK && now_ns >= decision.fits_since_ns + history->return_ns)
        decision.move = PLACE_RETURN;
    return decision;
}
