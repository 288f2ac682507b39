/* prefetch.c - finds the keys of requests, and does the rounds of their prefetches. */
#include "procs/gateway/api/prefetch.h"

#include "procs/gateway/api/pipeline.h"
#include "procs/gateway/request/phases.h"
#include "shm/records/map_prefetch.h"

#define PREFETCH_QUERY_BYTES (4 * LIMIT_KEY_BYTES) /* an escaped key, and other parameters */

static bool prefetch_is_on_disk(const struct request *request)
{
    return board_read_place(request->shared->board, PROC_STORAGE) == BOARD_PLACE_DISK;
}

static void prefetch_end_turn(void *wait)
{
    wait_end(wait);
}

/* Only one request in each turn may begin to prefetch for its later calls. Many pipelines or
 * transactions could otherwise give a slow disk more work at once than a heartbeat can wait for. */
static bool prefetch_take_turn(struct request_shared *shared)
{
    static const struct wait_kind kind = {.cancel = prefetch_end_turn, .expire = prefetch_end_turn};

    if (wait_is_open(&shared->prefetch_turn))
        return false;
    wait_begin(&shared->prefetch_turn, &kind, &shared->prefetch_turn, shared->timers, 0);
    return true;
}

/* ---- reads ---- */

static bool prefetch_begin(const struct request *request, struct map *map,
                           struct map_prefetch *prefetch)
{
    if (!prefetch_is_on_disk(request) || request->read.is_prefetched || !map_prefetch_is_due(map))
        return false;
    map_prefetch_begin(prefetch, map, request->read.prefetch_level);
    return true;
}

static bool prefetch_end(struct request *request, const struct map_prefetch *prefetch)
{
    request->read.prefetch_level = prefetch->missing_level;
    request->read.is_prefetched = prefetch->missing_level == 0;
    if (!request->read.is_prefetched)
        request_pause(request, request_yield);
    return !request->read.is_prefetched;
}

static void prefetch_call(struct map_prefetch *prefetch, const struct scope *scope,
                          const struct route *route, struct slice target)
{
    char space[PREFETCH_QUERY_BYTES];
    struct slice path, key;
    struct query query;

    if (route == NULL ||
        (route->command != COMMAND_VALUE_GET && route->command != COMMAND_ATOMIC_GET))
        return;
    if (http_cut_until(&target, '?', &path) && target.len <= sizeof(space) &&
        query_parse(&query, target, space) == NULL && query_find(&query, "key", &key))
        map_prefetch_key(prefetch,
                         route->command == COMMAND_VALUE_GET ? MAP_VALUES_DB : MAP_ATOMICS, scope,
                         key);
}

bool prefetch_key_defers(struct request *request, struct map *map, enum map_database database,
                         struct slice key)
{
    const struct route *route;
    struct map_prefetch prefetch;
    struct slice target;

    if (!prefetch_begin(request, map, &prefetch))
        return false;
    map_prefetch_key(&prefetch, database, &request->who.scope, key);
    if (request->outer != NULL && request->read.prefetch_level == 0 && prefetch.missing_level > 0)
        request->read.prefetches_ahead = prefetch_take_turn(request->shared);
    if (request->read.prefetches_ahead) {
        for (unsigned i = 1; i < PREFETCH_CALLS && pipeline_call_after(request, i, &route, &target);
             i++)
            prefetch_call(&prefetch, &request->who.scope, route, target);
    }
    return prefetch_end(request, &prefetch);
}

bool prefetch_keys_defers(struct request *request, struct map *map, enum map_database database,
                          const struct json_value *keys)
{
    struct map_prefetch prefetch;

    if (!prefetch_begin(request, map, &prefetch))
        return false;
    for (const struct json_value *key = json_first(keys); key < json_next(keys); key++)
        map_prefetch_key(&prefetch, database, &request->who.scope, key->text);
    return prefetch_end(request, &prefetch);
}

/* ---- transactions ---- */

struct prefetch_calls {
    const struct request *request;
    const struct json_value *first, *end;
};

static bool prefetch_is_measured(const struct json_value *call, struct slice *key)
{
    struct slice path;

    return json_text(json_find(call, "call"), &path) &&
           (slice_equal(path, slice_text("/get")) || slice_equal(path, slice_text("/append"))) &&
           json_text(json_find(call, "key"), key);
}

static int prefetch_visit_calls(struct map *map, MDB_txn *, void *arg)
{
    const struct prefetch_calls *calls = arg;
    struct map_prefetch prefetch = {0};
    bool has_turn = false;
    struct slice key;

    if (!map_prefetch_is_due(map))
        return 0;
    do {
        const struct json_value *call = calls->first;
        map_prefetch_begin(&prefetch, map, prefetch.missing_level);
        for (unsigned i = 0; i < PREFETCH_CALLS && call < calls->end; i++, call = json_next(call)) {
            if (!prefetch_is_measured(call, &key))
                continue;
            if (!has_turn && !prefetch_take_turn(calls->request->shared))
                return 0;
            has_turn = true;
            map_prefetch_key(&prefetch, MAP_VALUES_DB, &calls->request->who.scope, key);
        }
    } while (prefetch.missing_level != 0);
    return 0;
}

void prefetch_transaction_calls(struct request *request, const struct json_value *first,
                                const struct json_value *end)
{
    struct prefetch_calls calls = {request, first, end};

    if (prefetch_is_on_disk(request))
        (void)read_now(request_reads(request->shared, PROC_STORAGE), READ_STALE, 0,
                       prefetch_visit_calls, &calls);
}
