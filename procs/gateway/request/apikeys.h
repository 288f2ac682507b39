/* apikeys.h - API keys after their lookup: how the gateway notices that one has ended, and how it
 * records their last use.
 *
 * Trust. No worker refuses the writes of a revoked API key, because its scope lives on. So a node
 * that has fallen behind must not trust its map for long. A linearizable read proves that it has
 * not, and the writes of the next APIKEYS_TRUST_NS save that round trip. This holds at every level:
 * such a node may also have missed the raise that brought revocations.
 *
 * The last use. The log records in which hour an API key was last used. Only its first request in
 * an hour causes that, and does not wait. One command is in flight at a time, and the next one
 * takes all API keys that were used meanwhile. If one does not fit or its command fails, its next
 * request notes it again.
 */
#ifndef INSI_GATEWAY_APIKEYS_H
#define INSI_GATEWAY_APIKEYS_H

#include "base/clock.h"
#include "procs/gateway/request/request.h"

#define APIKEYS_TRUST_NS (250 * NS_PER_MS)
/* After this time no gateway trusts what it has read before. The clocks of nodes may drift. */
#define APIKEYS_REVOCATION_NS (APIKEYS_TRUST_NS + APIKEYS_TRUST_NS / 10)

struct apikeys *apikeys_new(struct inflight *inflight);

static inline bool request_has_apikey(const struct request *request)
{
    return request->who.name_len > 0 && !request->who.is_root;
}

/* Whether a write that began with this request may rely on a stale lookup of its API key. */
bool apikeys_are_trusted(const struct request *request);
/* The reads of a request with an API key have succeeded. */
void apikeys_note_use(struct request *request);

/* For a request that lasts: whether its token is no longer valid, as far as this node knows. */
bool apikeys_has_ended(struct request *request);

struct apikeys_check {    /* progress of rechecking a set of API keys; zeroed before first use */
    uint64_t index;       /* storage's index when all keys were last checked */
    uint64_t round_index; /* storage's index for the current round */
};

/* Marks the API keys of the set that were deleted or revoked, or have expired, for one step. Costs
 * nothing while storage applies nothing, and no token is due. Returns true if there are more to
 * check. */
bool apikeys_check(const struct request_shared *shared, struct apikeys_check *check,
                   struct apikey_refs *keys);

#endif
