/* storage.c - what concerns every command. */
#include "procs/storage/storage.h"

#include "base/error.h"

/* Implements deleted_scopes_remove_fn. Locks come first, because clients may wait for them. */
static int storage_remove_some(void *arg, MDB_txn *txn, const struct scope *scope,
                               struct scope_purge *step, bool *is_empty)
{
    struct storage *storage = arg;

    int error = usage_remove_limits(storage->purge, scope);
    if (error == 0)
        error = locks_remove_some(storage, txn, scope, step, is_empty);
    if (error == 0 && *is_empty)
        error = keyring_remove_some(&storage->keys, txn, scope, step, is_empty);
    if (error == 0 && *is_empty)
        error = deleted_scopes_remove_keys(txn, storage->values, scope, step, is_empty);
    if (error == 0 && *is_empty)
        error = deleted_scopes_remove_keys(txn, storage->atomics, scope, step, is_empty);
    if (error == 0 && *is_empty)
        error = blobs_remove_some(storage, txn, scope, step, is_empty);
    return error;
}

int storage_load(void *arg, const struct map *map, MDB_txn *txn)
{
    struct storage *storage = arg;

    storage_free(storage);
    storage->values = map_database(map, MAP_VALUES_DB);
    storage->atomics = map_database(map, MAP_ATOMICS);
    int error = locks_load(storage, map, txn);
    if (error == 0)
        error = keyring_load(&storage->keys, map, txn);
    if (error == 0)
        error = blobs_load(storage, map, txn);
    if (error != 0)
        return error;
    return deleted_scopes_load(&storage->deleted_scopes, map, txn, storage_remove_some, storage);
}

int storage_rewind(void *arg, const struct map *map, MDB_txn *txn)
{
    return locks_rewind(arg, map, txn);
}

void storage_free(struct storage *storage)
{
    deleted_scopes_free(&storage->deleted_scopes);
    waiting_free(&storage->waiting);
    buf_fini(&storage->record);
    buf_fini(&storage->replay);
    *storage = (struct storage){0};
}

static storage_apply_fn *storage_function(enum command_operation operation)
{
    static const struct storage_command *const lists[] = {
        values_commands, atomics_commands, apikeys_commands,      locks_commands,
        limits_commands, blobs_commands,   storage_reads_commands};
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        for (const struct storage_command *command = lists[i]; command->apply != NULL; command++) {
            if (command->operation == operation)
                return command->apply;
        }
    }
    return NULL;
}

/* The other commands name no scope, or purge a deleted one. */
static bool storage_needs_live_scope(enum command_operation operation)
{
    switch (operation) {
    case COMMAND_APIKEY_DELETE:
    case COMMAND_APIKEY_ALIAS:
    case COMMAND_APIKEY_REVOKE:
    case COMMAND_APIKEY_REMOVE:
    case COMMAND_APIKEY_USED:
    case COMMAND_APIKEY_INDEX:
    case COMMAND_APIKEY_EXPIRE:
    case COMMAND_SCOPE_PURGE:
    case COMMAND_LOCK_CANCEL:
    case COMMAND_LOCK_WAIT_RENEW:
    case COMMAND_LOCK_WAKE:
    case COMMAND_BLOB_DROP:
    case COMMAND_BLOB_SWEEP:
        return false;
    default:
        return true;
    }
}

int storage_apply(void *arg, const struct worker_turn *turn, struct command *command,
                  struct worker_result *result)
{
    struct storage *storage = arg;
    storage_apply_fn *apply = storage_function(command->operation);
    int error = 0;

    if (apply == NULL) {
        result->error = E_BAD_COMMAND;
        return 0;
    }
    if (storage_needs_live_scope(command->operation))
        error = deleted_scopes_check(&storage->deleted_scopes, turn->txn, &command->scope);
    if (error == E_SCOPE_GONE) {
        result->error = error;
        return 0;
    }
    return error != 0 ? error : apply(storage, turn, command, result);
}
