/* copy.h - stops a node that runs beside the member whose copy it is (peers/peer_claim.h).
 *
 * The mark log/copy keeps it stopped. Otherwise it would stand in for the member during the
 * member's next restart.
 */
#ifndef INSI_RAFT_COPY_H
#define INSI_RAFT_COPY_H

#include "procs/process/process.h"

/* peer: the name of the node that has refused this one. */
_Noreturn void copy_stop(struct process *process, const char *peer);
/* At a start. Returns only if there is no mark. */
void copy_stop_if_marked(struct process *process);

#endif
