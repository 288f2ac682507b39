/* siblings.h - the links to the other state workers of this node, and the entries that the worker
 * shares with them. verdicts.h has the rules. */
#ifndef INSI_PROCS_WORKER_SIBLINGS_H
#define INSI_PROCS_WORKER_SIBLINGS_H

#include "procs/worker/worker_state.h"

int siblings_open(struct worker *worker);
/* Applies or refuses the shared entry at the front of the backlog, which has space. False: it
 * has to wait. */
bool siblings_apply(struct worker *worker, const struct backlog_item *first);
void siblings_send(struct worker *worker); /* at the end of a turn, after the commit */

#endif
