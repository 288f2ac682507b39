/* queues.c - queues: first in, first out, each item to one pop. */
#include <inttypes.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "ipc/command.h"
#include "ipc/popped.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/page.h"
#include "procs/gateway/api/value_answer.h"
#include "procs/gateway/http/json.h"
#include "procs/gateway/request/long_answer.h"
#include "procs/gateway/request/params.h"
#include "shm/volatile.h"

#define QUEUES_FIELDS_BYTES (256 + 6 * LIMIT_KEY_BYTES) /* numbers, and a name of escapes only */
#define QUEUES_MS_PER_S 1000.0

/* ---- reads ----------------------------------------------------------------------------------- */

/* The queue that the query names; with *found false there is an answer already. */
static int call_queues_find(struct request *request, struct map *map, MDB_txn *txn,
                            struct slice *key, struct queue_view *queue, bool *found)
{
    *found = false;
    if (!params_query_key(request, "key", key))
        return 0;
    int error = queue_get(txn, map_database(map, MAP_QUEUES), &request->who.scope, *key, queue);
    *found = error == 0;
    if (error != E_QUEUE_NOT_FOUND)
        return error;
    request_refuse_about(request, REPLY_QUEUE_NOT_FOUND, "queue '", *key, "' does not exist");
    return 0;
}

/* What the answers say of a queue, after its name. */
static void queues_describe(struct buf *out, const struct queue_view *queue)
{
    buf_printf(out, ",\"length\":%" PRIu64 ",\"leased\":%" PRIu64 ",\"delayed\":%" PRIu64,
               queue->tail - queue->head, queue->leased, queue->delayed);
}

static void queues_answer_length(struct request *request, struct slice key,
                                 const struct queue_view *queue)
{
    struct buf *out = request_answer(request);
    buf_append_text(out, "{\"key\":");
    json_append_string(out, key);
    queues_describe(out, queue);
    buf_append_byte(out, '}');
    request_reply(request);
}

int call_queues_length(struct request *request, struct map *map, MDB_txn *txn)
{
    struct slice key;
    struct queue_view queue;
    bool found;
    int error = call_queues_find(request, map, txn, &key, &queue, &found);
    if (found)
        queues_answer_length(request, key, &queue);
    return error;
}

void call_queues_measured(struct request *request, const struct inflight_outcome *outcome)
{
    const uint8_t *numbers = outcome->detail.data;
    const struct queue_view queue = {.tail = bytes_get_u64(numbers),
                                     .leased = bytes_get_u64(numbers + sizeof(uint64_t)),
                                     .delayed = bytes_get_u64(numbers + 2 * sizeof(uint64_t))};
    queues_answer_length(request, request->kept, &queue);
}

struct queues_list {
    struct page page;
    struct buf fields; /* of the queue that is listed next */
    const struct identity *who;
    MDB_txn *txn;
    MDB_dbi queues;
};

/* Adds the name and length of the queue for dead letters, if the token may read that queue. */
static int queues_describe_dead(struct queues_list *list, struct slice name)
{
    struct queue_view dead = {0};
    if (name.len == 0 || !slice_begins_with(name, auth_prefix(list->who)))
        return 0;
    int error = queue_get(list->txn, list->queues, &list->who->scope, name, &dead);
    if (error != 0 && error != E_QUEUE_NOT_FOUND)
        return error;
    buf_append_text(&list->fields, ",\"dead\":");
    json_append_string(&list->fields, name);
    buf_printf(&list->fields, ",\"dead_length\":%" PRIu64, dead.tail - dead.head);
    return 0;
}

static bool queues_list_one(struct slice key, const struct queue_view *queue, void *arg)
{
    struct queues_list *list = arg;
    struct buf *fields = &list->fields;
    buf_clear(fields);
    queues_describe(fields, queue);
    if (queue->lease_ms > 0)
        buf_printf(fields, ",\"lease\":%.15g", (double)queue->lease_ms / QUEUES_MS_PER_S);
    if (queue->max_attempts > 0)
        buf_printf(fields, ",\"max_attempts\":%" PRIu64, queue->max_attempts);
    list->page.error = queues_describe_dead(list, slice_of(queue->dead, queue->dead_len));
    CHECK(buf_append(fields, "}", sizeof("}")) == 0);
    list->page.fields = (const char *)fields->data;
    return list->page.error == 0 && page_on_key(key, &(struct value_view){0}, &list->page);
}

int call_queues_list(struct request *request, struct map *map, MDB_txn *txn)
{
    struct queues_list list = {
        .who = &request->who, .txn = txn, .queues = map_database(map, MAP_QUEUES)};
    if (!page_begin(&list.page, request))
        return 0;
    buf_init(&list.fields, QUEUES_FIELDS_BYTES);
    int error = queue_scan(txn, list.queues, &request->who.scope, list.page.prefix, list.page.after,
                           queues_list_one, &list);
    buf_fini(&list.fields);
    return page_end(&list.page, request, error);
}

static int queues_answer_item(struct request *request, struct slice key,
                              const struct value_view *item)
{
    const struct value_answer answer = {.value = item->data, .version = item->index, .after = "}"};
    struct buf *out = request_answer(request);
    buf_append_text(out, "{\"key\":");
    json_append_string(out, key);
    buf_append_text(out, ",\"value\":");
    return value_answer_send(request, &answer);
}

int call_queues_peek(struct request *request, struct map *map, MDB_txn *txn)
{
    struct slice key;
    struct queue_view queue;
    struct value_view item;
    bool found;
    int error = call_queues_find(request, map, txn, &key, &queue, &found);
    if (!found)
        return error;
    error = queue_peek(txn, map_database(map, MAP_ITEMS), &queue, &item);
    if (error == 0)
        return queues_answer_item(request, key, &item);
    if (error != E_QUEUE_EMPTY)
        return error;
    request_refuse_about(request, REPLY_QUEUE_EMPTY, "queue '", key, "' is empty");
    return 0;
}

void call_queues_peeked(struct request *request, const struct inflight_outcome *outcome)
{
    struct value_view item;
    item.index = value_answer_split(outcome->detail, &item.data);
    CHECK(queues_answer_item(request, request->kept, &item) == 0);
}

/* ---- writes ---------------------------------------------------------------------------------- */

void call_queues_new(struct request *request)
{
    struct command command;
    if (!write_take(request, &command))
        return;
    bool is_limited = command.max_attempts > 0 && command.max_attempts != QUEUE_ATTEMPTS_KEPT;
    if (is_limited && command.dead.len == 0) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       "'max_attempts' needs 'dead', the queue for items that failed too often");
        return;
    }
    if (slice_equal(command.dead, command.key)) {
        request_refuse(request, REPLY_BAD_REQUEST, "'dead' must be another queue than 'key'");
        return;
    }
    if (command.lease_ms != QUEUE_LEASE_KEPT || command.max_attempts != QUEUE_ATTEMPTS_KEPT ||
        command.dead.len > 0)
        command.operation = COMMAND_QUEUE_SET;
    write_propose(request, &command);
}

void call_queues_push(struct request *request)
{
    struct command command;
    if (!write_take(request, &command))
        return;
    if (command.delay_ms > 0)
        command.operation = COMMAND_QUEUE_DELAY;
    write_propose(request, &command);
}

/* Clients that know no leases get one from a queue that has them, so QUEUE_POP is only for clusters
 * that know no leases either. A process that is to end lets nobody wait. */
void call_queues_pop(struct request *request)
{
    struct command command;
    if (!write_take(request, &command))
        return;
    const struct body_value *body = params_object(request);
    request->is_list = body_find(body, "count") != NULL;
    bool is_new = request->call != NULL || request->is_list || body_find(body, "lease") != NULL;
    if (!is_new && board_level(request->shared->board) < command_level(COMMAND_QUEUE_TAKE))
        command.operation = COMMAND_QUEUE_POP;
    if (request->shared->process->stopping)
        command.wait_ms = 0;
    request->items = (unsigned)command.count;
    request_pop(request, &command);
}

static void queues_say_item(const struct request *request, struct buf *out,
                            const struct popped *item, uint64_t index)
{
    buf_append_text(out, "\"value\":");
    long_answer_add_value(request->long_answer, out, item->value);
    write_say_index(request, out, index);
    if (item->lease_ms == 0)
        return;
    buf_append_text(out, ",\"id\":");
    lease_id_append(out, &item->id);
    buf_printf(out, ",\"attempt\":%" PRIu32 ",\"lease\":%.15g", item->attempt,
               (double)item->lease_ms / QUEUES_MS_PER_S);
}

static void queues_say_items(const struct request *request, struct buf *out,
                             const struct inflight_outcome *outcome)
{
    struct slice rest = outcome->detail;
    struct popped item;
    buf_append_text(out, ",\"items\":[");
    for (const char *opening = "{"; popped_next(&rest, &item); opening = ",{") {
        buf_append_text(out, opening);
        queues_say_item(request, out, &item, outcome->index);
        buf_append_byte(out, '}');
    }
    buf_append_byte(out, ']');
}

void call_queues_popped(struct request *request, const struct inflight_outcome *outcome)
{
    struct slice rest = outcome->detail;
    struct popped item;
    if (!request->takes && request->call == NULL) {
        write_answer(request, outcome);
        return;
    }
    if (request->takes && !request_hand_over(request, rest)) {
        request_refuse(request, REPLY_QUEUE_EMPTY, "the client has left");
        return;
    }
    /* With "count":1 the item is there twice, which may be more than one buffer holds. */
    if (request->is_list && request->items == 1 && request->call == NULL)
        request->long_answer = long_answer_new(request->http, &request->shared->steps);
    struct buf *out = request_answer(request);
    buf_append_text(out, "{\"key\":");
    json_append_string(out, request->kept);
    if (request->items == 1 && popped_next(&rest, &item)) {
        buf_append_byte(out, ',');
        queues_say_item(request, out, &item, outcome->index);
    }
    if (request->is_list)
        queues_say_items(request, out, outcome);
    buf_append_byte(out, '}');
    request_reply(request);
}
