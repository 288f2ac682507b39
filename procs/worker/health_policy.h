/* health_policy.h - the states of a map's health (enum board_health), and the events that change
 * them, as a pure function. docs/internals/snapshots.md#the-scrub has the diagram.
 *
 * Only the map's worker reports events (worker_note_health). The state is on the board, so it
 * outlives the worker's process, and raft's scrub acts on it.
 */
#ifndef INSI_PROCS_WORKER_HEALTH_POLICY_H
#define INSI_PROCS_WORKER_HEALTH_POLICY_H

#include "shm/pages/board.h"

enum health_event {
    HEALTH_UNCHECKED,         /* the map is used without a check, or has no checksum */
    HEALTH_PASSED,            /* a walk of all records has found them right */
    HEALTH_MISMATCH,          /* the records are readable, but do not match their checksum */
    HEALTH_UNREADABLE,        /* records are missing or out of order, or reading them crashes */
    HEALTH_VETOED,            /* a sibling holds a refusal that an earlier map may have caused */
    HEALTH_DISCARDED,         /* the worker has dropped a damaged map that was in use */
    HEALTH_DISCARDED_AT_REST, /* the same, but the damage came after the map's last use */
    HEALTH_NEW_MAP            /* an empty map or a snapshot has become the map */
};

/* An event that does not apply to a state leaves it as it is. */
enum board_health health_next_state(enum board_health state, enum health_event event);

#endif
