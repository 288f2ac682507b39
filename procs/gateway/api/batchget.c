/* batchget.c - POST /batchget: many values, cache entries or counters, from one transaction.
 *
 * The body says which map has the keys. So the handler takes it first, and read() follows. */

#include "base/error.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/prefetch.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/admission.h"
#include "procs/gateway/request/long_answer.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/request/phases.h"
#include "shm/records/volatile.h"

#define BATCHGET_BYTES (16u << 20) /* total size of all values; above that: 413 */

struct batchget {
    enum change_of of;
    const struct json_value *keys; /* an array of valid keys */
};

struct batchget_item {
    bool exists;
    struct slice data; /* borrowed from the map */
    uint64_t number;   /* the index of a value, the ttl of an entry in ms, or a counter */
    bool is_evictable;
};

static bool batchget_take(struct request *request, struct batchget *batch)
{
    const struct json_value *body;
    if (!params_body(request, REPLY_BATCH_TOO_LARGE, &body) ||
        !params_body_of(request, body, &batch->of))
        return false;
    batch->keys = params_array(request, body, "keys");
    if (batch->keys == NULL)
        return false;
    const struct json_value *end = json_next(batch->keys);
    for (const struct json_value *at = json_first(batch->keys); at < end; at = json_next(at)) {
        struct slice key;
        if (!params_listed_key(request, at, "keys", &key))
            return false;
    }
    return true;
}

void call_batchget(struct request *request)
{
    static const enum rate_class classes[] = {[CHANGE_OF_VALUES] = RATE_VALUES,
                                              [CHANGE_OF_ATOMICS] = RATE_ATOMICS,
                                              [CHANGE_OF_CACHE] = RATE_CACHE};
    struct batchget batch;
    if (!batchget_take(request, &batch)) {
        if (request->verdict == REQUEST_ANSWERED) /* bad requests count, as for other calls */
            admission_pass_limiter(request, RATE_VALUES, 1);
        return;
    }
    const unsigned count = json_count(batch.keys);
    if (!admission_pass_scope_limiter(request, count, 1) ||
        !admission_pass_limiter(request, classes[batch.of], count))
        return;
    request->own = http_alloc(request->http, sizeof(batch));
    *(struct batchget *)request->own = batch;
    const bool is_of_cache = batch.of == CHANGE_OF_CACHE;
    request_read_next(request, is_of_cache ? PROC_CACHEQ : PROC_STORAGE, is_of_cache);
}

static int batchget_find(const struct request *request, struct map *map, MDB_txn *txn,
                         struct slice key, uint64_t now_ms, struct batchget_item *out)
{
    const struct batchget *batch = request->own;
    const struct scope *scope = &request->who.scope;
    int error;
    if (batch->of == CHANGE_OF_VALUES) {
        struct value_view value = {0};
        error = value_get(txn, map_database(map, MAP_VALUES_DB), scope, key, &value);
        *out = (struct batchget_item){true, value.data, value.index, false};
    } else if (batch->of == CHANGE_OF_CACHE) {
        struct cache_view entry = {0};
        error = cache_get(txn, map_database(map, MAP_CACHE), scope, key, now_ms, &entry);
        *out = (struct batchget_item){true, entry.data, entry.deadline_ms - now_ms,
                                      entry.is_evictable};
    } else {
        struct atomic_view atomic = {0};
        error = atomic_get(txn, map_database(map, MAP_ATOMICS), scope, key, &atomic);
        *out = (struct batchget_item){.exists = true, .number = (uint64_t)atomic.value};
    }
    if (error != E_NOT_FOUND)
        return error;
    *out = (struct batchget_item){.exists = batch->of == CHANGE_OF_ATOMICS}; /* it counts as 0 */
    return 0;
}

static void batchget_put(struct request *request, struct buf *out, struct slice key,
                         const struct batchget_item *item)
{
    const struct batchget *batch = request->own;
    if (!item->exists) {
        json_put_null(out, NULL);
        return;
    }
    json_open_object(out, NULL);
    if (batch->of == CHANGE_OF_ATOMICS) {
        json_put_string(out, "key", key);
        json_put_counter(out, (int64_t)item->number);
    } else {
        long_answer_put_value(request->long_answer, out, "data", item->data);
        if (batch->of == CHANGE_OF_CACHE)
            json_put_seconds(out, "ttl", item->number);
        else
            json_put_uint(out, "index", item->number);
        if (item->is_evictable)
            json_put_bool(out, "evict", true);
    }
    json_close_object(out);
}

/* Finds all keys before it copies a value, so that a refusal is cheap. */
int call_batchget_read(struct request *request, struct map *map, MDB_txn *txn)
{
    const struct batchget *batch = request->own;
    const struct json_value *keys = json_first(batch->keys); /* strings take one place each */
    const unsigned count = json_count(batch->keys);
    const uint64_t now_ms =
        request->read.needs_time ? board_cluster_time_ms(request->shared->board) : 0;
    struct batchget_item items[LIMIT_BATCH_ITEMS];
    size_t bytes = 0;
    if (batch->of != CHANGE_OF_CACHE &&
        prefetch_keys_defers(
            request, map, batch->of == CHANGE_OF_VALUES ? MAP_VALUES_DB : MAP_ATOMICS, batch->keys))
        return 0;
    for (unsigned i = 0; i < count; i++) {
        int error = batchget_find(request, map, txn, keys[i].text, now_ms, &items[i]);
        if (error != 0)
            return error;
        bytes += items[i].data.len;
    }
    if (bytes > BATCHGET_BYTES) {
        request_refuse(request, REPLY_PAYLOAD_TOO_LARGE,
                       "the values have more than 16 MiB together; ask for fewer keys");
        return 0;
    }
    long_answer_begin(request);
    struct buf *out = response_begin(request);
    json_begin(out);
    json_open_array(out, "data");
    for (unsigned i = 0; i < count; i++)
        batchget_put(request, out, keys[i].text, &items[i]);
    json_close_array(out);
    json_end(out);
    response_ok(request);
    return 0;
}
