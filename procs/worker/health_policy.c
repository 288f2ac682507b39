/* health_policy.c - the transitions of a map's health. */
#include "procs/worker/health_policy.h"

enum board_health health_next_state(enum board_health state, enum health_event event)
{
    const bool is_settled = state == BOARD_MAP_TRUSTED || state == BOARD_MAP_ADOPTED;

    switch (event) {
    case HEALTH_UNCHECKED:
        return is_settled ? BOARD_MAP_UNVERIFIED : state;
    case HEALTH_PASSED:
        return state == BOARD_MAP_DAMAGED ? state : BOARD_MAP_TRUSTED;
    case HEALTH_MISMATCH:
        /* If even a rebuilt map differs, the cause may be a bug that all nodes have. Then they must
         * not all stop making snapshots. */
        return state == BOARD_MAP_REBUILT ? BOARD_MAP_ADOPTED : BOARD_MAP_DAMAGED;
    case HEALTH_UNREADABLE:
        return BOARD_MAP_DAMAGED;
    case HEALTH_VETOED:
        return state == BOARD_MAP_REPLACED ? BOARD_MAP_DAMAGED : state;
    case HEALTH_DISCARDED:
        return BOARD_MAP_REPLACED;
    case HEALTH_DISCARDED_AT_REST:
        return BOARD_MAP_REBUILT;
    case HEALTH_NEW_MAP:
        if (state == BOARD_MAP_DAMAGED)
            return BOARD_MAP_REBUILT;
        return is_settled || state == BOARD_MAP_UNVERIFIED ? BOARD_MAP_TRUSTED : state;
    }
    return state;
}
