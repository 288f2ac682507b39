/* eviction.c - chooses what to evict. entries.c and acked.c remove it. */
#include "procs/cacheq/eviction.h"

#include <sys/param.h>

#include "base/error.h"
#include "base/version.h"
#include "procs/cacheq/acked.h"
#include "procs/cacheq/entries.h"
#include "procs/cacheq/evictable.h"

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

int eviction_free(struct cacheq *cacheq, const struct apply_context *context, uint64_t enough_bytes,
                  uint64_t limit_bytes)
{
    int error = 0;

    while (error == 0 && cacheq->used_bytes > enough_bytes && cacheq_spare_bytes(cacheq) > 0) {
        if (cacheq->acked_bytes > limit_bytes / EVICTION_ACKS_PART || cacheq->evictable_bytes == 0)
            error = acked_forget_oldest(cacheq, context->txn);
        else
            error = entries_evict(cacheq, context, NULL);
    }
    return error == E_NOT_FOUND ? E_CORRUPT : error;
}

int eviction_free_own(struct cacheq *cacheq, const struct apply_context *context,
                      const struct scope *scope, uint64_t bytes)
{
    uint64_t before;

    if (bytes == 0)
        return 0;
    int error = evictable_sum(cacheq, context->txn, scope, &before);
    for (uint64_t sum = before; error == 0 && sum > 0 && before - sum < bytes;) {
        error = entries_evict(cacheq, context, scope);
        if (error == 0)
            error = evictable_sum(cacheq, context->txn, scope, &sum);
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

int eviction_settle(struct cacheq *cacheq, const struct apply_context *context,
                    uint64_t used_before)
{
    const uint64_t enough_bytes = MAX(used_before, cacheq->limit_bytes);
    unsigned removed = 0;

    if (cacheq->used_bytes <= enough_bytes || cacheq->limit_bytes == 0 ||
        cacheq_spare_bytes(cacheq) == 0)
        return 0;
    int error = entries_expire(cacheq, context, CACHE_FULL_EXPIRES, enough_bytes, &removed);
    return error != 0 ? error : eviction_free(cacheq, context, enough_bytes, cacheq->limit_bytes);
}
