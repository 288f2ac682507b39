/* cache.c - cache entries: values with a deadline in cluster time. */
#include <stdio.h>

#include "base/check.h"
#include "base/error.h"
#include "procs/gateway/api/copying.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/page.h"
#include "procs/gateway/api/value_answer.h"
#include "procs/gateway/http/json.h"
#include "procs/gateway/request/params.h"
#include "shm/volatile.h"

#define CACHE_MS_PER_S 1000.0

static int cache_answer(struct request *request, const struct cache_view *entry, uint64_t now_ms)
{
    /* Two writes may have the same deadline, but not within the time of a few steps. */
    struct value_answer answer = {.value = entry->data, .version = entry->due};
    snprintf(answer.after, sizeof(answer.after), ",\"ttl\":%.15g}",
             (double)(entry->deadline_ms - now_ms) / CACHE_MS_PER_S);
    buf_append_text(request_answer(request), "{\"data\":");
    return value_answer_send(request, &answer);
}

int call_cache_look(struct request *request, struct map *map, MDB_txn *txn)
{
    struct slice key;
    struct cache_view entry;
    uint64_t now_ms = board_cluster_time_ms(request->shared->board);
    if (!params_query_key(request, "key", &key))
        return 0;
    int error =
        cache_get(txn, map_database(map, MAP_CACHE), &request->who.scope, key, now_ms, &entry);
    if (error == 0)
        return cache_answer(request, &entry, now_ms);
    if (error != E_NOT_FOUND)
        return error;
    request_refuse_absent(request, key, slice_of(NULL, 0));
    return 0;
}

void call_cache_got(struct request *request, const struct inflight_outcome *outcome)
{
    struct cache_view entry = {0};
    entry.deadline_ms = value_answer_split(outcome->detail, &entry.data); /* counted from now */
    CHECK(cache_answer(request, &entry, 0) == 0);
}

int call_cache_iterate(struct request *request, struct map *map, MDB_txn *txn)
{
    struct page page;
    uint64_t now_ms = board_cluster_time_ms(request->shared->board);
    if (!page_begin(&page, request))
        return 0;
    int error = cache_scan(txn, map_database(map, MAP_CACHE), &request->who.scope, page.prefix,
                           page.after, now_ms, page_on_key, page_on_gone, &page);
    return page_end(&page, request, error);
}

/* A transaction counts what all its calls copy. */
void call_cache_touch(struct request *request)
{
    struct command command;
    struct copying *copying;
    if (!write_take(request, &command))
        return;
    if (request->call != NULL ||
        copying_begin(request, copying_estimate(request, command.key),
                      "too many touches of large entries are in progress; nothing was written",
                      &copying))
        write_propose(request, &command);
}

void call_cache_bumped(struct request *request, const struct inflight_outcome *outcome)
{
    struct slice value;
    uint64_t ttl_ms = value_answer_split(outcome->detail, &value);
    struct buf *out = request_answer(request);
    buf_append_byte(out, '{');
    write_say_index(request, out, outcome->index);
    json_append_name(out, "value");
    json_append_string(out, value);
    buf_printf(out, ",\"ttl\":%.15g}", (double)ttl_ms / CACHE_MS_PER_S);
    request_reply(request);
}
