/* storage_reads.c - what a transaction can read and check in storage (ipc/transaction.h). */
#include "base/error.h"
#include "procs/storage/locks_private.h"
#include "procs/worker/part.h"

static int storage_reads_value(struct storage *storage, const struct worker_turn *turn,
                               struct command *command, struct worker_result *result)
{
    struct value_view value = {0};

    int error = value_get(turn->txn, storage->values, &command->scope, command->key, &value);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    const struct part_found found = {value.index, value.data};
    part_answer(turn, command, error == 0 ? &found : NULL, result);
    return 0;
}

static int storage_reads_tags(struct storage *storage, const struct worker_turn *turn,
                              struct command *command, struct worker_result *result)
{
    struct value_view value = {0};

    int error = value_get(turn->txn, storage->values, &command->scope, command->key, &value);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    result->error = blobs_check_tags(command, value.index);
    return 0;
}

static int storage_reads_atomic(struct storage *storage, const struct worker_turn *turn,
                                struct command *command, struct worker_result *result)
{
    struct atomic_view atomic = {0};

    int error = atomic_get(turn->txn, storage->atomics, &command->scope, command->key, &atomic);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    const struct part_found found = {atomic.index, number_format(atomic.value, storage->detail)};
    part_answer(turn, command, error == 0 ? &found : NULL, result);
    return 0;
}

static int storage_reads_lock(struct storage *storage, const struct worker_turn *turn,
                              struct command *command, struct worker_result *result)
{
    struct lock_holder holder;
    struct lock lock;
    size_t at;

    int error = locks_open(storage, turn, &command->scope, command->key, &lock);
    if (error == 0 && !locks_find_holder(storage, command->fence, &at, &holder))
        result->error = E_LOCK_LOST;
    return error;
}

const struct storage_command storage_reads_commands[] = {
    {COMMAND_VALUE_GET, storage_reads_value},
    {COMMAND_VALUE_CHECK, storage_reads_value},
    {COMMAND_ATOMIC_GET, storage_reads_atomic},
    {COMMAND_ATOMIC_CHECK, storage_reads_atomic},
    {COMMAND_LOCK_CHECK, storage_reads_lock},
    {COMMAND_VALUE_MATCH, storage_reads_tags},
    {0, NULL},
};
