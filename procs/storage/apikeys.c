/* apikeys.c - the commands that create and end API keys. A deleted key is invalid at once, and its
 * data is removed in steps. Only the SHA-256 of a key is stored.
 *
 * The functions that do the work return a client's mistake like any error. apikeys_end turns it
 * into the result of the command. */
#include "procs/storage/apikeys.h"

#include <string.h>

#include "base/error.h"
#include "base/version.h"
#include "shm/map/map_write.h"

#define APIKEYS_STEP_KEYS 256 /* keys that one command indexes, or removes after their deadline */

static int apikeys_end(struct storage *storage, const struct apply_context *context, int error,
                       struct worker_result *result)
{
    switch (error) {
    case E_EXISTS:
        result->error = E_CONFLICT;
        return 0;
    case E_NOT_FOUND:
    case E_CONFLICT:
    case E_NOT_INDEXED:
        result->error = error;
        return 0;
    default:
        return error != 0 ? error : keyring_plan(&storage->keyring, context->txn);
    }
}

static bool apikeys_have_indexes(const struct apply_context *context)
{
    return context->level >= command_level(COMMAND_APIKEY_INDEX);
}

/* ---- finding the target of a command ---- */

static int apikeys_check_alive(struct storage *storage, const struct apply_context *context,
                               const struct scope *scope)
{
    int error = deleted_scopes_check(&storage->deleted_scopes, context->txn, scope);
    return error == E_SCOPE_GONE ? E_NOT_FOUND : error;
}

static int apikeys_find(struct storage *storage, const struct apply_context *context,
                        struct slice id, struct apikey_view *out)
{
    if (id.len != TOKEN_ID_BYTES)
        return E_NOT_FOUND;
    int error = apikey_find_id(context->txn, storage->keyring.apikeys, id.data, out);
    return error != 0 ? error : apikeys_check_alive(storage, context, &out->scope);
}

static int apikeys_check_scope(struct storage *storage, const struct apply_context *context,
                               const struct scope *scope)
{
    const struct keyring *ring = &storage->keyring;
    struct apikey_view found;
    bool is_indexed;

    int error = apikey_find_in_scope(context->txn, ring->scope_apikeys, scope, NULL, &found.id);
    if (error == E_NOT_FOUND)
        error = apikey_find_keyless(context->txn, ring->keyless, scope, &found);
    if (error != E_NOT_FOUND)
        return error != 0 ? error : apikeys_check_alive(storage, context, scope);
    error = apikey_all_are_indexed(context->txn, ring->apikeys, ring->scope_apikeys, &is_indexed);
    if (error != 0)
        return error;
    return is_indexed ? E_NOT_FOUND : E_NOT_INDEXED;
}

/* Finds the scope that a command's target names. E_NOT_FOUND, E_NOT_INDEXED.
 *
 * A key that is not indexed yet must be the only one of its scope. So this indexes the key before
 * the caller adds another one. */
static int apikeys_find_scope(struct storage *storage, const struct apply_context *context,
                              struct slice target, struct scope *out)
{
    struct apikey_view key;

    if (target.len == SCOPE_BYTES) {
        memcpy(out, target.data, SCOPE_BYTES);
        return apikeys_check_scope(storage, context, out);
    }
    int error = apikeys_find(storage, context, target, &key);
    if (error != 0)
        return error;
    *out = key.scope;
    return keyring_index(&storage->keyring, context->txn, &key);
}

/* ---- new keys ---- */

/* A client may have chosen the hash, so its id can be that of another key. E_EXISTS. */
static int apikeys_check_id(struct storage *storage, const struct apply_context *context,
                            const struct token_id *id)
{
    struct apikey_view other;

    if (context->level < APIKEY_IDS_LEVEL)
        return 0;
    int error = apikey_find_id(context->txn, storage->keyring.apikeys, id, &other);
    if (error == E_NOT_FOUND)
        return 0;
    return error != 0 ? error : E_EXISTS;
}

static int apikeys_store(struct storage *storage, const struct apply_context *context,
                         const struct command *command, struct apikey_view *key)
{
    key->created_ms = command->created_ms;
    key->index = context->index;
    memcpy(key->hash, command->apikey_hash.data, SHA256_BYTES);
    int error = apikeys_check_id(storage, context, &key->id);
    if (error != 0)
        return error;
    if (apikeys_have_indexes(context))
        return keyring_add(&storage->keyring, context->txn, key);
    return apikey_put(context->txn, storage->keyring.apikeys, key->hash, key);
}

/* APIKEY_CREATE and SCOPE_CREATE are an APIKEY_ADD whose other operands are zero. The latter
 * follows the QUOTA_SET of its scope in a transaction. */
static int apikeys_add(struct storage *storage, const struct apply_context *context,
                       struct command *command, struct worker_result *result)
{
    struct apikey_view key = {.scope = command->scope,
                              .name = command->name,
                              .prefix = command->prefix,
                              .withheld = (uint32_t)command->withheld};
    int error = 0;

    if (command->lifetime_ms > 0) {
        key.deadline_ms = context->stamp_ms + command->lifetime_ms;
        key.expires_ms = command->created_ms + command->lifetime_ms;
    }
    if (command->target.len > 0)
        error = apikeys_find_scope(storage, context, command->target, &key.scope);
    if (error == 0)
        error = apikeys_store(storage, context, command, &key);
    return apikeys_end(storage, context, error, result);
}

static int apikeys_store_alias(struct storage *storage, const struct apply_context *context,
                               const struct command *command, const struct apikey_view *parent)
{
    struct apikey_view alias = *parent;
    struct apikey_aliases others;

    int error = apikey_aliases(context->txn, storage->keyring.scope_apikeys, &parent->scope,
                               &parent->id, &others);
    if (error != 0)
        return error;
    if (others.count == LIMIT_APIKEY_ALIASES || token_id_is_set(&parent->parent))
        return E_CONFLICT;
    alias.parent = parent->id;
    alias.used_ms = 0;
    error = apikeys_store(storage, context, command, &alias);
    return error != 0 ? error : keyring_index(&storage->keyring, context->txn, parent);
}

static int apikeys_alias(struct storage *storage, const struct apply_context *context,
                         struct command *command, struct worker_result *result)
{
    struct apikey_view parent;

    int error = apikeys_find(storage, context, command->target, &parent);
    if (error == 0)
        error = apikeys_store_alias(storage, context, command, &parent);
    return apikeys_end(storage, context, error, result);
}

/* ---- the end of keys ---- */

static int apikeys_revoke(struct storage *storage, const struct apply_context *context,
                          struct command *command, struct worker_result *result)
{
    struct apikey_view key;
    unsigned removed = 0;

    int error = apikeys_find(storage, context, command->target, &key);
    if (error == 0 && command->parent.len > 0 &&
        !slice_equal(command->parent, slice_of(&key.parent, TOKEN_ID_BYTES)))
        error = E_NOT_FOUND;
    if (error == 0)
        error = keyring_remove(&storage->keyring, context->txn, &key, &removed);
    return apikeys_end(storage, context, error, result);
}

/* The tombstone ends all keys of the scope at once, however many there are. */
static int apikeys_delete_scope(struct storage *storage, const struct apply_context *context,
                                const struct command *command, const struct scope *scope,
                                const struct token_id *named)
{
    struct token_id other;

    int error =
        apikey_find_in_scope(context->txn, storage->keyring.scope_apikeys, scope, named, &other);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    if (error == 0 && !command->is_forced)
        return E_CONFLICT;
    return deleted_scopes_add(&storage->deleted_scopes, context->txn, scope, context->index,
                              context->stamp_ms);
}

static int apikeys_delete_key(struct storage *storage, const struct apply_context *context,
                              const struct command *command, struct apikey_view *key)
{
    MDB_val where = {SHA256_BYTES, key->hash};
    unsigned removed = 0;

    key->name = slice_text(""); /* the next write invalidates the borrowed name; nobody needs it */
    int error = apikeys_delete_scope(storage, context, command, &key->scope, &key->id);
    if (error != 0)
        return error;
    if (apikeys_have_indexes(context))
        return keyring_remove(&storage->keyring, context->txn, key, &removed);
    return map_delete(context->txn, storage->keyring.apikeys, &where);
}

static int apikeys_delete(struct storage *storage, const struct apply_context *context,
                          struct command *command, struct worker_result *result)
{
    struct apikey_view key;

    int error =
        apikey_find(context->txn, storage->keyring.apikeys, command->apikey_hash.data, &key);
    if (error == 0 && apikeys_have_indexes(context))
        error = apikeys_check_alive(storage, context, &key.scope);
    if (error == 0)
        error = apikeys_delete_key(storage, context, command, &key);
    return apikeys_end(storage, context, error, result);
}

static int apikeys_remove(struct storage *storage, const struct apply_context *context,
                          struct command *command, struct worker_result *result)
{
    struct apikey_view key;
    int error;

    if (command->target.len == SCOPE_BYTES) {
        error = apikeys_find_scope(storage, context, command->target, &key.scope);
        if (error == 0)
            error = apikeys_delete_scope(storage, context, command, &key.scope, NULL);
    } else {
        error = apikeys_find(storage, context, command->target, &key);
        if (error == 0)
            error = apikeys_delete_key(storage, context, command, &key);
    }
    return apikeys_end(storage, context, error, result);
}

/* ---- commands that no client sends ---- */

static int apikeys_used(struct storage *storage, const struct apply_context *context,
                        struct command *command, struct worker_result *)
{
    const struct token_id *ids = command->apikey_ids.data;

    for (size_t i = 0; i < command->apikey_ids.len / TOKEN_ID_BYTES; i++) {
        struct apikey_view key;
        int error = apikey_find_id(context->txn, storage->keyring.apikeys, &ids[i], &key);
        if (error == 0 && key.used_ms != command->created_ms) {
            key.used_ms = command->created_ms;
            error = keyring_update(&storage->keyring, context->txn, &key);
        }
        if (error != 0 && error != E_NOT_FOUND)
            return error;
    }
    return 0;
}

static int apikeys_expire(struct storage *storage, const struct apply_context *context,
                          struct command *, struct worker_result *result)
{
    unsigned removed = 0;
    int error = 0;

    storage->keyring.sweeps++;
    while (error == 0 && removed < APIKEYS_STEP_KEYS) {
        struct apikey_view key;
        error = keyring_find_expiring(&storage->keyring, context->txn, &key);
        if (error != 0 || key.deadline_ms > context->stamp_ms)
            break;
        error = keyring_remove(&storage->keyring, context->txn, &key, &removed);
    }
    worker_result_add_text(result, (int64_t)removed);
    return apikeys_end(storage, context, error == E_NOT_FOUND ? 0 : error, result);
}

struct apikeys_step {
    struct apikey_view keys[APIKEYS_STEP_KEYS];
    unsigned count;
};

static bool apikeys_collect(const uint8_t[SHA256_BYTES], const struct apikey_view *key, void *arg)
{
    struct apikeys_step *step = arg;

    step->keys[step->count++] = *key;
    return step->count < APIKEYS_STEP_KEYS;
}

static int apikeys_index(struct storage *storage, const struct apply_context *context,
                         struct command *command, struct worker_result *result)
{
    struct keyring *ring = &storage->keyring;
    struct apikeys_step step = {0};

    ring->sweeps++;
    int error =
        apikey_scan(context->txn, ring->apikeys, command->apikey_hash.data, apikeys_collect, &step);
    for (unsigned i = 0; error == 0 && i < step.count; i++)
        error = keyring_index(ring, context->txn, &step.keys[i]);
    memcpy(ring->indexed_hash, step.keys[APIKEYS_STEP_KEYS - 1].hash, SHA256_BYTES);
    return apikeys_end(storage, context, error, result);
}

uint64_t apikeys_next_sweep(const void *keyring, struct command *command)
{
    const struct keyring *ring = keyring;

    *command = (struct command){.operation =
                                    ring->is_indexed ? COMMAND_APIKEY_EXPIRE : COMMAND_APIKEY_INDEX,
                                .apikey_hash = slice_of(ring->indexed_hash, SHA256_BYTES)};
    return ring->is_indexed ? ring->deadline_ms : 0;
}

const struct storage_command apikeys_commands[] = {
    {COMMAND_APIKEY_CREATE, apikeys_add},
    {COMMAND_APIKEY_ADD, apikeys_add},
    {COMMAND_APIKEY_ALIAS, apikeys_alias},
    {COMMAND_APIKEY_REVOKE, apikeys_revoke},
    {COMMAND_APIKEY_REMOVE, apikeys_remove},
    {COMMAND_APIKEY_USED, apikeys_used},
    {COMMAND_APIKEY_INDEX, apikeys_index},
    {COMMAND_APIKEY_EXPIRE, apikeys_expire},
    {COMMAND_APIKEY_DELETE, apikeys_delete},
    {COMMAND_SCOPE_CREATE, apikeys_add},
    {0, NULL},
};
