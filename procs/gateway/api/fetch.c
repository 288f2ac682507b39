/* fetch.c - finds the keys of requests, and does the rounds of their fetches. */
#include "procs/gateway/api/fetch.h"

#include "procs/gateway/api/pipeline.h"
#include "procs/gateway/request/phases.h"
#include "shm/map/map_fetch.h"

#define FETCH_QUERY_BYTES (4 * LIMIT_KEY_BYTES) /* an escaped key, and other parameters */

static bool fetch_is_on_disk(const struct request *request)
{
    return board_read_place(request->shared->board, PROC_STORAGE) == BOARD_PLACE_DISK;
}

static void fetch_end_turn(void *wait)
{
    wait_end(wait);
}

/* Only one request in each turn may begin to fetch for its later calls. Many pipelines or
 * transactions could otherwise give a slow disk more work at once than a heartbeat can wait for. */
static bool fetch_take_turn(struct request_shared *shared)
{
    static const struct wait_kind kind = {.cancel = fetch_end_turn, .expire = fetch_end_turn};

    if (wait_is_open(&shared->fetch_turn))
        return false;
    wait_begin(&shared->fetch_turn, &kind, &shared->fetch_turn, shared->timers, 0);
    return true;
}

/* ---- reads ---- */

static bool fetch_begin(const struct request *request, struct map *map, struct map_fetch *fetch)
{
    if (!fetch_is_on_disk(request) || request->read.is_fetched || !map_fetch_is_due(map))
        return false;
    map_fetch_begin(fetch, map, request->read.fetch_level);
    return true;
}

static bool fetch_end(struct request *request, const struct map_fetch *fetch)
{
    request->read.fetch_level = fetch->missing_level;
    request->read.is_fetched = fetch->missing_level == 0;
    if (!request->read.is_fetched)
        request_pause(request, request_yield);
    return !request->read.is_fetched;
}

static void fetch_call(struct map_fetch *fetch, const struct scope *scope,
                       const struct route *route, struct slice target)
{
    char space[FETCH_QUERY_BYTES];
    struct slice path, key;
    struct query query;

    if (route == NULL ||
        (route->command != COMMAND_VALUE_GET && route->command != COMMAND_ATOMIC_GET))
        return;
    if (http_cut_until(&target, '?', &path) && target.len <= sizeof(space) &&
        query_parse(&query, target, space) == NULL && query_find(&query, "key", &key))
        map_fetch_key(fetch, route->command == COMMAND_VALUE_GET ? MAP_VALUES_DB : MAP_ATOMICS,
                      scope, key);
}

bool fetch_key_defers(struct request *request, struct map *map, enum map_database database,
                      struct slice key)
{
    const struct route *route;
    struct map_fetch fetch;
    struct slice target;

    if (!fetch_begin(request, map, &fetch))
        return false;
    map_fetch_key(&fetch, database, &request->who.scope, key);
    if (request->outer != NULL && request->read.fetch_level == 0 && fetch.missing_level > 0)
        request->read.fetches_ahead = fetch_take_turn(request->shared);
    if (request->read.fetches_ahead) {
        for (unsigned i = 1; i < FETCH_CALLS && pipeline_call_after(request, i, &route, &target);
             i++)
            fetch_call(&fetch, &request->who.scope, route, target);
    }
    return fetch_end(request, &fetch);
}

bool fetch_keys_defers(struct request *request, struct map *map, enum map_database database,
                       const struct json_value *keys)
{
    struct map_fetch fetch;

    if (!fetch_begin(request, map, &fetch))
        return false;
    for (const struct json_value *key = json_first(keys); key < json_next(keys); key++)
        map_fetch_key(&fetch, database, &request->who.scope, key->text);
    return fetch_end(request, &fetch);
}

/* ---- transactions ---- */

struct fetch_calls {
    const struct request *request;
    const struct json_value *first, *end;
};

static bool fetch_is_measured(const struct json_value *call, struct slice *key)
{
    struct slice path;

    return json_text(json_find(call, "call"), &path) &&
           (slice_equal(path, slice_text("/get")) || slice_equal(path, slice_text("/append"))) &&
           json_text(json_find(call, "key"), key);
}

static int fetch_visit_calls(struct map *map, MDB_txn *txn, void *arg)
{
    const struct fetch_calls *calls = arg;
    struct map_fetch fetch = {0};
    bool has_turn = false;
    struct slice key;

    (void)txn;
    if (!map_fetch_is_due(map))
        return 0;
    do {
        const struct json_value *call = calls->first;
        map_fetch_begin(&fetch, map, fetch.missing_level);
        for (unsigned i = 0; i < FETCH_CALLS && call < calls->end; i++, call = json_next(call)) {
            if (!fetch_is_measured(call, &key))
                continue;
            if (!has_turn && !fetch_take_turn(calls->request->shared))
                return 0;
            has_turn = true;
            map_fetch_key(&fetch, MAP_VALUES_DB, &calls->request->who.scope, key);
        }
    } while (fetch.missing_level != 0);
    return 0;
}

void fetch_transaction_calls(struct request *request, const struct json_value *first,
                             const struct json_value *end)
{
    struct fetch_calls calls = {request, first, end};

    if (fetch_is_on_disk(request))
        (void)read_now(request_reads(request->shared, PROC_STORAGE), READ_STALE, 0,
                       fetch_visit_calls, &calls);
}
