/* discard.h - removes log and snapshots of a removed node that is to join again.
 *
 * The node begins as a new one, because its raft id is never used again. No acknowledged write is
 * lost: the node joins the cluster that removed it, and that cluster has them all.
 *
 * MARK_DISCARD makes the removal one step: a start that finds the mark completes it.
 * The maps of the state workers belong to the same cluster and stay. Raft tells workers whose map
 * is ahead of the new log to rebuild it.
 */
#ifndef INSI_RAFT_DISCARD_H
#define INSI_RAFT_DISCARD_H

#include "base/config/node_paths.h"

/* At a start, before the log is opened: removes what is marked. E_IO, logged. */
int discard_finish(const struct node_paths *paths);

#endif
