/* pops.h - what the worker needs of pops besides their commands. */
#ifndef INSI_PROCS_CACHEQ_POPS_H
#define INSI_PROCS_CACHEQ_POPS_H

#include "procs/cacheq/state.h"

/* Implements the hook recall: returns the items of a QUEUE_TAKE that are still leased. */
int pops_recall(void *arg, MDB_txn *txn, struct slice brief, struct worker_result *result);

#endif
