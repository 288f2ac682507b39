/* ledgers.h - the accounts of past runs: how many bytes each queue and each scope keeps, and when a
 * queue has some to delete. runs.h has the rules that use them.
 *
 * A ledger is stored only while it has runs. It outlives its queue until they are swept.
 */
#ifndef INSI_PROCS_CACHEQ_LEDGERS_H
#define INSI_PROCS_CACHEQ_LEDGERS_H

#include "procs/cacheq/state.h"

#define LEDGER_DELETED 0 /* the due_ms of a ledger that no queue has any more */

struct ledger {
    uint64_t id;
    struct scope scope;
    uint64_t bytes;   /* size of its runs; 0: the ledger is not stored */
    uint64_t keep_ms; /* how long they stay */
    uint64_t due_ms;  /* when RUNS_SWEEP visits it next */
};

int ledgers_load(struct cacheq *cacheq, MDB_txn *txn);

/* Reads a ledger. A missing one has only its id. */
int ledgers_get(const struct cacheq *cacheq, MDB_txn *txn, uint64_t id, struct ledger *out);
/* Replaces `old`, as it was read, and updates all sums and indexes. */
int ledgers_put(struct cacheq *cacheq, MDB_txn *txn, const struct ledger *old,
                const struct ledger *changed);

/* Reads the ledger that is due first, unless that is after by_ms. E_NOT_FOUND. */
int ledgers_find_due(struct cacheq *cacheq, MDB_txn *txn, uint64_t by_ms, struct ledger *out);
/* Reads the largest ledger of the scope with the most bytes, each within a factor of two. There
 * must be one. */
int ledgers_find_largest(const struct cacheq *cacheq, MDB_txn *txn, struct ledger *out);

#endif
