/* event_quota.h - each scope's use of the ring, and its limit event_bytes (shm/records/quota.h).
 *
 * The ring has the events of all scopes in one order. So an account lists the indexes of its
 * scope's events in memory, to find the oldest one without a search. The accounts follow the ring
 * just before each commit, so a rollback does not concern them. After a start they read the whole
 * ring, in steps. Like the ring, they are not part of the state that nodes compare. They begin at
 * level 2.
 *
 * Functions return 0, E_IO or E_CORRUPT.
 */
#ifndef INSI_PROCS_EVENTS_EVENT_QUOTA_H
#define INSI_PROCS_EVENTS_EVENT_QUOTA_H

#include <sys/queue.h>

#include "base/table.h"
#include "shm/records/ring.h"

/* Events that a transaction reads or drops, beyond those that it adds. */
#define EVENT_QUOTA_STEP_EVENTS 8192

struct event_account;

struct event_quota { /* zeroed before first use */
    const struct map *map;
    struct ring *ring;
    struct table table;
    STAILQ_HEAD(, event_account) due; /* accounts to check against their limits, and store */
    size_t due_count;
    struct position counted; /* the accounts have the events up to here */
    bool is_active;          /* the cluster's level has limits */
    bool is_behind;          /* the ring has events after `counted` */
};

int event_quota_load(struct event_quota *quotas, const struct map *map, MDB_txn *txn,
                     struct ring *ring);
void event_quota_free(struct event_quota *quotas);

/* Call these before each commit, in this order. event_quota_trim counts the new events. Then it
 * drops the oldest indexes of the scopes above their limits, but not those of this transaction. It
 * calls visit for each event before it drops it. */
int event_quota_trim(struct event_quota *quotas, MDB_txn *txn, ring_visit_fn *visit, void *arg);
int event_quota_store(struct event_quota *quotas, MDB_txn *txn);
bool event_quota_have_work(const struct event_quota *quotas); /* for another transaction */

/* Call before the oldest event of a scope leaves the ring for another reason. */
void event_quota_on_remove(struct event_quota *quotas, const struct ring_event *event);
void event_quota_on_limit(struct event_quota *quotas,
                          const struct scope *scope); /* its limit may have changed */
/* Call when a deleted scope has no more events. */
int event_quota_forget(struct event_quota *quotas, MDB_txn *txn, const struct scope *scope);

/* Events of the scope up to this index may be missing, because of its limit or the ring's. */
uint64_t event_quota_dropped_index(const struct event_quota *quotas, const struct scope *scope);

#endif
