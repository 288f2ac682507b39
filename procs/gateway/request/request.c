/* request.c - see request.h. */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/gateway/request/request_private.h"

#define REQUEST_TRIES 4 /* if the lease changes during the read; then the read waits */

/* ---- the steps ---------------------------------------------------------------------------------
 */

static bool request_reads_storage(const struct request *request)
{
    return request->route->look != NULL && request->route->worker != PROC_CACHEQ;
}

static bool request_reads_cacheq(const struct request *request)
{
    return route_has(request->route, ROUTE_ALL_MAPS) ||
           (request->route->kind == ROUTE_READ &&
            (request->route->worker == PROC_CACHEQ || route_has(request->route, ROUTE_BOTH_MAPS)));
}

static bool request_lacks_time(const struct request *request)
{
    return route_has(request->route, ROUTE_NEEDS_TIME) &&
           !board_has_cluster_time(request->shared->board);
}

/* Runs in a read transaction of storage's map: looks up the token, then reads the data if it is in
 * this map. */
static int request_look(struct map *map, MDB_txn *txn, void *arg)
{
    struct request *request = arg;
    if (!request_knows_token(request)) {
        int error =
            auth_find_apikey(request->shared->board, map, txn, request->token_hash, &request->who);
        if (error == E_NOT_FOUND)
            request->verdict = REQUEST_UNKNOWN_TOKEN;
        if (error != 0)
            return error == E_NOT_FOUND ? 0 : error;
    }
    request_admit(request);
    if (request->verdict != REQUEST_ADMITTED || !request_reads_storage(request))
        return 0;
    return request_lacks_time(request) ? E_BUSY : request->route->look(request, map, txn);
}

/* Runs in a read transaction of another worker's map. */
static int request_look_there(struct map *map, MDB_txn *txn, void *arg)
{
    struct request *request = arg;
    return request_lacks_time(request) ? E_BUSY : request->route->look(request, map, txn);
}

/* A stale read waits for a map that is being rebuilt. If only a leader knows how far the map must
 * get, or if there is one to ask, the request becomes linearizable. */
static int request_read(struct request *request, enum proc worker, read_look_fn *look)
{
    struct reads *reads = request_reads(request->shared, worker);
    uint64_t index = request->read.index;
    if (request->read.mode == READ_STALE && reads_are_rebuilding(reads) &&
        (reads_leader_is_known(reads) ||
         board_caught_up(request->shared->board) == BOARD_INDEX_UNKNOWN))
        request->read.mode = READ_LINEARIZABLE;
    if (worker == request->read.worker && request->read.shared_index > index)
        index = request->read.shared_index;
    request->obstacle = reads;
    return read_now(reads, request->read.mode, index, look, request);
}

/* Level, cluster time and date decide which command a write becomes. A node that has just started
 * learns them from the leader, so the write waits for one as a linearizable read does. */
static int request_check_informed(struct request *request)
{
    const struct board *board = request->shared->board;
    if (!request_proposes(request->route) ||
        (board_knows_level(board) && board_has_cluster_time(board)))
        return 0;
    request->obstacle = request_reads(request->shared, PROC_STORAGE);
    if (request->read.mode == READ_STALE)
        request->read.mode = READ_LINEARIZABLE;
    return E_BUSY;
}

/* Sets the verdict. E_BUSY: that is not possible now, and the request has to wait at
 * request->obstacle. */
static int request_decide(struct request *request)
{
    const struct route *route = request->route;
    int error = 0;
    request->verdict = REQUEST_UNDECIDED;
    if (request_reads_storage(request) || !request_knows_token(request))
        error = request_read(request, PROC_STORAGE, request_look);
    else
        request_admit(request);
    if (error == 0 && request_reads_cacheq(request) &&
        (request->verdict == REQUEST_ADMITTED || route_has(route, ROUTE_BOTH_MAPS)))
        error = request_read(request, PROC_CACHEQ, request_look_there);
    if (error == 0 && route_has(route, ROUTE_ALL_MAPS) && request->verdict == REQUEST_ADMITTED)
        error = request_read(request, PROC_EVENTS, request_look_there);
    if (error == 0 && route->kind == ROUTE_SUBSCRIBE && request->verdict == REQUEST_ADMITTED)
        error = request_read(request, request->read.worker, reads_look_at_nothing);
    if (error == 0 && request->verdict == REQUEST_ADMITTED && request_checks_dead(request))
        error = request_read(request, PROC_CACHEQ, reads_look_at_nothing);
    if (error == 0 && request->verdict == REQUEST_ADMITTED)
        error = request_check_informed(request);
    return error;
}

/* A client gives up after a 401, so the leader must confirm that a key is unknown. The exception is
 * a stale read at a node that has caught up since its start and now has no leader. */
static bool request_may_miss_key(const struct request *request)
{
    const struct request_shared *shared = request->shared;
    return !request->is_stale || reads_leader_is_known(request_reads(shared, PROC_STORAGE)) ||
           board_read_applied(shared->board, PROC_STORAGE) < board_caught_up(shared->board);
}

/* Whether a verdict that comes from a stale read needs a linearizable one. */
static bool request_is_in_doubt(const struct request *request)
{
    if (request->read.mode != READ_STALE)
        return false;
    return (request->verdict == REQUEST_UNKNOWN_TOKEN && request_may_miss_key(request)) ||
           (request->verdict == REQUEST_ADMITTED && request_needs_fresh_maps(request));
}

static void request_write(struct request *request)
{
    const struct route *route = request->route;
    if (request->call == NULL && route_conditions(route)->handle != NULL &&
        route_conditions(route)->handle(request))
        return;
    (route->handle != NULL ? route->handle : write_call)(request);
}

/* The last step, when the reads have succeeded. */
static void request_handle(struct request *request)
{
    if (request->verdict == REQUEST_PAUSED) {
        request_hold(request);
        request_follow_key(request);
        request->pause(request);
        return;
    }
    if (request->verdict == REQUEST_UNKNOWN_TOKEN)
        request_refuse_token(request);
    else if (request->verdict == REQUEST_ADMITTED && request->route->kind == ROUTE_WRITE)
        request_write(request);
    else if (request->verdict == REQUEST_ADMITTED && request->route->handle != NULL)
        request->route->handle(request);
    if (request->verdict == REQUEST_ANSWERED)
        request_send(request);
    else if (request->verdict == REQUEST_UNFINISHED)
        request_next_step(request);
    else
        CHECK(request->awaited != NULL || request->ticket != 0 || request->pop != NULL ||
              request->ask.is_open);
}

void request_run(struct request *request)
{
    int error;
    for (unsigned tries = 0;; tries++) {
        error = request_decide(request);
        if (error == 0 && request_is_in_doubt(request))
            request->read.mode = READ_LINEARIZABLE;
        else if (error != E_BUSY || tries >= REQUEST_TRIES)
            break;
    }
    if (error == 0) {
        request_note_key(request);
        request_handle(request);
    } else if (error == E_BUSY) {
        request_wait_to_read(request);
    } else {
        LOG_ERROR("read_failed", LOG_STR("path", request->route->path),
                  LOG_STR("error", error_name(error)));
        request_refuse(request, REPLY_INTERNAL, "this node could not read its data; see its log");
        request_send(request);
    }
}

/* ---- the beginning -----------------------------------------------------------------------------
 */

void request_set_deadline(struct request *request)
{
    uint64_t patience_ms = request->route->timeout_ms != 0
                               ? request->route->timeout_ms
                               : request->shared->process->config.limits.request_timeout_ms;
    request->deadline_ns = clock_boot_ns() + patience_ms * NS_PER_MS;
}

void request_begin(struct request_shared *shared, h2o_req_t *http, enum http_port port,
                   const struct route *route, const char *allow)
{
    struct request *request = h2o_mem_alloc_pool(&http->pool, sizeof(*request));
    memset(request, 0, offsetof(struct request, query));
    request->shared = shared;
    request->http = http;
    request->route = route;
    request->port = port;
    request->began_ns = clock_boot_ns();
    request->is_strict = reply_apply_preference(http);
    if (!request_check(request, allow)) {
        request_send(request);
        return;
    }
    request_set_deadline(request);
    request->read.worker = route->worker_of != NULL ? route->worker_of(request) : route->worker;
    if (route->right == ROUTE_MAY_READ || route->right == ROUTE_MAY_SUBSCRIBE)
        request->read.shared_index = board_read_shared(shared->board, request->read.worker);
    bool is_linearizable = route->look != NULL || route->kind == ROUTE_SUBSCRIBE;
    request->read.mode = is_linearizable && !request->is_stale ? READ_LINEARIZABLE : READ_STALE;
    request_run(request);
}

/* ---- calls of a transaction ------------------------------------------------------------------ */

void request_init_call(struct request *call, const struct request *request,
                       const struct route *route, const struct body_value *object)
{
    memset(call, 0, offsetof(struct request, query));
    call->shared = request->shared;
    call->http = request->http;
    call->route = route;
    call->call = object;
    call->port = request->port;
    call->who = request->who;
    call->is_strict = request->is_strict;
    call->long_answer = request->long_answer;
    call->write.age_ms = request->write.age_ms;
    call->is_counted = true; /* the transaction counts all its calls at once */
}

bool request_pack_call(struct request *call)
{
    request_admit(call);
    if (call->verdict == REQUEST_ADMITTED)
        request_write(call);
    return call->verdict == REQUEST_ADMITTED;
}
