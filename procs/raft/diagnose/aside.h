/* aside.h - moves files to <node's folder>/aside/, where only an operator deletes them.
 *
 * An operator's choice is carried out in these steps:
 *
 *   1. The folder resolving-<choice>/ is made first. While it exists, insid starts no worker.
 *   2. The files move into it. A repeat moves those that are left. Marks that forbid a vote move
 *      last, and a log moves first, because an older release does not know rule 1.
 *   3. Renaming the folder to aside/<time>-<choice>/ ends the work.
 *
 * No file can leave a mount point, so one in the node's folder gets both folders of its own.
 * Everything blocks. The caller holds the node's locks for every move.
 */
#ifndef INSI_RAFT_ASIDE_H
#define INSI_RAFT_ASIDE_H

#include "base/buf.h"
#include "base/config/node_paths.h"
#include "procs/raft/diagnose/situation.h"

enum choice aside_find_unfinished(const struct node_paths *paths);

/* raft_id: that of the log. Appends a line for each new place to `report`. E_IO, logged. */
int aside_move(const struct node_paths *paths, enum choice choice, uint64_t raft_id,
               struct buf *report);

/* Moves the maps to a new folder aside/<time>-maps/, and logs that. One from the tmpfs becomes the
 * file <map>.memory there. E_IO, logged. */
int aside_move_maps(const struct node_paths *paths);

#endif
