/* rejoin.h - a node with a damaged log has its leader replace it by a new member.
 *
 * The node opens no log and runs no core, so it neither votes nor acknowledges. It asks its peers
 * three questions, which leaders of every release answer (members/admission.h), and only then sets
 * its files aside (damage.h). rejoin_policy.h has the questions and all decisions.
 */
#ifndef INSI_RAFT_REJOIN_H
#define INSI_RAFT_REJOIN_H

#include "procs/process/process.h"
#include "procs/raft/rejoin/rejoin_policy.h"
#include "procs/raft/start/marks.h"
#include "shm/pages/board.h"

/* Records what a running node has found, with MARK_LOST or MARK_HALTED, and ends the process.
 * The next one acts on it. */
[[noreturn]] void rejoin_mark_and_exit(struct process *process, enum mark mark, const char *format,
                                       ...) __attribute__((format(printf, 3, 4)));

/* The first step that a start would take if it found damage. has_identity: a file names the log's
 * owner. Changes nothing. */
struct rejoin_step rejoin_predict(const struct process *process, const struct marks *marks,
                                  bool has_identity);

/* At a start, before the log is opened. Returns only if it has no mark that forbids that. */
void rejoin_if_recorded(struct process *process, const struct marks *marks, struct board *board);

/* wal_open has failed with this error. Returns only if that is no damage. Otherwise the process
 * ends when the files are set aside or can be read again, or stops the node if the operator has to
 * decide. */
void rejoin_if_damaged(struct process *process, const struct marks *marks, struct board *board,
                       int error);

#endif
