/* queues.c - queues: first in, first out, each item to one pop; and the leases of jobs. */
#include <inttypes.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/error.h"
#include "ipc/command.h"
#include "ipc/popped.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/page.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/delivery.h"
#include "procs/gateway/request/long_answer.h"
#include "procs/gateway/request/params.h"
#include "shm/queue_items.h"
#include "shm/volatile.h"

#define LEASES_INDEX_BYTES 8
#define LEASES_ID_PARTS 3
#define LEASES_ID_TEXT_BYTES 64

/* Writes "18-42-1": the queue, the number of the item, and how often it was handed out. */
static void leases_put_id(struct buf *out, const char *name, const struct lease_id *id)
{
    char text[LEASES_ID_TEXT_BYTES];
    snprintf(text, sizeof(text), "%" PRIu64 "-%" PRIu64 "-%" PRIu32, id->queue, id->number,
             id->hand);
    json_put_text(out, name, text);
}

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
    json_put_uint(out, "length", queue->tail - queue->head);
    json_put_uint(out, "leased", queue->leased);
    json_put_uint(out, "delayed", queue->delayed);
}

static void queues_answer_length(struct request *request, struct slice key,
                                 const struct queue_view *queue)
{
    struct buf *out = request_answer(request);
    json_begin(out);
    json_put_string(out, "key", key);
    queues_describe(out, queue);
    json_end(out);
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
    queues_answer_length(request, request->write.key, &queue);
}

struct queues_list {
    struct page page;
    const struct identity *who;
    MDB_txn *txn;
    MDB_dbi queues;
};

struct queues_listed {
    const struct queue_view *queue;
    struct slice dead_name; /* empty: there is none, or the token may not read it */
    struct queue_view dead;
};

static void queues_put_members(struct buf *out, const void *item)
{
    const struct queues_listed *listed = item;
    const struct queue_view *queue = listed->queue;
    queues_describe(out, queue);
    if (queue->lease_ms > 0)
        json_put_seconds(out, "lease", queue->lease_ms);
    if (queue->max_attempts > 0)
        json_put_uint(out, "max_attempts", queue->max_attempts);
    if (listed->dead_name.len == 0)
        return;
    json_put_string(out, "dead", listed->dead_name);
    json_put_uint(out, "dead_length", listed->dead.tail - listed->dead.head);
}

static bool queues_list_one(struct slice key, const struct queue_view *queue, void *arg)
{
    struct queues_list *list = arg;
    struct queues_listed listed = {.queue = queue};
    const struct slice dead = slice_of(queue->dead, queue->dead_len);
    if (dead.len > 0 && slice_begins_with(dead, auth_prefix(list->who))) {
        int error = queue_get(list->txn, list->queues, &list->who->scope, dead, &listed.dead);
        list->page.error = error == E_QUEUE_NOT_FOUND ? 0 : error;
        listed.dead_name = dead;
    }
    return list->page.error == 0 && page_add(&list->page, key, 0, queues_put_members, &listed);
}

int call_queues_list(struct request *request, struct map *map, MDB_txn *txn)
{
    struct queues_list list = {
        .who = &request->who, .txn = txn, .queues = map_database(map, MAP_QUEUES)};
    if (!page_begin(&list.page, request))
        return 0;
    int error = queue_scan(txn, list.queues, &request->who.scope, list.page.range.prefix,
                           list.page.range.after, queues_list_one, &list);
    return page_end(&list.page, request, error);
}

static void queues_answer_item(struct request *request, struct slice key,
                               const struct value_view *item)
{
    struct buf *out = request_answer(request);
    json_begin(out);
    json_put_string(out, "key", key);
    if (!request_put_read(request, out, "value", item->data, item->index))
        return;
    json_end(out);
    request_reply(request);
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
        queues_answer_item(request, key, &item);
    else if (error == E_QUEUE_EMPTY)
        request_refuse_about(request, REPLY_QUEUE_EMPTY, "queue '", key, "' is empty");
    return error == E_QUEUE_EMPTY ? 0 : error;
}

void call_queues_peeked(struct request *request, const struct inflight_outcome *outcome)
{
    struct value_view item;
    item.index = values_split_result(outcome->detail, &item.data);
    queues_answer_item(request, request->write.key, &item);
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
    request->write.is_list = body_find(body, "count") != NULL;
    bool is_new =
        request->call != NULL || request->write.is_list || body_find(body, "lease") != NULL;
    if (!is_new && board_level(request->shared->board) < command_level(COMMAND_QUEUE_TAKE))
        command.operation = COMMAND_QUEUE_POP;
    if (request->shared->process->stopping)
        command.wait_ms = 0;
    request->write.items = (unsigned)command.count;
    delivery_take(request, &command);
}

static void queues_say_item(const struct request *request, struct buf *out,
                            const struct popped *item, uint64_t index)
{
    long_answer_put_value(request->long_answer, out, "value", item->value);
    write_say_index(request, out, index);
    if (item->lease_ms == 0)
        return;
    leases_put_id(out, "id", &item->id);
    json_put_uint(out, "attempt", item->attempt);
    json_put_seconds(out, "lease", item->lease_ms);
}

static void queues_say_items(const struct request *request, struct buf *out,
                             const struct inflight_outcome *outcome)
{
    struct slice rest = outcome->detail;
    struct popped item;
    json_open_array(out, "items");
    while (popped_next(&rest, &item)) {
        json_open_object(out, NULL);
        queues_say_item(request, out, &item, outcome->index);
        json_close_object(out);
    }
    json_close_array(out);
}

void call_queues_popped(struct request *request, const struct inflight_outcome *outcome)
{
    struct slice rest = outcome->detail;
    struct popped item;
    if (!request->write.gives_back && request->call == NULL) {
        write_answer(request, outcome);
        return;
    }
    if (request->write.gives_back && !delivery_hand_over(request, outcome)) {
        request_refuse(request, REPLY_QUEUE_EMPTY, "the client has left");
        return;
    }
    /* With "count":1 the answer has the item twice, which may be more than one buffer holds. */
    if (request->write.is_list && request->write.items == 1 && request->call == NULL)
        request->long_answer = long_answer_new(request->http, &request->shared->steps);
    struct buf *out = request_answer(request);
    json_begin(out);
    json_put_string(out, "key", request->write.key);
    if (request->write.items == 1 && popped_next(&rest, &item))
        queues_say_item(request, out, &item, outcome->index);
    if (request->write.is_list)
        queues_say_items(request, out, outcome);
    json_end(out);
    request_reply(request);
}

/* ---- jobs: ack, nack and extend -------------------------------------------------------------- */

static bool leases_parse(struct slice text, struct lease_id *out)
{
    uint64_t parts[LEASES_ID_PARTS];
    for (unsigned i = 0; i < LEASES_ID_PARTS; i++) {
        const char *end = text.len > 0 ? memchr(text.data, '-', text.len) : NULL;
        size_t len = end != NULL ? (size_t)(end - (const char *)text.data) : text.len;
        if ((end == NULL) != (i + 1 == LEASES_ID_PARTS) ||
            !params_parse_number(slice_of(text.data, len), &parts[i]))
            return false;
        if (end != NULL)
            text = slice_of(end + 1, text.len - len - 1);
    }
    *out = (struct lease_id){parts[0], parts[1], (uint32_t)parts[2]};
    return parts[2] >= 1 && parts[2] <= UINT32_MAX;
}

static bool leases_take_one(struct request *request, const struct body_value *value, uint8_t *out)
{
    struct lease_id id;
    struct slice text;
    if (body_text(value, &text) && leases_parse(text, &id)) {
        lease_id_put(out, &id);
        return true;
    }
    request_refuse(request, REPLY_BAD_REQUEST, "'id' must be the id that a pop returned");
    return false;
}

/* The body has "id", or for an ack "ids". An ack only deletes. Other commands move items, and may
 * give them to waiting pops, so an entry with many large ones would be more than the workers can
 * apply at once. */
static bool leases_take(struct request *request, struct slice *out)
{
    const struct body_value *body = params_object(request);
    const struct body_value *one = body_find(body, "id"), *all = body_find(body, "ids");
    unsigned count = all != NULL ? body_count(all) : 1;
    if (one == NULL && request->route->command != COMMAND_QUEUE_ACK) {
        request_refuse(request, REPLY_BAD_REQUEST, "send the id that a pop returned as 'id'");
        return false;
    }
    if ((one != NULL) == (all != NULL) || (all != NULL && !body_is(all, BODY_ARRAY)) ||
        count == 0) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       "send the id that a pop returned as 'id', or a list of them as 'ids'");
        return false;
    }
    if (count > LIMIT_BATCH_ITEMS) {
        request_refuse(request, REPLY_BATCH_TOO_LARGE, "'ids' has more than 1000 items");
        return false;
    }
    uint8_t *ids = h2o_mem_alloc_pool(&request->http->pool, (size_t)count * LEASE_ID_BYTES);
    const struct body_value *value = all != NULL ? body_first(all) : one;
    for (unsigned i = 0; i < count; i++, value = body_next(value)) {
        if (!leases_take_one(request, value, ids + (size_t)i * LEASE_ID_BYTES))
            return false;
    }
    request->write.is_list = all != NULL;
    request->write.items = count;
    *out = slice_of(ids, (size_t)count * LEASE_ID_BYTES);
    return true;
}

void call_queues_settle(struct request *request)
{
    struct command command;
    if (write_take(request, &command) && leases_take(request, &command.leases))
        write_propose(request, &command);
}

void call_queues_nack(struct request *request)
{
    struct command command;
    bool counts = true;
    if (!write_take(request, &command) || !leases_take(request, &command.leases))
        return;
    const struct body_value *body = params_object(request);
    if (body_find(body, "counts") != NULL && !params_bool(request, body, "counts", &counts))
        return;
    if (!counts)
        command.operation = COMMAND_QUEUE_NACK_REFUND;
    write_propose(request, &command);
}

void call_queues_settled(struct request *request, const struct inflight_outcome *outcome)
{
    const uint8_t *lost = (const uint8_t *)outcome->detail.data + LEASES_INDEX_BYTES;
    const uint8_t *end = (const uint8_t *)outcome->detail.data + outcome->detail.len;
    bool is_list = request->write.is_list;
    if (!is_list && lost < end) {
        request_refuse_outcome(request, E_LEASE_LOST);
        return;
    }
    struct buf *out = request_answer(request);
    json_begin(out);
    write_say_index(request, out, bytes_get_u64(outcome->detail.data));
    if (is_list) {
        json_open_array(out, "lost");
        for (const uint8_t *at = lost; at < end; at += LEASE_ID_BYTES) {
            const struct lease_id id = lease_id_get(at);
            leases_put_id(out, NULL, &id);
        }
        json_close_array(out);
    }
    json_end(out);
    request_reply(request);
}
