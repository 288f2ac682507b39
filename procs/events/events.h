/* events.h - the state of the events worker: the ring of retained events (shm/records/ring.h),
 * scopes of deleted API keys, and a fanout for each gateway (fanout.h).
 *
 * The result of publishing depends only on the entry and the map. How much the ring retains is a
 * setting of this node, so it also decides what a purge of a deleted scope finds. Neither appears
 * in results or in the state that nodes compare. Dropping and purging happen in bounded steps when
 * transactions are committed.
 *
 * Functions return an error only if the map fails: E_IO or E_CORRUPT.
 */
#ifndef INSI_PROCS_EVENTS_H
#define INSI_PROCS_EVENTS_H

#include "base/node/tmpfs_budget.h"
#include "procs/events/fanout.h"
#include "procs/worker/apply/deleted_scopes.h"
#include "procs/worker/worker.h"

#define EVENTS_DROP_STEP 8192   /* events that a transaction may drop beyond those that it adds */
#define EVENTS_PURGE_STEP 16384 /* events that a purge step reads */

struct events {
    const struct map *map;
    struct ring ring;
    struct event_quota quotas;
    struct deleted_scopes deleted_scopes;
    struct position purge_after;       /* up to here, no event of the first pending scope is left */
    uint64_t retention_bytes;          /* as configured */
    const struct tmpfs_budget *budget; /* NULL: not known yet */
    bool is_shrinking;                 /* the ring exceeds a retention that was reduced */
    struct fanout fanouts[LIMIT_GATEWAYS];
};

void events_init(struct events *events);
void events_free(struct events *events);

/* Hooks of struct worker_kind; arg is a struct events. */
void events_configured(void *arg, const struct config *config);
int events_load(void *arg, const struct map *map, MDB_txn *txn);
int events_rewind(void *arg, const struct map *map, MDB_txn *txn);
int events_store(void *arg, const struct map *map, MDB_txn *txn);
int events_apply(void *arg, const struct apply_context *context, struct command *command,
                 struct worker_result *result);

/* Handles a message from a gateway. */
void events_on_message(struct events *events, unsigned gateway, enum msg type, struct unpack *body,
                       uint64_t applied_index);

/* These functions send to all gateways what can be sent now: new events to live subscribers, and a
 * step of each sweep. Everything up to applied_index must be committed. */
bool events_have_unsent(const struct events *events, uint64_t applied_index);
bool events_have_sweeps(const struct events *events);
int events_run_live(struct events *events, MDB_txn *txn, uint64_t applied_index);
int events_run_sweeps(struct events *events, MDB_txn *txn);

/* Returns whether there is something to purge or drop, even if nothing is published. events_store
 * does one step of it. */
bool events_need_housekeeping(const struct events *events);

#endif
