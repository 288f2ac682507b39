/* stream.h - a state worker's end of the worker stream: requests it, and applies its entries. */
#ifndef INSI_PROCS_WORKER_STREAM_H
#define INSI_PROCS_WORKER_STREAM_H

#include "procs/worker/worker_state.h"

int stream_open(struct worker *worker);
/* At the end of a turn: continues with the backlog, as far as outcomes are known. */
void stream_run_backlog(struct worker *worker);

#endif
