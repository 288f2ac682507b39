/* scrub_result.c - collects the findings of a scrub. */
#include "procs/raft/snapshots/scrub_result.h"

void scrub_result_note_map(struct scrub_result *result, enum proc worker, enum board_health health)
{
    const unsigned bit = PROC_WORKER_BIT(worker);
    if (health == BOARD_MAP_DAMAGED || health == BOARD_MAP_REBUILT || health == BOARD_MAP_REPLACED)
        result->rebuilt_maps |= bit;
    if (health == BOARD_MAP_ADOPTED) /* otherwise an earlier scrub has reported it */
        result->adopted_maps |= result->rebuilt_maps & bit;
}

bool scrub_result_awaits_map(enum board_health health)
{
    return health != BOARD_MAP_TRUSTED && health != BOARD_MAP_ADOPTED;
}

const char *scrub_result_failure(const struct scrub_result *result)
{
    if (!result->has_read_all)
        return "a file could not be checked";
    return result->adopted_maps != 0 ? "a rebuilt map has failed its check" : NULL;
}

uint64_t scrub_result_repairs(const struct scrub_result *result)
{
    return result->log_repairs + result->snapshot_repairs +
           (unsigned)__builtin_popcount(result->rebuilt_maps);
}
