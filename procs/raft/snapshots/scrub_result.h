/* scrub_result.h - what one scrub has found, and the verdict that follows from it. Pure. */
#ifndef INSI_RAFT_SCRUB_RESULT_H
#define INSI_RAFT_SCRUB_RESULT_H

#include "shm/pages/board.h"

struct scrub_result {  /* zeroed when a scrub begins */
    bool has_read_all; /* every file of the snapshots and the log */
    uint64_t log_repairs, snapshot_repairs;
    unsigned rebuilt_maps, adopted_maps; /* as PROC_WORKER_BIT */
};

/* To be called with each state that the board shows during the scrub. */
void scrub_result_note_map(struct scrub_result *result, enum proc worker, enum board_health health);

/* Whether a map in this state has to be checked or rebuilt. */
bool scrub_result_awaits_map(enum board_health health);

/* When no repair is left: the reason why the scrub has failed, for the log. NULL: it has not. */
const char *scrub_result_failure(const struct scrub_result *result);
uint64_t scrub_result_repairs(const struct scrub_result *result);

#endif
