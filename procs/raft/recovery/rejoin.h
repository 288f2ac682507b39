/* rejoin.h - a node with a damaged log has its leader replace it by a new member.
 *
 * The node opens no log and runs no core, so it neither votes nor acknowledges. It asks its peers
 * three questions, which leaders of every release answer (members/admission.h):
 *
 *   1. Under a random raft id: is there a leader? Until then the peers count the node as absent.
 *   2. Under its old raft id: is it one of at least REJOIN_MEMBERS members, and does the leader
 *      keep its majority without it? So a removed node stays out, and one without its identity file
 *      recognizes its cluster. It then stores its new identity, and a restart continues at 3.
 *   3. Under its new raft id: may it join? The leader removes the old member of that name, and
 *      accepts only when the removal is committed. Only then are the files set aside (damage.h).
 *
 * The new identity names the cluster, so the node never founds one.
 */
#ifndef INSI_RAFT_REJOIN_H
#define INSI_RAFT_REJOIN_H

#include "procs/process/process.h"
#include "shm/board.h"

#define REJOIN_MEMBERS 3

/* Records what a running node has found, with DAMAGE_LOST or DAMAGE_HALTED, and ends the process.
 * The next one acts on it. */
_Noreturn void rejoin_record(struct process *process, const char *mark, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* At a start, before the log is opened. Returns only if no damage is recorded. */
void rejoin_if_recorded(struct process *process, struct board *board);

/* wal_open has failed with this error. Returns only if that is no damage. Otherwise the process
 * ends when the files are set aside, or stops the node if the operator has to decide. */
void rejoin_if_damaged(struct process *process, struct board *board, int error);

#endif
