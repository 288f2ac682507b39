/* values.c - durable values. Each is stored with the index of the write that set it. */
#include "base/error.h"
#include "procs/storage/storage.h"
#include "procs/worker/prefix.h"
#include "shm/map/map_ahead.h"
#include "shm/map/map_write.h"

static int values_put(const struct storage *storage, const struct worker_turn *turn,
                      const struct scope *scope, struct slice key, struct slice value)
{
    const struct value_view view = {.data = value, .index = turn->index};

    int error = value_put(turn->txn, storage->values, scope, key, &view, false);
    return error != 0 ? error
                      : worker_turn_changed(
                            turn, &(struct change){.scope = *scope, .key = key, .value = value});
}

static int values_admit(const struct worker_turn *turn, const struct command *command, size_t len,
                        struct worker_result *result)
{
    return usage_admit_put(turn, MAP_VALUES_DB, command, value_stored_len(len), result);
}

/* Sets the command's key, unless the scope has no room for the value. */
static int values_write(const struct storage *storage, const struct worker_turn *turn,
                        const struct command *command, struct slice value,
                        struct worker_result *result)
{
    int error = values_admit(turn, command, value.len, result);
    if (error != 0 || result->error != 0)
        return error;
    return values_put(storage, turn, &command->scope, command->key, value);
}

static int values_remove(const struct storage *storage, const struct worker_turn *turn,
                         const struct scope *scope, struct slice key)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val where = {key_scoped(bytes, scope, key), bytes};
    bool was_there;

    int error = map_delete_found(turn->txn, storage->values, &where, &was_there);
    if (error != 0 || !was_there)
        return error;
    return worker_turn_changed(
        turn, &(struct change){.kind = CHANGE_DELETED, .scope = *scope, .key = key});
}

static int values_set(struct storage *storage, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    return values_write(storage, turn, command, command->value, result);
}

static int values_delete(struct storage *storage, const struct worker_turn *turn,
                         struct command *command, struct worker_result *result)
{
    (void)result;
    return values_remove(storage, turn, &command->scope, command->key);
}

/* One after the other, so the last of several values for one key stays. */
static int values_batch_set(struct storage *storage, const struct worker_turn *turn,
                            struct command *command, struct worker_result *result)
{
    struct slice key, value;

    int error = limits_admit_batch(storage, turn, command, result);
    while (error == 0 && result->error == 0 && command_item(command, &key, &value))
        error = values_put(storage, turn, &command->scope, key, value);
    return error;
}

static int values_batch_delete(struct storage *storage, const struct worker_turn *turn,
                               struct command *command, struct worker_result *result)
{
    struct slice key, value;
    int error = 0;

    (void)result;
    while (error == 0 && command_item(command, &key, &value))
        error = values_remove(storage, turn, &command->scope, key);
    return error;
}

/* Implements prefix_remove_fn. */
static int values_remove_found(void *arg, const struct worker_turn *turn,
                               const struct command *command, struct slice key, bool *counts)
{
    *counts = true;
    return values_remove(arg, turn, &command->scope, key);
}

static int values_delete_prefix(struct storage *storage, const struct worker_turn *turn,
                                struct command *command, struct worker_result *result)
{
    return prefix_delete(turn, command, storage->values, values_remove_found, storage,
                         (uint8_t *)storage->detail, result);
}

static int values_setnx(struct storage *storage, const struct worker_turn *turn,
                        struct command *command, struct worker_result *result)
{
    struct value_view old;

    int error = value_get(turn->txn, storage->values, &command->scope, command->key, &old);
    if (error == E_NOT_FOUND)
        return values_write(storage, turn, command, command->value, result);
    result->error = E_CONFLICT;
    return error;
}

static int values_cas(struct storage *storage, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    struct value_view old;

    int error = value_get(turn->txn, storage->values, &command->scope, command->key, &old);
    if (error == 0)
        map_ahead_value(old.data.data, old.data.len);
    if (error == E_NOT_FOUND || (error == 0 && !slice_equal(old.data, command->expected))) {
        result->error = error == 0 ? E_CONFLICT : worker_turn_missing(turn);
        return 0;
    }
    return error != 0 ? error : values_write(storage, turn, command, command->value, result);
}

/* An absent value counts as 0. Whatever cannot be done leaves the value as it is. */
static int values_bump(struct storage *storage, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    struct value_view old;
    int64_t number = 0;

    int error = value_get(turn->txn, storage->values, &command->scope, command->key, &old);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    if (error == 0)
        result->error = number_parse(old.data, &number);
    if (result->error == 0)
        result->error = number_bump(number, command->delta,
                                    command->operation == COMMAND_VALUE_BUMP_EXACT, &number);
    if (result->error != 0)
        return 0;
    result->detail = number_format(number, storage->detail);
    return values_write(storage, turn, command, result->detail, result);
}

/* An absent value counts as empty. What is written must not lie in the map, so it is joined
 * outside. */
static int values_append(struct storage *storage, const struct worker_turn *turn,
                         struct command *command, struct worker_result *result)
{
    struct value_view old = {0};
    struct buf joined;

    int error = value_get(turn->txn, storage->values, &command->scope, command->key, &old);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    if (old.data.len + command->value.len > command->limit_bytes) {
        result->error = E_VALUE_TOO_LARGE;
        return 0;
    }
    error = values_admit(turn, command, old.data.len + command->value.len, result);
    if (error != 0 || result->error != 0)
        return error;
    worker_turn_copies(turn, old.data.len);
    map_ahead_value(old.data.data, old.data.len);
    buf_init(&joined, command->limit_bytes);
    buf_reserve(&joined, old.data.len + command->value.len);
    buf_append(&joined, old.data.data, old.data.len);
    buf_append(&joined, command->value.data, command->value.len);
    result->detail = number_format((int64_t)joined.len, storage->detail);
    result->kept_bytes = old.data.len;
    error = values_put(storage, turn, &command->scope, command->key, buf_slice(&joined));
    buf_fini(&joined);
    return error;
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
    {0, NULL},
};
