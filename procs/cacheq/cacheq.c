/* cacheq.c - what concerns every command. */
#include "procs/cacheq/cacheq.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/error.h"
#include "shm/metrics.h"

static const char cacheq_meta_used[] = "used_bytes";
static const char cacheq_meta_leased[] = "leased";

/* ---- scopes of deleted keys ---- */

/* Removes keys of the scope until the step is over. It seeks the first key each time;
 * procs/worker/deleted_scopes.c explains why. */
static int cacheq_remove_keys(struct cacheq *cacheq, MDB_txn *txn, MDB_dbi database,
                              const struct scope *scope, struct scope_purge *step, bool *is_empty)
{
    bool is_cache = database == cacheq->cache;
    int error = 0;

    *is_empty = false;
    while (error == 0 && !scope_purge_is_over(step)) {
        MDB_val key = {SCOPE_BYTES, (void *)scope->id}, stored;
        uint8_t bytes[KEY_SCOPED_BYTES];
        error = key_seek(txn, database, MDB_SET_RANGE, &key, &stored);
        *is_empty = error == E_NOT_FOUND ||
                    (error == 0 && memcmp(key.mv_data, scope->id, SCOPE_BYTES) != 0);
        if (*is_empty)
            return 0;
        if (error != 0 || key.mv_size > sizeof(bytes))
            return error != 0 ? error : E_CORRUPT;
        memcpy(bytes, key.mv_data, key.mv_size);
        step->removed++;
        step->bytes += key.mv_size + stored.mv_size;
        const MDB_val copy = {key.mv_size, bytes};
        uint64_t due;
        error = is_cache ? cache_remove(cacheq, txn, &copy, &due)
                         : queues_mark_deleted(cacheq, txn, &copy);
    }
    return error;
}

/* Implements deleted_scopes_remove_fn. */
static int cacheq_remove_some(void *arg, MDB_txn *txn, const struct scope *scope,
                              struct scope_purge *step, bool *is_empty)
{
    struct cacheq *cacheq = arg;

    int error = cacheq_remove_keys(cacheq, txn, cacheq->cache, scope, step, is_empty);
    if (error != 0 || !*is_empty)
        return error;
    return cacheq_remove_keys(cacheq, txn, cacheq->queues, scope, step, is_empty);
}

/* The first step that arrives marks the scope as deleted here, whoever proposed it
 * (deleted_scopes.h). */
static int cacheq_purge(struct cacheq *cacheq, const struct worker_turn *turn,
                        struct command *command, struct worker_result *result)
{
    unsigned removed;

    cacheq->sweeps++;
    int error = deleted_scopes_add(&cacheq->deleted_scopes, turn->txn, &command->scope, turn->index,
                                   turn->stamp_ms);
    if (error == 0)
        error = usage_remove_limits(turn, &command->scope);
    if (error == 0)
        error = deleted_scopes_purge(&cacheq->deleted_scopes, turn->txn, &command->scope,
                                     command->step, &removed);
    if (error == 0)
        result->detail = cacheq_number(cacheq, removed);
    return error;
}

/* ---- loading and storing ---- */

static uint64_t cacheq_count(MDB_txn *txn, MDB_dbi database)
{
    MDB_stat stat = {0};

    (void)mdb_stat(txn, database, &stat);
    return stat.ms_entries;
}

/* Everything in "later" is a leased item, a delayed one, or a block of acks (shm/volatile.h). */
static void cacheq_show(const struct cacheq *cacheq, MDB_txn *txn)
{
    uint64_t others = cacheq->leased + cacheq_count(txn, cacheq->acked);
    uint64_t later = cacheq_count(txn, cacheq->later);

    metric_set(&metrics->cache_used_bytes, cacheq->used_bytes);
    metric_set(&metrics->queue_leased_items, cacheq->leased);
    metric_set(&metrics->queue_delayed_items, later > others ? later - others : 0);
}

int cacheq_rewind(void *arg, const struct map *map, MDB_txn *txn)
{
    struct cacheq *cacheq = arg;

    cacheq->dead_items = 0;
    int error = map_meta_get(map, txn, cacheq_meta_used, &cacheq->used_bytes);
    if (error == 0)
        error = map_meta_get(map, txn, cacheq_meta_leased, &cacheq->leased);
    cacheq->stored_leased = cacheq->leased;
    if (error == 0)
        error = expiry_load(cacheq, txn);
    if (error == 0)
        error = queues_load(cacheq, map, txn);
    if (error == 0)
        error = queue_timers_load(cacheq, txn);
    if (error == 0)
        error = waiting_load(&cacheq->waiting, map, txn);
    cacheq_show(cacheq, txn);
    return error;
}

int cacheq_load(void *arg, const struct map *map, MDB_txn *txn)
{
    struct cacheq *cacheq = arg;

    cacheq_free(cacheq);
    buf_init(&cacheq->item, LIMIT_BODY_MAX);
    buf_init(&cacheq->popped, LIMIT_MESSAGE_BYTES);
    buf_init(&cacheq->brief, LIMIT_MESSAGE_BYTES);
    buf_init(&cacheq->lost, LIMIT_MESSAGE_BYTES);
    buf_init(&cacheq->replay, LIMIT_MESSAGE_BYTES);
    cacheq->map = map;
    cacheq->cache = map_database(map, MAP_CACHE);
    cacheq->deadlines = map_database(map, MAP_DEADLINES);
    cacheq->queues = map_database(map, MAP_QUEUES);
    cacheq->items = map_database(map, MAP_ITEMS);
    cacheq->deleted = map_database(map, MAP_DELETED);
    cacheq->held = map_database(map, MAP_HELD);
    cacheq->later = map_database(map, MAP_LATER);
    cacheq->wakes = map_database(map, MAP_WAKES);
    cacheq->acked = map_database(map, MAP_ACKED);
    cacheq->taken = map_database(map, MAP_TAKEN);
    int error = deleted_scopes_load(&cacheq->deleted_scopes, map, txn, cacheq_remove_some, cacheq);
    if (error == 0)
        error = eras_load(&cacheq->eras, map, txn);
    return error != 0 ? error : cacheq_rewind(cacheq, map, txn);
}

int cacheq_store(void *arg, const struct map *map, MDB_txn *txn)
{
    struct cacheq *cacheq = arg;

    cacheq_show(cacheq, txn);
    metric_add(&metrics->queue_dead_items_total, cacheq->dead_items);
    cacheq->dead_items = 0;
    int error = map_meta_put(map, txn, cacheq_meta_used, cacheq->used_bytes);
    if (error != 0 || cacheq->leased == cacheq->stored_leased)
        return error;
    cacheq->stored_leased = cacheq->leased;
    return map_meta_put(map, txn, cacheq_meta_leased, cacheq->leased);
}

void cacheq_free(struct cacheq *cacheq)
{
    deleted_scopes_free(&cacheq->deleted_scopes);
    waiting_free(&cacheq->waiting);
    buf_fini(&cacheq->item);
    buf_fini(&cacheq->popped);
    buf_fini(&cacheq->brief);
    buf_fini(&cacheq->lost);
    buf_fini(&cacheq->replay);
    *cacheq = (struct cacheq){0};
}

int cacheq_give_back(struct cacheq *cacheq, uint64_t bytes)
{
    if (bytes > cacheq->used_bytes)
        return E_CORRUPT;
    cacheq->used_bytes -= bytes;
    return 0;
}

struct slice cacheq_number(struct cacheq *cacheq, uint64_t number)
{
    int len = snprintf(cacheq->number, sizeof(cacheq->number), "%" PRIu64, number);

    return slice_of(cacheq->number, (size_t)len);
}

/* ---- applying ---- */

static const struct cacheq_command cacheq_commands[] = {
    {COMMAND_SCOPE_PURGE, cacheq_purge},
    {0, NULL},
};

static cacheq_apply_fn *cacheq_function(enum command_operation operation)
{
    static const struct cacheq_command *const lists[] = {
        cache_commands,  expiry_commands,       queues_commands,
        leases_commands, waiters_commands,      queue_timers_commands,
        cacheq_commands, cacheq_reads_commands, cacheq_limits_commands};

    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        for (const struct cacheq_command *command = lists[i]; command->apply != NULL; command++) {
            if (command->operation == operation)
                return command->apply;
        }
    }
    return NULL;
}

/* The other commands name no scope, or purge a deleted one. */
static bool cacheq_needs_live_scope(enum command_operation operation)
{
    switch (operation) {
    case COMMAND_CACHE_EXPIRE:
    case COMMAND_QUEUE_POP_CANCEL:
    case COMMAND_QUEUE_WAIT_RENEW:
    case COMMAND_QUEUE_PURGE:
    case COMMAND_QUEUE_WAKE:
    case COMMAND_SCOPE_PURGE:
        return false;
    default:
        return true;
    }
}

int cacheq_apply(void *arg, const struct worker_turn *turn, struct command *command,
                 struct worker_result *result)
{
    struct cacheq *cacheq = arg;
    cacheq_apply_fn *apply = cacheq_function(command->operation);
    int error = 0;

    if (apply == NULL) {
        result->error = E_BAD_COMMAND;
        return 0;
    }
    if (cacheq_needs_live_scope(command->operation))
        error = deleted_scopes_check(&cacheq->deleted_scopes, turn->txn, &command->scope);
    if (error == E_SCOPE_GONE) {
        result->error = error;
        return 0;
    }
    cacheq->moved_bytes = 0;
    if (error == 0)
        error = apply(cacheq, turn, command, result);
    result->kept_bytes += cacheq->moved_bytes;
    return error;
}
