/* found_once.h - ensures that --found creates at most one cluster.
 *
 * The flag may be kept in the command that starts the node. If the node then loses its disk and
 * starts while no other node runs, nothing that is left in its folder says that a cluster exists.
 * So the founder also leaves a mark outside of that folder: an extended attribute
 * "user.insi.founded.<node>", with the cluster's id, of the configuration file and of dataDir.
 * Either of them is enough.
 */
#ifndef INSI_RAFT_FOUND_ONCE_H
#define INSI_RAFT_FOUND_ONCE_H

#include "procs/process/process.h"

/* Whether this node may have founded a cluster by --found: an unreadable mark counts. Logs it. */
bool found_once_is_over(const struct process *process);
/* This node founds a cluster by --found. cluster: the id as text. Logs if the mark cannot be left
 * at the configuration file, because then it may be lost with the data. */
void found_once_mark(const struct process *process, const char *cluster);
/* Removes both marks. E_IO, logged. */
int found_once_unmark(const struct process *process);

#endif
