/* cacheq.c - loads and stores the state, finds the function of each command, and applies those
 * that concern both the cache and queues. */
#include "procs/cacheq/cacheq.h"

#include <stddef.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/version.h"
#include "procs/cacheq/cache/entries.h"
#include "procs/cacheq/eviction.h"
#include "procs/cacheq/queues/batches.h"
#include "procs/cacheq/queues/groups.h"
#include "procs/cacheq/queues/ledgers.h"
#include "procs/cacheq/queues/queue_timers.h"
#include "procs/cacheq/queues/queues.h"
#include "procs/cacheq/queues/waiters.h"
#include "procs/cacheq/small_scopes.h"
#include "shm/pages/metrics.h"

static const char cacheq_meta_used[] = "used_bytes";

/* Optional numbers in "meta". Each is written only when it changes, so older maps lack it. */
static const struct {
    const char *name;
    size_t place; /* offset in struct cacheq */
} cacheq_numbers[CACHEQ_NUMBERS] = {
    {"leased", offsetof(struct cacheq, leased_count)},
    {"limit_bytes", offsetof(struct cacheq, limit_bytes)},
    {"evictable_bytes", offsetof(struct cacheq, evictable_bytes)},
    {"acked_bytes", offsetof(struct cacheq, acked_bytes)},
    {"evictable_writes", offsetof(struct cacheq, evictable_writes)},
    {"runs_bytes", offsetof(struct cacheq, runs_bytes)},
    {"last_run", offsetof(struct cacheq, last_run)},
};

/* ---- deleted scopes ---- */

static int cacheq_remove_key(struct cacheq *cacheq, MDB_txn *txn, MDB_dbi database,
                             const struct scope *scope, const MDB_val *key)
{
    struct slice name = slice_of(key->mv_data, key->mv_size);
    struct batch_view *batch;
    uint64_t due;

    if (database == cacheq->cache)
        return entries_remove(cacheq, txn, key, &due);
    if (database == cacheq->queues)
        return queues_mark_deleted(cacheq, txn, key);
    slice_cut(&name, SCOPE_BYTES);
    int error = batches_find(cacheq, txn, scope, name, &batch);
    return error != 0 ? error : batches_mark_deleted(cacheq, txn, batch);
}

/* Removes keys of the scope until the step is over. It seeks the first key each time;
 * procs/worker/apply/deleted_scopes.c explains why. */
static int cacheq_remove_keys(struct cacheq *cacheq, MDB_txn *txn, MDB_dbi database,
                              const struct scope *scope, struct scope_purge *step, bool *is_empty)
{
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
        key.mv_data = bytes;
        error = cacheq_remove_key(cacheq, txn, database, scope, &key);
    }
    return error;
}

/* Implements deleted_scopes_remove_fn. Queues come last, because an ending batch may create one. */
static int cacheq_remove_some(void *arg, MDB_txn *txn, const struct scope *scope,
                              struct scope_purge *step, bool *is_empty)
{
    struct cacheq *cacheq = arg;
    const MDB_dbi databases[] = {cacheq->cache, cacheq->batches, cacheq->queues};
    int error = 0;

    *is_empty = true;
    for (size_t i = 0; i < sizeof(databases) / sizeof(databases[0]) && error == 0 && *is_empty; i++)
        error = cacheq_remove_keys(cacheq, txn, databases[i], scope, step, is_empty);
    return error;
}

/* The first step marks the scope as deleted here, whoever proposed it (deleted_scopes.h). */
static int cacheq_purge(struct cacheq *cacheq, const struct apply_context *context,
                        struct command *command, struct worker_result *result)
{
    unsigned removed;

    cacheq->purges++;
    int error = deleted_scopes_add(&cacheq->deleted_scopes, context->txn, &command->scope,
                                   context->index, context->stamp_ms);
    if (error == 0)
        error = groups_remove_all(cacheq, context, &command->scope);
    if (error == 0)
        error = usage_remove_limits(context, &command->scope);
    if (error == 0)
        error = deleted_scopes_purge(&cacheq->deleted_scopes, context->txn, &command->scope,
                                     command->step, &removed);
    if (error == 0)
        worker_result_add_text(result, (int64_t)removed);
    return error;
}

/* ---- loading and storing ---- */

static uint64_t *cacheq_number(struct cacheq *cacheq, unsigned which)
{
    return (uint64_t *)((char *)cacheq + cacheq_numbers[which].place);
}

static uint64_t cacheq_count(MDB_txn *txn, MDB_dbi database)
{
    MDB_stat stat = {0};

    (void)mdb_stat(txn, database, &stat);
    return stat.ms_entries;
}

/* Sets the metrics. Each record in "later" is a leased item, a delayed one, or a block of acks. */
static void cacheq_show(const struct cacheq *cacheq, MDB_txn *txn)
{
    uint64_t others = cacheq->leased_count + cacheq_count(txn, cacheq->acked);
    uint64_t timers = cacheq_count(txn, cacheq->timers);

    metric_set(&metrics->cache_used_bytes, cacheq->used_bytes);
    metric_set(&metrics->cache_spare_bytes, cacheq_spare_bytes(cacheq));
    metric_set(&metrics->queue_leased_items, cacheq->leased_count);
    metric_set(&metrics->queue_delayed_items, timers > others ? timers - others : 0);
    metric_set(&metrics->queue_runs_bytes, cacheq->runs_bytes);
}

int cacheq_rewind(void *arg, const struct map *map, MDB_txn *txn)
{
    struct cacheq *cacheq = arg;

    cacheq->dead_items = cacheq->expired_items = cacheq->evictions = cacheq->dropped_acks = 0;
    cacheq->discarded_items = 0;
    cacheq->applying.index = cacheq->open_key.name_len = 0;
    cacheq->batch.is_loaded = cacheq->batch.is_changed = false;
    int error = map_meta_get(map, txn, cacheq_meta_used, &cacheq->used_bytes);
    for (unsigned i = 0; i < CACHEQ_NUMBERS && error == 0; i++) {
        error = map_meta_get(map, txn, cacheq_numbers[i].name, &cacheq->stored_numbers[i]);
        *cacheq_number(cacheq, i) = cacheq->stored_numbers[i];
    }
    if (error == 0)
        error = entries_load(cacheq, txn);
    if (error == 0)
        error = queues_load(cacheq, map, txn);
    if (error == 0)
        error = queue_timers_load(cacheq, txn);
    if (error == 0)
        error = ledgers_load(cacheq, txn);
    if (error == 0)
        error = waiting_load(&cacheq->waiting, map, txn);
    if (error == 0)
        error = small_scopes_rewind(cacheq, txn);
    cacheq_show(cacheq, txn);
    return error;
}

int cacheq_load(void *arg, const struct map *map, MDB_txn *txn)
{
    struct cacheq *cacheq = arg;

    cacheq_free(cacheq);
    buf_init(&cacheq->item, LIMIT_BODY_MAX);
    worker_result_init(&cacheq->deferred);
    cacheq->map = map;
    cacheq->cache = map_database(map, MAP_CACHE);
    cacheq->deadlines = map_database(map, MAP_DEADLINES);
    cacheq->queues = map_database(map, MAP_QUEUES);
    cacheq->items = map_database(map, MAP_ITEMS);
    cacheq->deleted = map_database(map, MAP_DELETED);
    cacheq->leased = map_database(map, MAP_LEASED);
    cacheq->timers = map_database(map, MAP_QUEUE_TIMERS);
    cacheq->wakes = map_database(map, MAP_WAKES);
    cacheq->acked = map_database(map, MAP_ACKED);
    cacheq->taken = map_database(map, MAP_TAKEN);
    cacheq->jobs = map_database(map, MAP_JOBS);
    cacheq->unique = map_database(map, MAP_UNIQUE);
    cacheq->blocked = map_database(map, MAP_BLOCKED);
    cacheq->order_keys = map_database(map, MAP_ORDER_KEYS);
    cacheq->suspects = map_database(map, MAP_SUSPECTS);
    cacheq->holds = map_database(map, MAP_HOLDS);
    cacheq->expiry_times = map_database(map, MAP_EXPIRIES);
    cacheq->origins = map_database(map, MAP_ORIGINS);
    cacheq->batches = map_database(map, MAP_BATCHES);
    cacheq->batch_names = map_database(map, MAP_BATCH_NAMES);
    cacheq->parts = map_database(map, MAP_PARTS);
    cacheq->failures = map_database(map, MAP_FAILURES);
    cacheq->journals = map_database(map, MAP_JOURNALS);
    cacheq->fair = map_database(map, MAP_FAIR);
    cacheq->runs = map_database(map, MAP_RUNS);
    cacheq->run_jobs = map_database(map, MAP_RUN_JOBS);
    cacheq->ledgers = map_database(map, MAP_LEDGERS);
    cacheq->evictable = map_database(map, MAP_EVICTABLE);
    cacheq->evictable_ranks = map_database(map, MAP_EVICTABLE_RANKS);
    cacheq->acked_order = map_database(map, MAP_ACKED_ORDER);
    int error = deleted_scopes_load(&cacheq->deleted_scopes, map, txn, cacheq_remove_some, cacheq);
    if (error == 0)
        error = eras_load(&cacheq->eras, map, txn);
    return error != 0 ? error : cacheq_rewind(cacheq, map, txn);
}

int cacheq_store(void *arg, const struct map *map, MDB_txn *txn)
{
    struct cacheq *cacheq = arg;

    small_scopes_commit(cacheq);
    cacheq_show(cacheq, txn);
    metric_add(&metrics->queue_dead_items_total, cacheq->dead_items);
    metric_add(&metrics->queue_expired_items_total, cacheq->expired_items);
    metric_add(&metrics->queue_discarded_items_total, cacheq->discarded_items);
    metric_add(&metrics->cache_evictions_total, cacheq->evictions);
    metric_add(&metrics->queue_acks_dropped_total, cacheq->dropped_acks);
    cacheq->dead_items = cacheq->expired_items = cacheq->evictions = cacheq->dropped_acks = 0;
    cacheq->discarding.unlogged += cacheq->discarded_items;
    cacheq->discarded_items = 0;
    int error = map_meta_put(map, txn, cacheq_meta_used, cacheq->used_bytes);
    for (unsigned i = 0; i < CACHEQ_NUMBERS && error == 0; i++) {
        const uint64_t number = *cacheq_number(cacheq, i);
        if (number != cacheq->stored_numbers[i])
            error = map_meta_put(map, txn, cacheq_numbers[i].name, number);
        cacheq->stored_numbers[i] = number;
    }
    return error != 0 ? error : batches_store(cacheq, txn);
}

void cacheq_free(struct cacheq *cacheq)
{
    deleted_scopes_free(&cacheq->deleted_scopes);
    waiting_free(&cacheq->waiting);
    buf_fini(&cacheq->item);
    worker_result_free(&cacheq->deferred);
    *cacheq = (struct cacheq){0};
}

/* ---- applying ---- */

static int cacheq_expire(struct cacheq *cacheq, const struct apply_context *context,
                         struct command *, struct worker_result *result)
{
    unsigned entries = 0, waiters = 0;

    cacheq->expiries++;
    int error = entries_expire(cacheq, context, EXPIRE_STEP_ENTRIES, 0, &entries);
    if (error == 0)
        error = waiters_drop_dead(cacheq, context, EXPIRE_STEP_WAITERS, &waiters);
    worker_result_add_text(result, (int64_t)entries + waiters);
    return error;
}

static int cacheq_set_limits(struct cacheq *, const struct apply_context *context,
                             struct command *command, struct worker_result *result)
{
    return usage_set_limits(context, command, result);
}

static const struct cacheq_command cacheq_commands[] = {
    {COMMAND_SCOPE_PURGE, cacheq_purge},
    {COMMAND_CACHE_EXPIRE, cacheq_expire},
    {COMMAND_QUOTA_SET, cacheq_set_limits},
    {0, NULL},
};

static cacheq_apply_fn *cacheq_function(enum command_operation operation)
{
    static const struct cacheq_command *const lists[] = {
        cache_commands, queues_commands,  pops_commands,  leases_commands, jobs_commands,
        sweep_commands, waiters_commands, wake_commands,  groups_commands, batches_commands,
        runs_commands,  signals_commands, cacheq_commands};

    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        for (const struct cacheq_command *command = lists[i]; command->apply != NULL; command++) {
            if (command->operation == operation)
                return command->apply;
        }
    }
    return NULL;
}

int cacheq_apply(void *arg, const struct apply_context *context, struct command *command,
                 struct worker_result *result)
{
    struct cacheq *cacheq = arg;
    cacheq_apply_fn *apply = cacheq_function(command->operation);

    if (apply == NULL) {
        result->error = E_BAD_COMMAND;
        return 0;
    }
    if (cacheq->applying.index != context->index)
        cacheq->applying = (struct cacheq_applying){context->index, .scope = command->scope};
    if (command->limit_bytes != 0 && context->level >= JOB_ID_LEVEL)
        cacheq->limit_bytes = command->limit_bytes;
    int error = deleted_scopes_admit(&cacheq->deleted_scopes, context, command, result);
    if (error != 0 || result->error != 0)
        return error;
    const uint64_t used_before = cacheq->used_bytes;
    error = apply(cacheq, context, command, result);
    CHECK(error != 0 || cacheq->open_key.name_len == 0);
    if (error != 0 || (result->error != 0 && context->level >= ADMISSION_LEVEL))
        return error;
    return eviction_settle(cacheq, context, used_before);
}
