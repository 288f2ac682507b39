/* small_scopes.c - computes the sum of the small scopes, and keeps it current. */
#include "procs/cacheq/small_scopes.h"

static int small_scopes_measure(const struct cacheq *cacheq, MDB_txn *txn,
                                const struct scope *scope, const struct quota *quota,
                                uint64_t *bytes)
{
    uint64_t evictable_bytes;

    int error = cache_evictable_sum(txn, cacheq->evictable, scope, &evictable_bytes);
    *bytes = quota->used[QUOTA_CACHE] + quota->used[QUOTA_QUEUES] - evictable_bytes;
    return error;
}

static int small_scopes_held(const struct cacheq *cacheq, MDB_txn *txn, const struct scope *scope,
                             uint64_t *bytes)
{
    const struct quota *quota;

    *bytes = 0;
    int error = usage_get(cacheq->usage, txn, scope, &quota);
    return error != 0 ? error : small_scopes_measure(cacheq, txn, scope, quota, bytes);
}

/* Returns the contribution to the sum of a scope that holds `bytes`. */
static uint64_t small_scopes_share(const struct cacheq *cacheq, uint64_t bytes)
{
    return bytes <= cacheq->small.each_bytes ? bytes : 0;
}

struct small_scopes_pass {
    struct cacheq *cacheq;
    MDB_txn *txn;
    int error;
};

static bool small_scopes_visit(const struct scope *scope, const struct quota *quota, void *arg)
{
    struct small_scopes_pass *pass = arg;
    uint64_t bytes;

    pass->error = small_scopes_measure(pass->cacheq, pass->txn, scope, quota, &bytes);
    pass->cacheq->small.sum += small_scopes_share(pass->cacheq, bytes);
    return pass->error == 0;
}

static int small_scopes_count(struct cacheq *cacheq, MDB_txn *txn, uint64_t each_bytes)
{
    struct small_scopes_pass pass = {cacheq, txn, 0};

    if (cacheq->small.each_bytes == each_bytes)
        return 0;
    cacheq->small = (struct cacheq_small){each_bytes, 0};
    usage_observe(cacheq->usage, small_scopes_on_change, cacheq);
    int error = usage_store(cacheq->usage, txn);
    if (error == 0)
        error = quota_scan(cacheq->map, txn, small_scopes_visit, &pass);
    return error != 0 ? error : pass.error;
}

int small_scopes_fit(struct cacheq *cacheq, const struct apply_context *context,
                     const struct scope *scope, uint64_t bytes, uint64_t each_bytes,
                     uint64_t all_bytes, bool *fits)
{
    uint64_t held;

    *fits = false;
    cacheq->usage = context->usage;
    if (cacheq->usage->backfill.stage != QUOTA_BACKFILL_DONE)
        return 0;
    int error = small_scopes_held(cacheq, context->txn, scope, &held);
    if (error != 0 || held + bytes > each_bytes)
        return error;
    error = small_scopes_count(cacheq, context->txn, each_bytes);
    *fits = cacheq->small.sum + bytes <= all_bytes;
    return error;
}

int small_scopes_on_change(void *arg, MDB_txn *txn, const struct scope *scope, int64_t added)
{
    struct cacheq *cacheq = arg;
    uint64_t held;

    if (cacheq->small.each_bytes == 0)
        return 0;
    int error = small_scopes_held(cacheq, txn, scope, &held);
    cacheq->small.sum -= small_scopes_share(cacheq, held - (uint64_t)added);
    cacheq->small.sum += small_scopes_share(cacheq, held);
    return error;
}

void small_scopes_commit(struct cacheq *cacheq)
{
    if (cacheq_unevictable_bytes(cacheq) < cacheq->limit_bytes / 2)
        cacheq->small = (struct cacheq_small){0};
    cacheq->committed_small = cacheq->small;
}

/* A pass that was rolled back is repeated here, or each refused transaction would need one. */
int small_scopes_rewind(struct cacheq *cacheq, MDB_txn *txn)
{
    const uint64_t each_bytes = cacheq->small.each_bytes;

    cacheq->small = cacheq->committed_small;
    int error = small_scopes_count(cacheq, txn, each_bytes);
    cacheq->committed_small = cacheq->small;
    return error;
}
