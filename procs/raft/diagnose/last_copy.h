/* last_copy.h - keeps the maps of a node that has lost its log, because they may be the last copy
 * of the data (I12).
 *
 * Workers discard maps that the log does not lead to. So insid runs this before any of them starts
 * (insid-supervisor/restore.h).
 */
#ifndef INSI_RAFT_LAST_COPY_H
#define INSI_RAFT_LAST_COPY_H

#include "procs/process/process.h"
#include "shm/pages/board.h"

/* Moves the maps aside, unless a repair is about to put a log in place. After an error, which is
 * logged, the node must not start. E_NOT_FOUND: no other node could replace the log, so the maps
 * stay in their place and wait for it. Also E_IO and E_CORRUPT. */
[[nodiscard]] int last_copy_keep(const struct process *process);

/* For raft's start. If the log has vanished while the workers have their maps, it ends the process,
 * so that the whole node starts again. */
void last_copy_guard(struct process *process, const struct board *board);

#endif
