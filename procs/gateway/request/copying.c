/* copying.c - estimates from the maps what a command copies, and counts it while it is under
 * way. */
#include "procs/gateway/request/copying.h"

#include "procs/gateway/request/answer.h"
#include "shm/volatile.h"

#define COPYING_FROM_BYTES (64u << 10)
#define COPYING_BYTES (512ull << 20) /* of a node, in equal parts for its gateways */

struct copying {
    struct request_shared *shared;
    uint64_t bytes;
};

struct copying_look {
    const struct scope *scope;
    struct slice key;
    uint64_t bytes;
};

static int copying_look_at_value(struct map *map, MDB_txn *txn, void *arg)
{
    struct copying_look *look = arg;
    struct value_view value;
    if (value_get(txn, map_database(map, MAP_VALUES_DB), look->scope, look->key, &value) == 0)
        look->bytes = value.data.len;
    return 0;
}

static int copying_look_at_cache(struct map *map, MDB_txn *txn, void *arg)
{
    struct copying_look *look = arg;
    struct cache_view entry;
    if (cache_get(txn, map_database(map, MAP_CACHE), look->scope, look->key, 0, &entry) == 0)
        look->bytes = entry.data.len;
    return 0;
}

static int copying_look_at_queue(struct map *map, MDB_txn *txn, void *arg)
{
    struct copying_look *look = arg;
    struct queue_view queue;
    struct value_view item;
    if (queue_get(txn, map_database(map, MAP_QUEUES), look->scope, look->key, &queue) == 0 &&
        queue_peek(txn, map_database(map, MAP_ITEMS), &queue, &item) == 0)
        look->bytes = item.data.len;
    return 0;
}

static read_look_fn *copying_look_for(enum command_operation operation)
{
    switch (command_row((int)operation)->copies) {
    case COMMAND_COPIES_VALUE:
        return copying_look_at_value;
    case COMMAND_COPIES_ENTRY:
        return copying_look_at_cache;
    case COMMAND_COPIES_ITEM:
        return copying_look_at_queue;
    default:
        return NULL;
    }
}

uint64_t copying_estimate(const struct request *request, enum command_operation operation,
                          struct slice key)
{
    struct copying_look look = {.scope = &request->who.scope, .key = key};
    read_look_fn *look_at = copying_look_for(operation);
    if (look_at != NULL)
        (void)read_now(request_reads(request->shared, request->route->worker), READ_STALE, 0,
                       look_at, &look);
    return look.bytes;
}

void copying_end(struct copying *copying)
{
    if (copying == NULL)
        return;
    copying->shared->copying_bytes -= copying->bytes;
    copying->bytes = 0;
}

static void copying_on_gone(void *memory)
{
    copying_end(memory);
}

bool copying_begin(struct request *request, uint64_t bytes, const char *message,
                   struct copying **out)
{
    struct request_shared *shared = request->shared;
    *out = NULL;
    if (bytes < COPYING_FROM_BYTES)
        return true;
    uint64_t most_bytes = COPYING_BYTES / config_gateway_count(&shared->process->config);
    if (shared->copying_bytes > 0 && shared->copying_bytes + bytes > most_bytes) {
        request_refuse_later(request, message, 0);
        return false;
    }
    *out = h2o_mem_alloc_shared(&request->http->pool, sizeof(**out), copying_on_gone);
    **out = (struct copying){shared, bytes};
    shared->copying_bytes += bytes;
    return true;
}
