/* leases.c - what becomes of the items that clients popped with a lease: ack, nack, extend. */
#include <inttypes.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/error.h"
#include "ipc/popped.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/params.h"

#define LEASES_INDEX_BYTES 8
#define LEASES_ID_PARTS 3
#define LEASES_ID_TEXT_BYTES 64

void leases_put_id(struct buf *out, const char *name, const struct lease_id *id)
{
    char text[LEASES_ID_TEXT_BYTES];
    snprintf(text, sizeof(text), "%" PRIu64 "-%" PRIu64 "-%" PRIu32, id->queue, id->number,
             id->hand);
    json_put_text(out, name, text);
}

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
