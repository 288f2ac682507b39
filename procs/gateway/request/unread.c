/* unread.c - a response has a claim in each of two ledgers, and its request gives them back. */
#include "procs/gateway/request/unread.h"

#include <sys/param.h>

/* The bound, with its spare half; more if bodies may take more. */
#define UNREAD_BYTES (256ull << 20)
#define UNREAD_LITTLE_BYTES (16u << 20) /* the reads of one pipeline */

struct unread {
    struct share_claim bytes, overflow;
};

static uint64_t unread_limit(const struct request_shared *shared)
{
    return MAX(UNREAD_BYTES, config_body_memory_bytes(&shared->process->config));
}

/* One response can be larger than the usual spare part. So half of the limit is spare, and a scope
 * is judged by what it has held so far. */
static bool unread_fits(const struct request *request, uint64_t more)
{
    const struct share_ledger *ledger = &request->shared->unread;
    const uint64_t half = unread_limit(request->shared) / 2;
    const struct share share = {.limit = half, .spare = half, .little = UNREAD_LITTLE_BYTES};
    return ledger->of_all == 0 || share_admits(share, ledger->of_all + more,
                                               share_ledger_held(ledger, &request->who.scope));
}

/* Pops that are in flight together may return all that the queues hold. */
static bool unread_fits_overflow(const struct request *request, uint64_t more)
{
    const struct request_shared *shared = request->shared;
    const uint64_t limit = MAX(unread_limit(shared), shared->process->config.cache.max_bytes);
    return share_ledger_admits(&shared->unread_overflow, share_of(limit), &request->who.scope,
                               more);
}

static void unread_give_back(void *memory)
{
    struct unread *unread = memory;
    share_give_back(&unread->bytes);
    share_give_back(&unread->overflow);
}

enum unread_kind unread_kind_of(const struct request *request)
{
    if (request->route->kind != ROUTE_WRITE)
        return UNREAD_READ;
    return request->write.has_pop ? UNREAD_KEPT : UNREAD_WRITTEN;
}

bool unread_reserve(struct request *request, uint64_t bytes, enum unread_kind kind)
{
    struct request_shared *shared = request->shared;
    if (bytes <= HTTP_ONE_WRITE_BYTES || request->port == HTTP_ADMIN)
        return true;
    if (request->unread == NULL) {
        request->unread =
            http_alloc_with_fini(request->http, sizeof(struct unread), unread_give_back);
        *request->unread = (struct unread){0};
    }
    struct unread *unread = request->unread;
    const uint64_t held = unread->bytes.amount + unread->overflow.amount;
    if (bytes <= held)
        return true;
    const uint64_t more = bytes - held;
    const bool fits = unread_fits(request, more);
    if (!fits &&
        (kind == UNREAD_READ || (kind == UNREAD_WRITTEN && !unread_fits_overflow(request, more))))
        return false;
    struct share_claim *claim = fits ? &unread->bytes : &unread->overflow;
    struct share_claim before = *claim;
    *claim = share_take(fits ? &shared->unread : &shared->unread_overflow, &request->who.scope,
                        before.amount + more);
    share_give_back(&before);
    return true;
}

void unread_release(struct request *request)
{
    if (request->unread != NULL)
        unread_give_back(request->unread);
}

bool unread_overflows(const struct request *request)
{
    const uint64_t held = share_ledger_held(&request->shared->unread_overflow, &request->who.scope);
    return held > UNREAD_LITTLE_BYTES || (held > 0 && !unread_fits_overflow(request, 0));
}
