/* batches.c - many keys in one log entry: batches of values, and deletions by prefix. */

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "ipc/command.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/routes.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/request/unknown_fields.h"

static bool batch_item(struct request *request, const struct body_value *item,
                       enum command_operation operation, struct slice *key, struct slice *value)
{
    *value = slice_of(NULL, 0);
    if (operation == COMMAND_VALUE_BATCH_SET)
        return params_key(request, item, "key", key) &&
               params_value(request, item, "value", value) &&
               unknown_fields_check_item(request, item);
    if (body_text(item, key))
        return params_check_key(request, "keys", *key);
    request_refuse(request, REPLY_BAD_REQUEST, "'keys' must contain only strings");
    return false;
}

/* This may take several steps, and the command has to be packed within one. */
static bool batch_decode_values(struct request *request, const struct body_value *array)
{
    const struct body_value *end = body_next(array);
    for (const struct body_value *item = body_first(array); item < end; item = body_next(item)) {
        if (!params_decode_member(request, item, "value"))
            return false;
    }
    return params_check_no_encoding(request, params_object(request), "items");
}

static bool batch_encode(struct request *request, const struct body_value *array,
                         enum command_operation operation)
{
    if (operation == COMMAND_VALUE_BATCH_SET && !batch_decode_values(request, array))
        return false;
    struct pack *pack = write_pack(request);
    request->write.items = body_count(array);
    command_batch_begin(pack, operation, &request->who.scope, request->write.items);
    const struct body_value *end = body_next(array);
    for (const struct body_value *item = body_first(array); item < end; item = body_next(item)) {
        struct slice key, value;
        if (!batch_item(request, item, operation, &key, &value))
            return false;
        command_batch_item(pack, operation, key, value);
    }
    if (pack_result(pack) == 0)
        return true;
    request_refuse(request, REPLY_PAYLOAD_TOO_LARGE, "the request is too large");
    return false;
}

static void batch_propose(struct request *request, const char *name)
{
    const struct body_value *body;
    if (!params_body(request, REPLY_BATCH_TOO_LARGE, &body))
        return;
    const struct body_value *array = params_array(request, body, name);
    if (array != NULL && batch_encode(request, array, request->route->command))
        write_submit(request, PROC_STORAGE);
}

void call_values_batchset(struct request *request)
{
    batch_propose(request, "items");
}

void call_values_batchdelete(struct request *request)
{
    batch_propose(request, "keys");
}

/* ---- by prefix ------------------------------------------------------------------------------- */

static bool batch_take_prefix(struct request *request, const struct body_value *body,
                              struct slice *prefix)
{
    bool is_all = false;
    if (body_find(body, "all") != NULL && !params_bool(request, body, "all", &is_all))
        return false;
    if (!body_text(body_find(body, "prefix"), prefix)) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       body_find(body, "prefix") == NULL ? "'prefix' is missing"
                                                         : "'prefix' must be a string");
        return false;
    }
    if (prefix->len > 0)
        return params_check_key(request, "prefix", *prefix);
    if (is_all)
        return params_check_reach(request, "prefix", *prefix);
    request_refuse(request, REPLY_BAD_REQUEST,
                   "an empty 'prefix' deletes all keys; send 'all':true to confirm that");
    return false;
}

void call_delete_prefix(struct request *request)
{
    struct command command = {.scope = request->who.scope};
    enum change_of of = CHANGE_OF_VALUES;
    struct slice text = slice_of(NULL, 0);
    const struct body_value *body;
    if (!params_body(request, REPLY_BAD_REQUEST, &body))
        return;
    const struct body_value *named = body_find(body, "of");
    body_text(named, &text);
    if ((named != NULL && !params_of(request, text, &of)) ||
        !batch_take_prefix(request, body, &command.prefix))
        return;
    const struct route *row = &routes_prefix_deletes[of];
    if (request->call != NULL) /* a transaction gives each call to the worker of its row */
        request->route = row;
    command.operation = row->command;
    request_need_level(request, command_level((int)command.operation));
    CHECK(command_pack(write_pack(request), &command) == 0);
    write_submit(request, row->worker);
}

void call_deleted_prefix(struct request *request, const struct inflight_outcome *outcome)
{
    const uint8_t *detail = outcome->detail.data;
    struct buf *out = request_answer(request);
    json_begin(out);
    write_say_index(request, out, outcome->index);
    json_put_uint(out, "deleted", bytes_get_u64(detail));
    json_put_bool(out, "more", detail[8] != 0);
    json_end(out);
    request_reply(request);
}
