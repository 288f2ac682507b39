/* usage.h - counts the bytes of each scope in a worker's map (shm/records/quota.h), and decides
 * whether a write fits the scope's limit.
 *
 * Counting. The map reports every change of a record in the databases of usage_sources (usage.c),
 * so no command can forget to count. Only bytes outside the map need usage_charge and
 * usage_refund. A command that may add bytes first asks usage_admit_put or usage_quota_left.
 *
 * The backfill. Releases below level 2 count nothing, so their records are counted later, in the
 * order of databases and keys. The raise of the level does the first step, and each QUOTA_COUNT
 * another one. A change counts only if the backfill has passed its key. So the numbers depend on
 * the log alone (I2), and nothing is stored while an older release could still open the map. Limits
 * can be set once the backfill is done.
 *
 * The applier owns the accounts, and stores them or rolls them back with the transaction. Functions
 * return 0, E_IO or E_CORRUPT.
 */
#ifndef INSI_PROCS_WORKER_APPLY_USAGE_H
#define INSI_PROCS_WORKER_APPLY_USAGE_H

#include "procs/worker/apply/apply.h"
#include "shm/records/quota.h"

#define USAGE_ACCOUNTS 64       /* accounts in memory; each has a bit in `loaded` and `changed` */
#define USAGE_STEP_RECORDS 4096 /* per step of the backfill */

struct usage_account {
    struct scope scope;
    struct quota quota;
};

struct usage_owner { /* the scope of a queue */
    bool is_known;
    uint64_t queue;
    struct scope scope;
};

/* Is called after the use of a scope has changed. */
typedef int usage_change_fn(void *arg, MDB_txn *txn, const struct scope *scope, int64_t added);

struct usage {
    const struct map *map;
    struct apply_tally *tally; /* tally of the command that is being applied */
    struct quota_backfill backfill;
    uint64_t steps;             /* backfill steps since the map was opened */
    usage_change_fn *on_change; /* may be NULL */
    void *arg;
    struct usage_owner last_owner; /* a job has several records, which all ask for it */
    uint64_t loaded, changed;
    struct usage_account accounts[USAGE_ACCOUNTS]; /* used by the open transaction */
};

/* ---- for commands ---- */

/* Returns a record's quota cost. The lengths are those of its key and value in the database. */
uint64_t usage_cost(enum map_database database, size_t key_len, size_t stored_len);
/* The same for a whole record. A queue's counters are free, or an upgrade could fill a quota. */
uint64_t usage_record_cost(enum map_database database, size_t key_len, const MDB_val *stored);

/* The limits and the use of a scope. *out is valid until the next write or call of this module. */
int usage_get(struct usage *usage, MDB_txn *txn, const struct scope *scope,
              const struct quota **out);
/* Sets the one observer, until the map is opened again. */
void usage_observe(struct usage *usage, usage_change_fn *on_change, void *arg);

/* How many more bytes the scope may use. QUOTA_NONE: it has no limit. */
int usage_quota_left(const struct apply_context *context, const struct scope *scope,
                     enum quota_kind kind, uint64_t *out);
/* Makes E_QUOTA_EXCEEDED the result, with the name of the limit as its detail. */
void usage_refuse(enum quota_kind kind, struct worker_result *result);
/* Refuses unless the scope has quota left for a record of stored_len bytes, which replaces the one
 * with the command's key. */
int usage_admit_put(const struct apply_context *context, enum map_database database,
                    const struct command *command, size_t stored_len, struct worker_result *result);

/* For QUOTA_BLOBS. A deleted scope needs its refunds, too, or its record stays. */
int usage_charge(const struct apply_context *context, const struct scope *scope,
                 enum quota_kind kind, uint64_t bytes);
int usage_refund(const struct apply_context *context, const struct scope *scope,
                 enum quota_kind kind, uint64_t bytes);

/* The keys of items name only their queue. Call these before its first item and after its last. */
int usage_add_queue(const struct apply_context *context, uint64_t id, const struct scope *scope);
int usage_remove_queue(const struct apply_context *context, uint64_t id);

/* Applies a QUOTA_SET. During the backfill, the result is E_QUOTA_COUNTING. */
int usage_set_limits(const struct apply_context *context, const struct command *command,
                     struct worker_result *result);
int usage_remove_limits(const struct apply_context *context, const struct scope *scope);

/* ---- for the worker's library ---- */

int usage_load(struct usage *usage, struct map *map, MDB_txn *txn, struct apply_tally *tally);
void usage_rewind(struct usage *usage);
int usage_store(struct usage *usage, MDB_txn *txn);

int usage_count(struct usage *usage, MDB_txn *txn); /* does a step of the backfill */

#endif
