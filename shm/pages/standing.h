/* standing.h - describes why a node cannot serve, in the same words for clients and operators. */
#ifndef INSI_SHM_STANDING_H
#define INSI_SHM_STANDING_H

#include "base/node/missing.h"
#include "shm/pages/board.h"

/* Writes which nodes are missing, and what can be done: "waits for ...", "has had no majority ..."
 * or "is in a cluster of level ...". lease: as it was read from the board. False: no node is known
 * to be missing, and out is not changed. */
bool standing_describe(char out[MISSING_TEXT_BYTES], const struct config *config, const char *node,
                       const struct board *board, const struct board_lease *lease);

#endif
