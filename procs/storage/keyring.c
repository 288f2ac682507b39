/* keyring.c - writes and removes API keys together with their indexes. */
#include "procs/storage/keyring.h"

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_write.h"

#define KEYRING_EXPIRY_BYTES (sizeof(uint64_t) + TOKEN_ID_BYTES)

/* ---- the indexes ---- */

typedef int keyring_change_fn(MDB_txn *txn, MDB_dbi database, MDB_val *row);

static int keyring_put_row(MDB_txn *txn, MDB_dbi database, MDB_val *row)
{
    MDB_val nothing = {0, row->mv_data};

    int error = map_put(txn, database, row, &nothing, MDB_NOOVERWRITE);
    return error == E_EXISTS ? 0 : error;
}

static int keyring_change_order(const struct keyring *ring, MDB_txn *txn,
                                const struct apikey_view *key, keyring_change_fn *change)
{
    const struct apikey_place place = {key->created_ms, key->scope, key->id};
    uint8_t bytes[APIKEY_ORDER_BYTES];
    MDB_val row = apikey_order_key(bytes, &place);

    return change(txn, ring->order, &row);
}

static int keyring_change_rows(const struct keyring *ring, MDB_txn *txn,
                               const struct apikey_view *key, keyring_change_fn *change)
{
    const struct token_id both[] = {key->parent, key->id};
    const struct slice ids = token_id_is_set(&key->parent) ? slice_of(both, sizeof(both))
                                                           : slice_of(&key->id, TOKEN_ID_BYTES);
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val row = {key_scoped(bytes, &key->scope, ids), bytes};

    int error = change(txn, ring->scope_apikeys, &row);
    if (error == 0)
        error = keyring_change_order(ring, txn, key, change);
    if (error != 0 || key->deadline_ms == 0)
        return error;
    bytes_put_key_u64(bytes, key->deadline_ms);
    memcpy(bytes + sizeof(uint64_t), &key->id, TOKEN_ID_BYTES);
    row = (MDB_val){KEYRING_EXPIRY_BYTES, bytes};
    return change(txn, ring->expiry, &row);
}

int keyring_index(const struct keyring *ring, MDB_txn *txn, const struct apikey_view *key)
{
    return keyring_change_rows(ring, txn, key, keyring_put_row);
}

/* A key that an index names must exist. */
static int keyring_get(const struct keyring *ring, MDB_txn *txn, struct token_id id,
                       struct apikey_view *out)
{
    int error = apikey_find_id(txn, ring->apikeys, &id, out);
    return error == E_NOT_FOUND ? E_CORRUPT : error;
}

int keyring_find_expiring(const struct keyring *ring, MDB_txn *txn, struct apikey_view *out)
{
    MDB_val row, stored;

    int error = key_seek(txn, ring->expiry, MDB_FIRST, &row, &stored);
    if (error != 0)
        return error;
    if (row.mv_size != KEYRING_EXPIRY_BYTES)
        return E_CORRUPT;
    return keyring_get(ring, txn, token_id_of((uint8_t *)row.mv_data + sizeof(uint64_t)), out);
}

/* ---- scopes without keys ---- */

static int keyring_add_keyless(const struct keyring *ring, MDB_txn *txn,
                               const struct apikey_view *last)
{
    struct apikey_view rest = {.scope = last->scope,
                               .created_ms = last->created_ms,
                               .name = last->name,
                               .withheld = TOKEN_ALL_RIGHTS,
                               .used_ms = last->used_ms};
    uint8_t bytes[APIKEY_RECORD_BYTES];
    MDB_val where = {SCOPE_BYTES, &rest.scope}, stored = apikey_encode(bytes, &rest);

    int error = map_put(txn, ring->keyless, &where, &stored, 0);
    return error != 0 ? error : keyring_change_order(ring, txn, &rest, keyring_put_row);
}

static int keyring_remove_keyless(const struct keyring *ring, MDB_txn *txn,
                                  const struct scope *scope)
{
    MDB_val where = {SCOPE_BYTES, (void *)scope};
    struct apikey_view rest;

    int error = apikey_find_keyless(txn, ring->keyless, scope, &rest);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    error = map_delete(txn, ring->keyless, &where);
    return error != 0 ? error : keyring_change_order(ring, txn, &rest, map_delete);
}

/* ---- keys ---- */

int keyring_add(const struct keyring *ring, MDB_txn *txn, const struct apikey_view *key)
{
    int error = apikey_put(txn, ring->apikeys, key->hash, key);
    if (error == 0)
        error = keyring_index(ring, txn, key);
    return error != 0 ? error : keyring_remove_keyless(ring, txn, &key->scope);
}

int keyring_update(const struct keyring *ring, MDB_txn *txn, const struct apikey_view *key)
{
    uint8_t bytes[APIKEY_RECORD_BYTES];
    MDB_val where = {SHA256_BYTES, (void *)key->hash}, stored = apikey_encode(bytes, key);

    return map_put(txn, ring->apikeys, &where, &stored, 0);
}

static int keyring_remove_one(const struct keyring *ring, MDB_txn *txn, struct token_id id)
{
    struct apikey_view key;
    MDB_val where = {SHA256_BYTES, key.hash};

    int error = keyring_get(ring, txn, id, &key);
    if (error == 0)
        error = map_delete(txn, ring->apikeys, &where);
    return error != 0 ? error : keyring_change_rows(ring, txn, &key, map_delete_any);
}

int keyring_remove(const struct keyring *ring, MDB_txn *txn, const struct apikey_view *key,
                   unsigned *removed)
{
    struct apikey_aliases aliases = {0};
    struct token_id other;

    int error = apikey_find_in_scope(txn, ring->scope_apikeys, &key->scope, &key->id, &other);
    if (error == E_NOT_FOUND)
        error = keyring_add_keyless(ring, txn, key);
    if (error == 0)
        error = apikey_aliases(txn, ring->scope_apikeys, &key->scope, &key->id, &aliases);
    for (unsigned i = 0; error == 0 && i < aliases.count; i++)
        error = keyring_remove_one(ring, txn, aliases.ids[i]);
    *removed += 1 + aliases.count;
    return error != 0 ? error : keyring_remove_one(ring, txn, key->id);
}

int keyring_remove_some(const struct keyring *ring, MDB_txn *txn, const struct scope *scope,
                        struct scope_purge *step, bool *is_empty)
{
    for (;;) {
        struct apikey_view key;
        struct token_id id;
        int error = apikey_find_in_scope(txn, ring->scope_apikeys, scope, NULL, &id);
        *is_empty = error == E_NOT_FOUND;
        if (*is_empty)
            return keyring_remove_keyless(ring, txn, scope);
        if (error != 0 || scope_purge_is_over(step))
            return error;
        error = keyring_get(ring, txn, id, &key);
        if (error == 0)
            error = keyring_remove(ring, txn, &key, &step->removed);
        if (error != 0)
            return error;
    }
}

/* ---- what is left to do ---- */

int keyring_plan(struct keyring *ring, MDB_txn *txn)
{
    struct apikey_view first;

    int error = keyring_find_expiring(ring, txn, &first);
    ring->deadline_ms = error == 0 ? first.deadline_ms : UINT64_MAX;
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    return apikey_all_are_indexed(txn, ring->apikeys, ring->scope_apikeys, &ring->is_indexed);
}

int keyring_load(struct keyring *ring, const struct map *map, MDB_txn *txn)
{
    *ring = (struct keyring){.apikeys = map_database(map, MAP_APIKEYS),
                             .order = map_database(map, MAP_APIKEY_ORDER),
                             .scope_apikeys = map_database(map, MAP_SCOPE_APIKEYS),
                             .expiry = map_database(map, MAP_APIKEY_EXPIRY),
                             .keyless = map_database(map, MAP_KEYLESS)};
    return keyring_plan(ring, txn);
}
