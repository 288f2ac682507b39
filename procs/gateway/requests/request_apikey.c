/* request_apikey.c - see request.h: what a request does for its API key after the look-up. */
#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/requests/request_private.h"
#include "shm/volatile.h"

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
    if (request->mode != READ_STALE && request->began_ns > request->shared->keys_fresh_ns)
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

struct request_queue {
    const struct scope *scope;
    struct slice key;
    struct queue_view view;
};

static int request_look_at_queue(struct map *map, MDB_txn *txn, void *arg)
{
    struct request_queue *queue = arg;
    int error =
        queue_get(txn, map_database(map, MAP_QUEUES), queue->scope, queue->key, &queue->view);
    return error == E_QUEUE_NOT_FOUND ? 0 : error;
}

/* request_decide has just made sure that the map is up to date. */
bool request_check_dead(struct request *request, struct slice key)
{
    if (!request_checks_dead(request))
        return true;
    struct request_queue queue = {.scope = &request->who.scope, .key = key};
    int error = read_now(request_reads(request->shared, PROC_CACHEQ), READ_STALE, 0,
                         request_look_at_queue, &queue);
    const struct slice dead = slice_of(queue.view.dead, queue.view.dead_len);
    if (error != 0)
        request_refuse(request, REPLY_NO_LEADER,
                       "this node cannot read its queues now; nothing was written");
    else if (dead.len > 0 && !slice_begins_with(dead, auth_prefix(&request->who)))
        request_refuse_about(request, REPLY_FORBIDDEN, "the 'dead' queue of '", key,
                             "' is outside the prefix of this API key");
    else
        return true;
    return false;
}
