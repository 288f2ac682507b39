/* worker_kind.h - what a kind of state worker (storage, cacheq, events) provides to the library in
 * run.h.
 *
 * All hooks run in one thread. If a hook returns E_IO or E_CORRUPT, the process ends. After
 * E_CORRUPT the map is removed first, because it can be rebuilt from the log.
 */
#ifndef INSI_PROCS_WORKER_APPLY_KIND_H
#define INSI_PROCS_WORKER_APPLY_KIND_H

#include <stddef.h>
#include <stdint.h>

#include "base/config/config.h"
#include "base/model/proc.h"
#include "ipc/link.h"
#include "procs/worker/apply/apply.h"

struct tmpfs_budget;
struct worker;

/* Commands that the leader's worker proposes when their time has come (sweeper.h). */
struct sweeper_job {
    /* Selects the next command, and returns the cluster time from which on it is needed. 0: now;
     * UINT64_MAX: never. */
    uint64_t (*next)(const void *state, struct command *command);
    const void *state;
    const uint64_t *applied; /* how many of these commands were applied */
    unsigned pause_ms;       /* interval between two of them */
    bool is_for_all;         /* all state workers apply them, in one entry */
};

struct worker_kind {
    enum proc proc;
    enum map_kind map_kind;
    bool is_volatile; /* the map has the first right to memory, and no bound (place.h) */
    /* The map is open, and txn reads it. Loads what the worker keeps in memory. May be NULL. */
    int (*load)(void *arg, const struct map *map, MDB_txn *txn);
    /* The map was rolled back to its last commit. Loads again what clients' commands change in
     * memory (applier_can_rehearse). It runs often, so it must be quick. May be NULL. */
    int (*rewind)(void *arg, const struct map *map, MDB_txn *txn);
    /* Finds the database that has the key or the items of such a command, so that their pages can
     * be prefetched (procs/worker/prefetch.h). False: it has none. May be NULL. */
    bool (*database_of)(int operation, enum map_database *out);
    worker_apply_fn *apply; /* for each command that is not OUTER (ipc/command_list.h) */
    /* After all calls of a part with an ack have succeeded. It may still put a refusal into the
     * empty result, and then returns the place of the refused call. May be NULL. */
    unsigned (*judge_part)(void *arg, struct worker_result *result);
    /* Ends an entry that has set effects->needs_finish, once all its workers have accepted it. This
     * is for work that cannot change the result, and that a refusal should not pay for. */
    int (*finish)(void *arg, const struct apply_context *context);
    const struct sweeper_job *sweepers; /* ends with next NULL; may be NULL */
    /* Expands a brief to a result, as of now, for a gateway that asks for it again. May be NULL if
     * no command has a brief. */
    int (*recall)(void *arg, MDB_txn *txn, struct slice brief, struct worker_result *result);
    /* Before each commit: stores what load reads and the worker has kept in memory. May be NULL. */
    int (*store)(void *arg, const struct map *map, MDB_txn *txn);
    /* After each commit, and once at the start, for what the map already holds. May be NULL. */
    void (*committed)(void *arg, struct worker *worker);
    /* After the node's space on tmpfs was measured: before the map is opened, and soon after any
     * commit. The budget stays valid, and is updated in place. May be NULL. */
    void (*measured)(void *arg, struct worker *worker, const struct tmpfs_budget *budget);
    /* Before the map is opened, and after the configuration was reloaded. May be NULL. */
    void (*configured)(void *arg, const struct config *config);
    /* Before the turn's messages leave. Everything that arrived in the turn is committed. May be
     * NULL. */
    void (*turn_ended)(void *arg, struct worker *worker);
    /* For a kind that exchanges messages of its own with gateways, which are given by index. Their
     * links come up and go down. Messages that the library does not handle are passed on, and must
     * be consumed to the end or refused (ipc/link.h). Everything that arrived before is committed.
     * All three hooks or none. */
    void (*gateway_up)(void *arg, struct worker *worker, unsigned gateway);
    void (*gateway_down)(void *arg, struct worker *worker, unsigned gateway);
    void (*gateway_message)(void *arg, struct worker *worker, unsigned gateway, enum msg type,
                            struct unpack *body);
    void *arg;
};

#endif
