/* atomics.c - durable counters, separate from values: 64 bits, never below 0. */
#include "base/bytes.h"
#include "base/error.h"
#include "procs/storage/state.h"
#include "procs/worker/apply/number.h"
#include "procs/worker/apply/part.h"
#include "procs/worker/apply/prefix.h"
#include "shm/map/map_write.h"

static int atomics_put(const struct storage *storage, const struct apply_context *context,
                       const struct command *command, int64_t value, struct worker_result *result)
{
    const struct atomic_view atomic = {.value = value, .index = context->index};
    uint8_t number[8];

    int error =
        usage_admit_put(context, MAP_ATOMICS, command, value_stored_len(sizeof(number)), result);
    if (error != 0 || result->error != 0)
        return error;
    error = atomic_put(context->txn, storage->atomics, &command->scope, command->key, &atomic);
    if (error != 0)
        return error;
    bytes_put_u64(number, (uint64_t)value);
    return apply_report_change(context,
                               &(struct change){.of = CHANGE_OF_ATOMICS,
                                                .scope = command->scope,
                                                .key = command->key,
                                                .value = slice_of(number, sizeof(number))});
}

/* Reads a counter. If it does not exist, the value is 0 and *exists is false. */
static int atomics_find(const struct storage *storage, const struct apply_context *context,
                        const struct command *command, struct atomic_view *out, bool *exists)
{
    *out = (struct atomic_view){0};
    int error = atomic_get(context->txn, storage->atomics, &command->scope, command->key, out);
    *exists = error == 0;
    return error == E_NOT_FOUND ? 0 : error;
}

static int atomics_new(struct storage *storage, const struct apply_context *context,
                       struct command *command, struct worker_result *result)
{
    struct atomic_view old;
    bool exists;

    if (command->delta < 0) {
        result->error = E_BAD_COMMAND;
        return 0;
    }
    int error = atomics_find(storage, context, command, &old, &exists);
    if (error != 0)
        return error;
    if (exists && !command->overwrite) {
        result->error = E_CONFLICT;
        return 0;
    }
    return atomics_put(storage, context, command, command->delta, result);
}

static int atomics_add(struct storage *storage, const struct apply_context *context,
                       struct command *command, struct worker_result *result)
{
    struct atomic_view atomic;
    bool exists;
    int64_t value;

    int error = atomics_find(storage, context, command, &atomic, &exists);
    if (error != 0)
        return error;
    result->error = number_bump(atomic.value, command->delta,
                                command->operation == COMMAND_ATOMIC_ADD_EXACT, &value);
    if (result->error != 0)
        return 0;
    worker_result_add_text(result, value);
    return atomics_put(storage, context, command, value, result);
}

/* Implements prefix_remove_fn. */
static int atomics_remove(void *arg, const struct apply_context *context,
                          const struct command *command, struct slice key, bool *existed)
{
    const struct storage *storage = arg;
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val where = {key_scoped(bytes, &command->scope, key), bytes};

    int error = map_delete_found(context->txn, storage->atomics, &where, existed);
    if (error != 0 || !*existed)
        return error;
    return apply_report_change(context, &(struct change){.of = CHANGE_OF_ATOMICS,
                                                         .kind = CHANGE_DELETED,
                                                         .scope = command->scope,
                                                         .key = key});
}

static int atomics_delete(struct storage *storage, const struct apply_context *context,
                          struct command *command, struct worker_result *)
{
    bool existed;

    return atomics_remove(storage, context, command, command->key, &existed);
}

static int atomics_delete_prefix(struct storage *storage, const struct apply_context *context,
                                 struct command *command, struct worker_result *result)
{
    return prefix_delete(context, command, storage->atomics, atomics_remove, storage, result);
}

/* A read or a check of a transaction. */
static int atomics_read(struct storage *storage, const struct apply_context *context,
                        struct command *command, struct worker_result *result)
{
    struct atomic_view atomic = {0};
    char text[NUMBER_TEXT_BYTES];

    int error = atomic_get(context->txn, storage->atomics, &command->scope, command->key, &atomic);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    const struct part_found found = {atomic.index, number_format(atomic.value, text)};
    part_answer(context, command, error == 0 ? &found : NULL, result);
    return 0;
}

const struct storage_command atomics_commands[] = {
    {COMMAND_ATOMIC_NEW, atomics_new},
    {COMMAND_ATOMIC_NEW_AT, atomics_new},
    {COMMAND_ATOMIC_ADD, atomics_add},
    {COMMAND_ATOMIC_ADD_EXACT, atomics_add},
    {COMMAND_ATOMIC_DELETE, atomics_delete},
    {COMMAND_ATOMIC_DELETE_PREFIX, atomics_delete_prefix},
    {COMMAND_ATOMIC_GET, atomics_read},
    {COMMAND_ATOMIC_CHECK, atomics_read},
    {0, NULL},
};
