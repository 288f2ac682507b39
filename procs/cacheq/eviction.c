/* eviction.c - chooses what to evict. entries.c and acked.c remove it. */
#include "procs/cacheq/eviction.h"

#include <sys/param.h>

#include "base/error.h"
#include "base/version.h"
#include "procs/cacheq/cache/entries.h"
#include "procs/cacheq/queues/acked.h"

uint64_t eviction_need(const struct cacheq *cacheq, uint64_t bytes, uint64_t limit_bytes)
{
    const uint64_t after = cacheq->used_bytes + bytes;

    return after > limit_bytes ? MIN(bytes, after - limit_bytes) : 0;
}

/* From level 4 on, the bound is so high that all expired entries go before any live one. */
int eviction_expire(struct cacheq *cacheq, const struct apply_context *context, uint64_t bytes,
                    uint64_t limit_bytes)
{
    const uint64_t more = context->level >= EVICTION_LEVEL ? bytes / CACHE_ENTRY_BYTES : 0;
    unsigned removed = 0;

    if (bytes > limit_bytes || eviction_need(cacheq, bytes, limit_bytes) == 0)
        return 0;
    return entries_expire(cacheq, context, CACHE_FULL_EXPIRES + (unsigned)more, limit_bytes - bytes,
                          &removed);
}

/* The size down to which evictable entries are evicted. */
static uint64_t eviction_floor(const struct apply_context *context, uint64_t limit_bytes)
{
    return context->level >= ADMISSION_LEVEL ? limit_bytes / EVICTION_ENTRIES_PART : 0;
}

int eviction_free(struct cacheq *cacheq, const struct apply_context *context, uint64_t enough_bytes,
                  uint64_t limit_bytes)
{
    int error = 0;

    while (error == 0 && cacheq->used_bytes > enough_bytes) {
        error = E_NOT_FOUND;
        if (cacheq->acked_bytes <= limit_bytes / EVICTION_ACKS_PART &&
            cacheq->evictable_bytes > eviction_floor(context, limit_bytes))
            error = entries_evict(cacheq, context, NULL);
        if (error == E_NOT_FOUND && cacheq->acked_bytes > 0)
            error = acked_forget_oldest(cacheq, context->txn);
    }
    return error == E_NOT_FOUND ? 0 : error;
}

int eviction_free_own(struct cacheq *cacheq, const struct apply_context *context,
                      const struct scope *scope, uint64_t bytes)
{
    uint64_t before;

    if (bytes == 0)
        return 0;
    int error = cache_evictable_sum(context->txn, cacheq->evictable, scope, &before);
    for (uint64_t sum = before; error == 0 && sum > 0 && before - sum < bytes;) {
        error = entries_evict(cacheq, context, scope);
        if (error == 0)
            error = cache_evictable_sum(context->txn, cacheq->evictable, scope, &sum);
    }
    return error == E_NOT_FOUND ? E_CORRUPT : error;
}

int eviction_make_space(struct cacheq *cacheq, const struct apply_context *context, uint64_t bytes,
                        uint64_t limit_bytes, bool *fits)
{
    int error = eviction_expire(cacheq, context, bytes, limit_bytes);
    const uint64_t need = eviction_need(cacheq, bytes, limit_bytes);

    *fits = bytes <= limit_bytes && need <= cacheq_spare_bytes(cacheq);
    if (error != 0 || !*fits)
        return error;
    return eviction_free(cacheq, context, cacheq->used_bytes - need, limit_bytes);
}

/* How many bytes the current log entry has to free for the limit. */
static uint64_t eviction_due_bytes(const struct cacheq *cacheq)
{
    if (cacheq->used_bytes <= cacheq->limit_bytes || cacheq->limit_bytes == 0 ||
        cacheq_spare_bytes(cacheq) == 0)
        return 0;
    return MIN(cacheq->applying.added_bytes, cacheq->used_bytes - cacheq->limit_bytes);
}

/* Bytes evicted for the scope's quota also count for the limit. */
int eviction_finish(void *arg, const struct apply_context *context)
{
    struct cacheq *cacheq = arg;
    const struct cacheq_applying *applying = &cacheq->applying;
    const uint64_t bytes = eviction_due_bytes(cacheq), enough_bytes = cacheq->used_bytes - bytes;
    const struct quota *quota;
    unsigned removed = 0;

    int error =
        entries_expire(cacheq, context, CACHE_FULL_EXPIRES + (unsigned)(bytes / CACHE_ENTRY_BYTES),
                       enough_bytes, &removed);
    if (error == 0)
        error = usage_get(context->usage, context->txn, &applying->scope, &quota);
    if (error == 0 && quota->used[QUOTA_CACHE] > quota->limit[QUOTA_CACHE]) {
        const uint64_t excess = quota->used[QUOTA_CACHE] - quota->limit[QUOTA_CACHE];
        error =
            eviction_free_own(cacheq, context, &applying->scope, MIN(applying->own_need, excess));
    }
    return error != 0 ? error : eviction_free(cacheq, context, enough_bytes, cacheq->limit_bytes);
}

int eviction_settle(struct cacheq *cacheq, const struct apply_context *context,
                    uint64_t used_before)
{
    const uint64_t enough_bytes = MAX(used_before, cacheq->limit_bytes);
    unsigned removed = 0;

    if (context->level >= ADMISSION_LEVEL) {
        cacheq->applying.added_bytes += MAX(cacheq->used_bytes, used_before) - used_before;
        context->effects->needs_finish =
            cacheq->applying.own_need > 0 || eviction_due_bytes(cacheq) > 0;
        return 0;
    }
    if (cacheq->used_bytes <= enough_bytes || cacheq->limit_bytes == 0 ||
        cacheq_spare_bytes(cacheq) == 0)
        return 0;
    int error = entries_expire(cacheq, context, CACHE_FULL_EXPIRES, enough_bytes, &removed);
    return error != 0 ? error : eviction_free(cacheq, context, enough_bytes, cacheq->limit_bytes);
}
