/* request_apikey.c - see request.h: what a request does for its API key after the look-up. */
#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/request/request_private.h"
#include "shm/volatile.h"

#define REQUEST_CHAIN_QUEUES 256 /* that a request looks at; enough for any ring of 128 */
#define REQUEST_KEYS_TRUST_NS (250 * NS_PER_MS)
#define REQUEST_KEYS_DRIFT_NS (REQUEST_KEYS_TRUST_NS / 10) /* between the clocks of two nodes */

static bool request_has_apikey(const struct request *request)
{
    return request->who.name_len > 0 && !request->who.is_root;
}

/* ---- keys that end --------------------------------------------------------------------------- */

/* No worker refuses the writes of a revoked key, because its scope lives on. So a node that has
 * fallen behind must not trust its map for long. A linearizable read proves that it has not, and
 * the writes that follow soon after it save that round trip. This holds at every level: such a
 * node may also have missed the raise that brought revocations. */
bool request_needs_fresh_maps(const struct request *request)
{
    const struct request_shared *shared = request->shared;
    if (request->route->kind != ROUTE_WRITE || !request_has_apikey(request))
        return false;
    return request_checks_dead(request) ||
           request->began_ns > shared->keys_fresh_ns + REQUEST_KEYS_TRUST_NS;
}

void request_await_revocation(struct request *request)
{
    request->revoked_ns = clock_boot_ns() + REQUEST_KEYS_TRUST_NS + REQUEST_KEYS_DRIFT_NS;
    TAILQ_INSERT_TAIL(&request->shared->revocations, request, revocation);
}

void request_leave_revocations(struct request *request)
{
    if (request->revoked_ns != 0)
        TAILQ_REMOVE(&request->shared->revocations, request, revocation);
    request->revoked_ns = 0;
}

uint64_t request_revocations_due_ns(const struct request_shared *shared)
{
    const struct request *first = TAILQ_FIRST(&shared->revocations);
    return first != NULL ? first->revoked_ns : UINT64_MAX;
}

void request_revocations_tick(struct request_shared *shared)
{
    const uint64_t now_ns = clock_boot_ns();
    struct request *first;
    while ((first = TAILQ_FIRST(&shared->revocations)) != NULL && first->revoked_ns <= now_ns) {
        request_leave_revocations(first);
        request_send(first);
    }
}

void request_follow_key(struct request *request)
{
    if (request_has_apikey(request) && request->followed_key == NULL)
        request->followed_key =
            subscriber_key_take(&request->shared->waiting_keys, request->token_hash);
}

bool request_key_has_ended(void *arg)
{
    const struct request *request = arg;
    return request->followed_key != NULL && request->followed_key->is_gone;
}

/* ---- the last use ---------------------------------------------------------------------------- */

/* The dates of nodes differ a little, so a record of the next hour counts, too. */
static void request_note_hour(struct request *request)
{
    struct request_shared *shared = request->shared;
    const uint64_t used_ms = request->who.used_ms;
    const uint64_t hour_ms = board_date_ms(shared->board) / KEY_USES_HOUR_MS * KEY_USES_HOUR_MS;
    if (used_ms != hour_ms && used_ms != hour_ms + KEY_USES_HOUR_MS &&
        board_has_date(shared->board) &&
        board_level(shared->board) >= command_level(COMMAND_APIKEY_USED) &&
        reads_leader_is_known(request_reads(shared, PROC_STORAGE)))
        key_uses_note(&shared->key_uses, token_id_of(request->token_hash), hour_ms);
}

void request_note_key(struct request *request)
{
    if (!request_has_apikey(request))
        return;
    if (request->read.mode != READ_STALE && request->began_ns > request->shared->keys_fresh_ns)
        request->shared->keys_fresh_ns = request->began_ns;
    request_note_hour(request);
}

/* ---- dead letters ---------------------------------------------------------------------------- */

bool request_checks_dead(const struct request *request)
{
    const struct route *route = request->route;
    return request->who.prefix_len > 0 &&
           (route->right == ROUTE_BY_CALL ||
            (route->rate_class == RATE_QUEUES && route->kind == ROUTE_WRITE));
}

struct request_chain { /* of queues, each of which is the `dead` of the one before */
    const struct identity *who;
    struct slice first;
    const char *fault; /* follows the name of the first one in a refusal; NULL: none */
};

/* A chain may end in a ring. Brent's method finds that: it compares each queue with one that it has
 * marked, and moves the mark after 1, 2, 4, ... queues. */
static int request_look_at_chain(struct map *map, MDB_txn *txn, void *arg)
{
    struct request_chain *chain = arg;
    const MDB_dbi queues = map_database(map, MAP_QUEUES);
    struct slice name = chain->first;
    struct queue_view queue, before;
    uint64_t marked_id = 0;
    chain->fault = NULL;
    for (unsigned length = 1; length <= REQUEST_CHAIN_QUEUES; length++) {
        int error = queue_get(txn, queues, &chain->who->scope, name, &queue);
        if (error != 0 || queue.dead_len == 0 || queue.id == marked_id)
            return error == E_QUEUE_NOT_FOUND ? 0 : error;
        if ((length & (length - 1)) == 0)
            marked_id = queue.id;
        before = queue;
        name = slice_of(before.dead, before.dead_len);
        if (!slice_begins_with(name, auth_prefix(chain->who))) {
            chain->fault = "' lead outside the prefix of this API key";
            return 0;
        }
    }
    chain->fault = "' form a chain that is too long for an API key with a prefix";
    return 0;
}

/* request_decide has just made sure that the map is up to date. */
bool request_check_dead(struct request *request, struct slice key)
{
    if (key.len == 0 || !request_checks_dead(request))
        return true;
    struct request_chain chain = {.who = &request->who, .first = key};
    int error = read_now(request_reads(request->shared, PROC_CACHEQ), READ_STALE, 0,
                         request_look_at_chain, &chain);
    if (error != 0)
        request_refuse(request, REPLY_NO_LEADER,
                       "this node cannot read its queues now; nothing was written");
    else if (chain.fault != NULL)
        request_refuse_about(request, REPLY_FORBIDDEN, "the 'dead' queues of '", key, chain.fault);
    else
        return true;
    return false;
}
