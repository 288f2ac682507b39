/* counters.c - counters (/atomic/...): durable, separate from values, never below 0. */

#include "base/check.h"
#include "base/error.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/page.h"
#include "procs/gateway/api/prefetch.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/params.h"

static struct buf *counters_begin_answer(struct request *request, struct slice key, int64_t value)
{
    struct buf *out = response_begin(request);
    json_begin(out);
    json_put_string(out, "key", key);
    json_put_counter(out, value);
    return out;
}

int call_counters_get(struct request *request, struct map *map, MDB_txn *txn)
{
    struct slice key;
    struct atomic_view atomic = {0};
    if (!params_query_key(request, "key", &key) ||
        prefetch_key_defers(request, map, MAP_ATOMICS, key))
        return 0;
    int error = atomic_get(txn, map_database(map, MAP_ATOMICS), &request->who.scope, key, &atomic);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    json_end(counters_begin_answer(request, key, error == 0 ? (int64_t)atomic.value : 0));
    response_ok(request);
    return 0;
}

/* The index is for a check in a later transaction. */
void call_counters_got(struct request *request, const struct inflight_outcome *outcome)
{
    struct slice text;
    int64_t value;
    uint64_t index = values_split_result(outcome->detail, &text);
    CHECK(json_parse_integer(text, &value));
    struct buf *out = counters_begin_answer(request, request->write.key, value);
    json_put_uint(out, "index", index);
    json_end(out);
    response_ok(request);
}

struct counters_listed {
    const struct page *page;
    const struct atomic_view *atomic;
};

static void counters_put_members(struct buf *out, const void *item)
{
    const struct counters_listed *listed = item;
    if (listed->page->with_values)
        json_put_counter(out, listed->atomic->value);
    if (listed->page->with_details)
        json_put_uint(out, "index", listed->atomic->index);
}

static bool counters_list_one(struct slice key, const struct atomic_view *atomic, void *arg)
{
    struct page *page = arg;
    const struct counters_listed listed = {page, atomic};
    return page_add(page, key, 0, page_has_objects(page) ? counters_put_members : NULL, &listed);
}

int call_counters_iterate(struct request *request, struct map *map, MDB_txn *txn)
{
    struct page page;
    if (!page_begin(&page, request))
        return 0;
    int error = atomic_scan(txn, map_database(map, MAP_ATOMICS), &request->who.scope, &page.range,
                            counters_list_one, &page);
    return page_end(&page, request, error);
}

void call_counters_new(struct request *request)
{
    struct command command;
    if (!write_take(request, &command))
        return;
    if (command.delta < 0) {
        request_refuse(request, REPLY_BAD_REQUEST, "'value' must be 0 or more");
        return;
    }
    if (command.delta > 0)
        command.operation = COMMAND_ATOMIC_NEW_AT;
    write_propose(request, &command);
}
