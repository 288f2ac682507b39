/* values.c - durable values. Each is stored with the index of the write that set it. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "procs/storage/blobs.h"
#include "procs/storage/state.h"
#include "procs/worker/apply/number.h"
#include "procs/worker/apply/part.h"
#include "procs/worker/apply/prefix.h"
#include "shm/map/map_ahead.h"
#include "shm/map/map_write.h"

static int values_put(const struct storage *storage, const struct apply_context *context,
                      const struct scope *scope, struct slice key, struct slice value)
{
    const struct value_view view = {.data = value, .index = context->index};

    int error = value_put(context->txn, storage->values, scope, key, &view, false);
    return error != 0 ? error
                      : apply_report_change(
                            context, &(struct change){.scope = *scope, .key = key, .value = value});
}

static int values_admit(const struct apply_context *context, const struct command *command,
                        size_t len, struct worker_result *result)
{
    return usage_admit_put(context, MAP_VALUES_DB, command, value_stored_len(len), result);
}

/* Sets the command's key, unless the value would exceed the scope's quota. */
static int values_write(const struct storage *storage, const struct apply_context *context,
                        const struct command *command, struct slice value,
                        struct worker_result *result)
{
    int error = values_admit(context, command, value.len, result);
    if (error != 0 || result->error != 0)
        return error;
    return values_put(storage, context, &command->scope, command->key, value);
}

static int values_remove(const struct storage *storage, const struct apply_context *context,
                         const struct scope *scope, struct slice key)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val where = {key_scoped(bytes, scope, key), bytes};
    bool existed;

    int error = map_delete_found(context->txn, storage->values, &where, &existed);
    if (error != 0 || !existed)
        return error;
    return apply_report_change(
        context, &(struct change){.kind = CHANGE_DELETED, .scope = *scope, .key = key});
}

static int values_set(struct storage *storage, const struct apply_context *context,
                      struct command *command, struct worker_result *result)
{
    return values_write(storage, context, command, command->value, result);
}

static int values_delete(struct storage *storage, const struct apply_context *context,
                         struct command *command, struct worker_result *)
{
    return values_remove(storage, context, &command->scope, command->key);
}

/* ---- batches ---- */

struct batch_item {
    struct slice key; /* points into the command, so a later item has a higher address */
    uint64_t bytes;
};

static uint64_t batch_cost(struct slice key, struct slice value)
{
    return usage_cost(MAP_VALUES_DB, SCOPE_BYTES + key.len, value_stored_len(value.len));
}

/* Brings equal keys together, with the last of them first. */
static int batch_compare(const void *first, const void *second)
{
    const struct batch_item *one = first, *other = second;

    if (one->key.len != other->key.len)
        return one->key.len < other->key.len ? -1 : 1;
    int order = memcmp(one->key.data, other->key.data, one->key.len);
    return order != 0 ? order
                      : (one->key.data < other->key.data) - (one->key.data > other->key.data);
}

/* Sets *out to the bytes that the items add to the scope's usage, less the values they replace. */
static int batch_growth(const struct storage *storage, MDB_txn *txn, const struct command *command,
                        struct batch_item *items, uint64_t *out)
{
    uint64_t old_bytes = 0, new_bytes = 0;

    qsort(items, command->item_count, sizeof(items[0]), batch_compare);
    for (uint32_t i = 0; i < command->item_count; i++) {
        struct value_view old;
        if (i > 0 && slice_equal(items[i].key, items[i - 1].key))
            continue;
        int error = value_get(txn, storage->values, &command->scope, items[i].key, &old);
        if (error != 0 && error != E_NOT_FOUND)
            return error;
        old_bytes += error == 0 ? batch_cost(items[i].key, old.data) : 0;
        new_bytes += items[i].bytes;
    }
    *out = new_bytes > old_bytes ? new_bytes - old_bytes : 0;
    return 0;
}

/* Refuses a batch unless the scope's usage after all of its items is within the quota. */
static int batch_admit(const struct storage *storage, const struct apply_context *context,
                       const struct command *command, struct worker_result *result)
{
    struct command walk = *command;
    struct slice key, value;
    uint64_t quota_left, bytes = 0;

    int error = usage_quota_left(context, &command->scope, QUOTA_VALUES, &quota_left);
    if (error != 0 || quota_left == QUOTA_NONE || command->item_count == 0)
        return error;
    struct batch_item *items = mem_alloc(command->item_count * sizeof(*items));
    for (uint32_t i = 0; command_item(&walk, &key, &value); i++) {
        items[i] = (struct batch_item){key, batch_cost(key, value)};
        bytes += items[i].bytes;
    }
    if (bytes > quota_left)
        error = batch_growth(storage, context->txn, command, items, &bytes);
    if (bytes > quota_left)
        usage_refuse(QUOTA_VALUES, result);
    free(items);
    return error;
}

/* Sets the items in order, so the last of several values for one key wins. */
static int values_batch_set(struct storage *storage, const struct apply_context *context,
                            struct command *command, struct worker_result *result)
{
    struct slice key, value;

    int error = batch_admit(storage, context, command, result);
    while (error == 0 && result->error == 0 && command_item(command, &key, &value))
        error = values_put(storage, context, &command->scope, key, value);
    return error;
}

static int values_batch_delete(struct storage *storage, const struct apply_context *context,
                               struct command *command, struct worker_result *)
{
    struct slice key, value;
    int error = 0;

    while (error == 0 && command_item(command, &key, &value))
        error = values_remove(storage, context, &command->scope, key);
    return error;
}

/* Implements prefix_remove_fn. */
static int values_remove_found(void *arg, const struct apply_context *context,
                               const struct command *command, struct slice key, bool *counts)
{
    *counts = true;
    return values_remove(arg, context, &command->scope, key);
}

static int values_delete_prefix(struct storage *storage, const struct apply_context *context,
                                struct command *command, struct worker_result *result)
{
    return prefix_delete(context, command, storage->values, values_remove_found, storage, result);
}

/* ---- writes that depend on the old value ---- */

static int values_setnx(struct storage *storage, const struct apply_context *context,
                        struct command *command, struct worker_result *result)
{
    struct value_view old;

    int error = value_get(context->txn, storage->values, &command->scope, command->key, &old);
    if (error == E_NOT_FOUND)
        return values_write(storage, context, command, command->value, result);
    result->error = E_CONFLICT;
    return error;
}

static int values_cas(struct storage *storage, const struct apply_context *context,
                      struct command *command, struct worker_result *result)
{
    struct value_view old;

    int error = value_get(context->txn, storage->values, &command->scope, command->key, &old);
    if (error == 0)
        map_ahead_value(old.data.data, old.data.len);
    if (error == E_NOT_FOUND || (error == 0 && !slice_equal(old.data, command->expected))) {
        result->error = error == 0 ? E_CONFLICT : apply_missing(context);
        return 0;
    }
    return error != 0 ? error : values_write(storage, context, command, command->value, result);
}

/* An absent value counts as 0. A refused bump leaves the value unchanged. */
static int values_bump(struct storage *storage, const struct apply_context *context,
                       struct command *command, struct worker_result *result)
{
    struct value_view old;
    char text[NUMBER_TEXT_BYTES];
    int64_t number = 0;

    int error = value_get(context->txn, storage->values, &command->scope, command->key, &old);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    if (error == 0)
        result->error = number_parse(old.data, &number);
    if (result->error == 0)
        result->error = number_bump(number, command->delta,
                                    command->operation == COMMAND_VALUE_BUMP_EXACT, &number);
    if (result->error != 0)
        return 0;
    const struct slice sum = number_format(number, text);
    worker_result_add(result, sum);
    return values_write(storage, context, command, sum, result);
}

/* An absent value counts as empty. LMDB cannot write bytes from the map, so this copies them. */
static int values_append(struct storage *storage, const struct apply_context *context,
                         struct command *command, struct worker_result *result)
{
    struct value_view old = {0};
    struct buf joined;

    int error = value_get(context->txn, storage->values, &command->scope, command->key, &old);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    if (old.data.len + command->value.len > command->limit_bytes) {
        result->error = E_VALUE_TOO_LARGE;
        return 0;
    }
    error = values_admit(context, command, old.data.len + command->value.len, result);
    if (error != 0 || result->error != 0)
        return error;
    buf_init(&joined, command->limit_bytes);
    buf_reserve(&joined, old.data.len + command->value.len);
    apply_move(context, &joined, &old.data);
    buf_append(&joined, command->value.data, command->value.len);
    worker_result_add_text(result, (int64_t)joined.len);
    error = values_put(storage, context, &command->scope, command->key, buf_slice(&joined));
    buf_fini(&joined);
    return error;
}

/* ---- reads and checks of transactions ---- */

static int values_read(struct storage *storage, const struct apply_context *context,
                       struct command *command, struct worker_result *result)
{
    struct value_view value = {0};

    int error = value_get(context->txn, storage->values, &command->scope, command->key, &value);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    const struct part_found found = {value.index, value.data};
    part_answer(context, command, error == 0 ? &found : NULL, result);
    return 0;
}

static int values_match(struct storage *storage, const struct apply_context *context,
                        struct command *command, struct worker_result *result)
{
    struct value_view value = {0};

    int error = value_get(context->txn, storage->values, &command->scope, command->key, &value);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    result->error = blobs_check_tags(command, value.index);
    return 0;
}

const struct storage_command values_commands[] = {
    {COMMAND_VALUE_SET, values_set},
    {COMMAND_VALUE_DELETE, values_delete},
    {COMMAND_VALUE_BATCH_SET, values_batch_set},
    {COMMAND_VALUE_BATCH_DELETE, values_batch_delete},
    {COMMAND_VALUE_SETNX, values_setnx},
    {COMMAND_VALUE_CAS, values_cas},
    {COMMAND_VALUE_BUMP, values_bump},
    {COMMAND_VALUE_BUMP_EXACT, values_bump},
    {COMMAND_VALUE_APPEND, values_append},
    {COMMAND_VALUE_DELETE_PREFIX, values_delete_prefix},
    {COMMAND_VALUE_GET, values_read},
    {COMMAND_VALUE_CHECK, values_read},
    {COMMAND_VALUE_MATCH, values_match},
    {0, NULL},
};
