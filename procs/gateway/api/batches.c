/* batches.c - many durable values in one log entry: all or nothing. */
#include <stdio.h>

#include "base/limits.h"
#include "ipc/command.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/http/json.h"
#include "procs/gateway/request/encoding.h"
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
        if (!encoding_decode_member(request, item, "value"))
            return false;
    }
    return encoding_check_absent(request, params_object(request), "items");
}

static bool batch_encode(struct request *request, const struct body_value *array,
                         enum command_operation operation)
{
    if (operation == COMMAND_VALUE_BATCH_SET && !batch_decode_values(request, array))
        return false;
    struct pack *pack = request_command(request);
    request->items = body_count(array);
    command_batch_begin(pack, operation, &request->who.scope, request->items);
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
        request_propose(request, PROC_STORAGE);
}

void call_values_batchset(struct request *request)
{
    batch_propose(request, "items");
}

void call_values_batchdelete(struct request *request)
{
    batch_propose(request, "keys");
}
