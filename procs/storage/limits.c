/* limits.c - sets the limits of a scope, and measures batches against them. */
#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"
#include "procs/storage/storage.h"

struct limits_item {
    struct slice key; /* in the command, so the address tells which item comes later */
    uint64_t bytes;
};

static uint64_t limits_cost(struct slice key, struct slice value)
{
    return usage_cost(MAP_VALUES_DB, SCOPE_BYTES + key.len, value_stored_len(value.len));
}

/* Brings equal keys together, with the last of them first. */
static int limits_compare(const void *first, const void *second)
{
    const struct limits_item *one = first, *other = second;

    if (one->key.len != other->key.len)
        return one->key.len < other->key.len ? -1 : 1;
    int order = memcmp(one->key.data, other->key.data, one->key.len);
    return order != 0 ? order
                      : (one->key.data < other->key.data) - (one->key.data > other->key.data);
}

/* How much the items add to the scope's use, given the values that they replace. */
static int limits_growth(const struct storage *storage, MDB_txn *txn, const struct command *command,
                         struct limits_item *items, uint64_t *out)
{
    uint64_t old_bytes = 0, new_bytes = 0;

    qsort(items, command->item_count, sizeof(items[0]), limits_compare);
    for (uint32_t i = 0; i < command->item_count; i++) {
        struct value_view old;
        if (i > 0 && slice_equal(items[i].key, items[i - 1].key))
            continue;
        int error = value_get(txn, storage->values, &command->scope, items[i].key, &old);
        if (error != 0 && error != E_NOT_FOUND)
            return error;
        old_bytes += error == 0 ? limits_cost(items[i].key, old.data) : 0;
        new_bytes += items[i].bytes;
    }
    *out = new_bytes > old_bytes ? new_bytes - old_bytes : 0;
    return 0;
}

int limits_admit_batch(const struct storage *storage, const struct worker_turn *turn,
                       const struct command *command, struct worker_result *result)
{
    struct command walk = *command;
    struct slice key, value;
    uint64_t room, bytes = 0;

    int error = usage_room(turn, &command->scope, QUOTA_VALUES, &room);
    if (error != 0 || room == QUOTA_NONE || command->item_count == 0)
        return error;
    struct limits_item *items = mem_alloc(command->item_count * sizeof(*items));
    for (uint32_t i = 0; command_item(&walk, &key, &value); i++) {
        items[i] = (struct limits_item){key, limits_cost(key, value)};
        bytes += items[i].bytes;
    }
    if (bytes > room)
        error = limits_growth(storage, turn->txn, command, items, &bytes);
    if (bytes > room)
        usage_refuse(QUOTA_VALUES, result);
    free(items);
    return error;
}

static int limits_set(struct storage *storage, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    (void)storage;
    return usage_set_limits(turn, command, result);
}

const struct storage_command limits_commands[] = {
    {COMMAND_QUOTA_SET, limits_set},
    {0, NULL},
};
