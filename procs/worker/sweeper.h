/* sweeper.h - while this node is the leader, proposes the commands that a state worker needs at a
 * certain time, such as the removal of expired data. There is a sweeper for each sweeper_job of the
 * worker's kind, one for the backfill of usage.h, and one for the expiry of slots.h.
 *
 * Each has one command in flight at a time, with a pause before the next one, so that a million
 * entries that expire in the same second do not block other work. Raft may lose a proposal, so the
 * sweeper proposes again after SWEEPER_RETRY_MS or a change of role. So applying a command twice
 * must do no harm. If there is nothing to do, there is no timer.
 */
#ifndef INSI_PROCS_WORKER_SWEEPER_H
#define INSI_PROCS_WORKER_SWEEPER_H

#include "procs/worker/worker_state.h"

#define SWEEPER_RETRY_MS 2000

void sweepers_open(struct worker *worker);
void sweepers_on_committed(struct worker *worker);
/* Also when the stream resumes, because earlier proposals may be lost. */
void sweepers_on_role_changed(struct worker *worker);

#endif
