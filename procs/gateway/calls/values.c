/* values.c - durable values: one key at a time, and walks over a prefix. */
#include <stdio.h>

#include "base/check.h"
#include "base/error.h"
#include "ipc/transaction.h"
#include "procs/gateway/calls/handlers.h"
#include "procs/gateway/calls/page.h"
#include "procs/gateway/calls/polls.h"
#include "procs/gateway/calls/value_answer.h"
#include "procs/gateway/requests/params.h"
#include "shm/map_ahead.h"

#define VALUES_INDEX_BYTES 40
#define VALUES_LARGE_BYTES (64u << 10)
#define VALUES_APPENDING_BYTES (512ull << 20) /* of a node, in equal parts for its gateways */

static int values_answer(struct request *request, const struct value_view *value)
{
    struct value_answer answer = {.value = value->data, .version = value->index};
    snprintf(answer.after, sizeof(answer.after), ",\"index\":%llu}",
             (unsigned long long)value->index);
    buf_append_text(request_answer(request), "{\"data\":");
    return value_answer_send(request, &answer);
}

int call_values_get(struct request *request, struct map *map, MDB_txn *txn)
{
    struct slice key;
    struct value_view value = {0};
    uint64_t state_index;
    if (!params_query_key(request, "key", &key))
        return 0;
    int error = value_get(txn, map_database(map, MAP_VALUES_DB), &request->who.scope, key, &value);
    bool exists = error == 0;
    if (exists || error == E_NOT_FOUND)
        error = map_read_applied(map, txn, &state_index);
    if (error != 0)
        return error;
    const struct poll_finding found = {CHANGE_OF_VALUES, key, exists, value.index, state_index};
    if (poll_waits(request, &found))
        return 0;
    if (!exists) {
        char fields[VALUES_INDEX_BYTES];
        snprintf(fields, sizeof(fields), ",\"index\":%llu", (unsigned long long)state_index);
        request_refuse_absent(request, key, slice_text(fields));
        return 0;
    }
    map_ahead_value(value.data.data, value.data.len);
    return values_answer(request, &value);
}

void call_values_got(struct request *request, const struct inflight_outcome *outcome)
{
    struct value_view value;
    value.index = value_answer_split(outcome->detail, &value.data);
    CHECK(values_answer(request, &value) == 0);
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

/* ---- append ----------------------------------------------------------------------------------
 *
 * An append of one byte makes storage write the whole value. Storage answers nobody while it
 * applies what has arrived, and thousands of small appends to a large value arrive at once. The
 * supervisor would take it for hung. So this limits the size of the values that are appended to. */

struct values_appending { /* in the request's memory, and goes with it */
    struct request_shared *shared;
    uint64_t bytes;
};

struct values_length {
    const struct scope *scope;
    struct slice key;
    uint64_t bytes;
};

static void values_on_append_gone(void *memory)
{
    const struct values_appending *appending = memory;
    appending->shared->appending_bytes -= appending->bytes;
}

static int values_look_at_length(struct map *map, MDB_txn *txn, void *arg)
{
    struct values_length *length = arg;
    struct value_view value;
    int error =
        value_get(txn, map_database(map, MAP_VALUES_DB), length->scope, length->key, &value);
    length->bytes = error == 0 ? value.data.len : 0;
    return error == E_NOT_FOUND ? 0 : error;
}

/* A gateway takes a single request whatever the size of its values. */
static bool values_has_room(const struct request *request, uint64_t bytes)
{
    const struct request_shared *shared = request->shared;
    uint64_t most_bytes = VALUES_APPENDING_BYTES / config_gateway_count(&shared->process->config);
    return shared->appending_bytes == request->appending_bytes ||
           shared->appending_bytes + bytes <= most_bytes;
}

/* The length may be out of date, or unknown: it only serves as an estimate. */
static bool values_may_append(struct request *request, struct slice key)
{
    struct request_shared *shared = request->shared;
    struct values_length length = {.scope = &request->who.scope, .key = key};
    if (request->appending_bytes > TRANSACTION_TOUCHED_BYTES)
        return true; /* storage refuses a transaction before it rewrites more */
    if (read_now(request_reads(shared, PROC_STORAGE), READ_STALE, 0, values_look_at_length,
                 &length) != 0 ||
        length.bytes < VALUES_LARGE_BYTES)
        return true;
    if (!values_has_room(request, length.bytes)) {
        request_refuse_later(
            request, "too many appends to large values are in progress; nothing was written", 0);
        return false;
    }
    struct values_appending *appending =
        h2o_mem_alloc_shared(&request->http->pool, sizeof(*appending), values_on_append_gone);
    *appending = (struct values_appending){shared, length.bytes};
    shared->appending_bytes += length.bytes;
    request->appending_bytes += length.bytes;
    return true;
}

void call_values_append(struct request *request)
{
    struct command command;
    if (write_take(request, &command) && values_may_append(request, command.key))
        write_propose(request, &command);
}
