/* deleted_scopes.h - scopes whose API key was deleted, in the map of one worker.
 *
 * Deleting a key leaves a tombstone for its scope forever. A command that was on its way is then
 * refused with E_SCOPE_GONE, so nothing can be written to the scope after its removal.
 *
 * Purge steps remove what the scope holds. They come through the log like any command, and each is
 * bounded in keys and bytes. Steps are numbered, and a worker ignores a step that is not the next
 * one, so it does no harm to propose a step twice. Storage knows of the deletion and proposes its
 * steps for all workers. When another worker sees the first of them, it writes the tombstone into
 * its own map and continues with steps of its own.
 *
 *     database "doomed": scope(16) -> index(8) stamp_ms(8) steps(8) is_empty(8)
 *
 * The scopes that are not yet empty are also kept in memory, where they take turns, step by step.
 * Functions return 0, E_IO or E_CORRUPT unless stated otherwise.
 */
#ifndef INSI_PROCS_WORKER_APPLY_DELETED_SCOPES_H
#define INSI_PROCS_WORKER_APPLY_DELETED_SCOPES_H

#include <stdint.h>

#include "procs/worker/apply/apply.h"

#define SCOPE_PURGE_KEYS 256
#define SCOPE_PURGE_BYTES (1u << 20) /* keys and values; the last value may exceed it */

struct deleted_scope {
    struct scope scope;
    uint64_t steps; /* done so far */
};

/* The amount that one purge step has removed so far. */
struct scope_purge {
    unsigned removed; /* keys */
    uint64_t bytes;
};
static inline bool scope_purge_is_over(const struct scope_purge *step)
{
    return step->removed >= SCOPE_PURGE_KEYS || step->bytes >= SCOPE_PURGE_BYTES;
}

/* Removes as many of the scope's keys as the step allows. */
typedef int deleted_scopes_remove_fn(void *arg, MDB_txn *txn, const struct scope *scope,
                                     struct scope_purge *step, bool *is_empty);

struct deleted_scopes {
    MDB_dbi database;
    deleted_scopes_remove_fn *remove;
    void *arg;
    struct deleted_scope *pending;
    size_t pending_count, pending_capacity;
    /* the result of the last check: commands of the same scope often follow each other */
    struct scope checked;
    bool has_checked, checked_is_deleted;
};

int deleted_scopes_load(struct deleted_scopes *scopes, const struct map *map, MDB_txn *txn,
                        deleted_scopes_remove_fn *remove, void *arg);
void deleted_scopes_free(struct deleted_scopes *scopes);

/* Returns E_SCOPE_GONE if the scope's key was deleted. */
int deleted_scopes_check(struct deleted_scopes *scopes, MDB_txn *txn, const struct scope *scope);

/* Refuses a command whose row needs a LIVE scope with E_SCOPE_GONE, if the scope was deleted. */
int deleted_scopes_admit(struct deleted_scopes *scopes, const struct apply_context *context,
                         const struct command *command, struct worker_result *result);

/* For a sweeper_job over a struct deleted_scopes: the next step of the first pending scope. */
uint64_t deleted_scopes_next_step(const void *state, struct command *command);

/* Writes the tombstone, unless there is one. */
int deleted_scopes_add(struct deleted_scopes *scopes, MDB_txn *txn, const struct scope *scope,
                       uint64_t index, uint64_t stamp_ms);

/* Implements deleted_scopes_remove_fn for one database of plain keys. */
int deleted_scopes_remove_keys(MDB_txn *txn, MDB_dbi database, const struct scope *scope,
                               struct scope_purge *step, bool *is_empty);

/* Does the step, unless it was done before or the scope is empty. removed: the number of keys.
 * E_NOT_FOUND: the scope has no tombstone. */
int deleted_scopes_purge(struct deleted_scopes *scopes, MDB_txn *txn, const struct scope *scope,
                         uint64_t step, unsigned *removed);

#endif
