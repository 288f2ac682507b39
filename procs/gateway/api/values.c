/* values.c - durable values: one key at a time, and walks over a prefix. */
#include <stdio.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "ipc/command.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/page.h"
#include "procs/gateway/api/polls.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/long_answer.h"
#include "procs/gateway/request/params.h"
#include "shm/map/map_ahead.h"

#define VALUES_INDEX_BYTES 40

uint64_t values_split_result(struct slice detail, struct slice *value)
{
    CHECK(detail.len >= sizeof(uint64_t));
    *value = detail;
    return bytes_get_u64(slice_cut(value, sizeof(uint64_t)).data);
}

static void values_answer(struct request *request, const struct value_view *value)
{
    struct buf *out = request_answer(request);
    json_begin(out);
    if (!long_answer_put_read(request, out, "data", value->data, value->index))
        return;
    json_put_uint(out, "index", value->index);
    json_end(out);
    request_reply(request);
}

int call_values_get(struct request *request, struct map *map, MDB_txn *txn)
{
    struct slice key;
    struct value_view value = {0};
    uint64_t state_index = 0;
    if (!params_query_key(request, "key", &key))
        return 0;
    int error = value_get(txn, map_database(map, MAP_VALUES_DB), &request->who.scope, key, &value);
    bool exists = error == 0;
    bool is_poll = poll_is_wanted(request);
    if ((exists && is_poll) || error == E_NOT_FOUND)
        error = map_read_applied(map, txn, &state_index);
    if (error != 0)
        return error;
    const struct poll_finding found = {CHANGE_OF_VALUES, key, exists, value.index, state_index};
    if (is_poll && poll_waits(request, &found))
        return 0;
    if (!exists) {
        char fields[VALUES_INDEX_BYTES];
        snprintf(fields, sizeof(fields), "\"index\":%llu", (unsigned long long)state_index);
        request_refuse_absent(request, key, slice_text(fields));
        return 0;
    }
    map_ahead_value(value.data.data, value.data.len);
    values_answer(request, &value);
    return 0;
}

void call_values_got(struct request *request, const struct inflight_outcome *outcome)
{
    struct value_view value;
    value.index = values_split_result(outcome->detail, &value.data);
    values_answer(request, &value);
}

int call_values_iterate(struct request *request, struct map *map, MDB_txn *txn)
{
    struct page page;
    if (!page_begin(&page, request))
        return 0;
    int error = value_scan(txn, map_database(map, MAP_VALUES_DB), &request->who.scope, page.prefix,
                           page.after, 0, page_on_key, &page);
    return page_end(&page, request, error);
}

/* Also for the cache and for counters. */
void call_values_bump(struct request *request)
{
    struct command command;
    if (!write_take(request, &command))
        return;
    if (command.is_exact)
        command.operation = command.operation == COMMAND_VALUE_BUMP   ? COMMAND_VALUE_BUMP_EXACT
                            : command.operation == COMMAND_CACHE_BUMP ? COMMAND_CACHE_BUMP_EXACT
                                                                      : COMMAND_ATOMIC_ADD_EXACT;
    write_propose(request, &command);
}
