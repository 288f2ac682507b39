/* apikeys.c - encodes, finds and scans the records of API keys and their indexes. */
#include "shm/records/apikeys.h"

#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"
#include "shm/records/keys.h"

#define APIKEY_HAS_MORE (1ull << 63)

enum apikey_offset {
    APIKEY_AT_CREATED = SCOPE_BYTES,
    APIKEY_AT_INDEX = APIKEY_AT_CREATED + 8,
    APIKEY_AT_MORE = APIKEY_AT_INDEX + 8,
    APIKEY_AT_WITHHELD = APIKEY_AT_MORE,
    APIKEY_AT_PREFIX_LEN = APIKEY_AT_WITHHELD + 4,
    APIKEY_AT_DEADLINE = APIKEY_AT_PREFIX_LEN + 4,
    APIKEY_AT_EXPIRES = APIKEY_AT_DEADLINE + 8,
    APIKEY_AT_USED = APIKEY_AT_EXPIRES + 8,
    APIKEY_AT_PARENT = APIKEY_AT_USED + 8,
    APIKEY_AT_PREFIX = APIKEY_AT_PARENT + TOKEN_ID_BYTES
};
static_assert(APIKEY_AT_PREFIX + LIMIT_KEY_BYTES + LIMIT_APIKEY_NAME_BYTES == APIKEY_RECORD_BYTES,
              "the largest record fits");

/* ---- records ---- */

/* Returns where the name begins. */
static size_t apikey_decode_more(const uint8_t *bytes, struct apikey_view *out)
{
    out->withheld = bytes_get_u32(bytes + APIKEY_AT_WITHHELD);
    out->deadline_ms = bytes_get_u64(bytes + APIKEY_AT_DEADLINE);
    out->expires_ms = bytes_get_u64(bytes + APIKEY_AT_EXPIRES);
    out->used_ms = bytes_get_u64(bytes + APIKEY_AT_USED);
    out->parent = token_id_of(bytes + APIKEY_AT_PARENT);
    out->prefix = slice_of(bytes + APIKEY_AT_PREFIX, bytes_get_u32(bytes + APIKEY_AT_PREFIX_LEN));
    return APIKEY_AT_PREFIX + out->prefix.len;
}

static int apikey_decode(const MDB_val *stored, struct apikey_view *out)
{
    const uint8_t *bytes = stored->mv_data;
    size_t name_at = APIKEY_AT_MORE;

    if (stored->mv_size < APIKEY_AT_MORE)
        return E_CORRUPT;
    uint64_t index = bytes_get_u64(bytes + APIKEY_AT_INDEX);
    *out = (struct apikey_view){.created_ms = bytes_get_u64(bytes + APIKEY_AT_CREATED),
                                .index = index & ~APIKEY_HAS_MORE,
                                .prefix = slice_text("")};
    memcpy(out->scope.id, bytes, SCOPE_BYTES);
    if (index & APIKEY_HAS_MORE) {
        if (stored->mv_size < APIKEY_AT_PREFIX)
            return E_CORRUPT;
        name_at = apikey_decode_more(bytes, out);
    }
    if (name_at > stored->mv_size || stored->mv_size - name_at > LIMIT_APIKEY_NAME_BYTES ||
        out->prefix.len > LIMIT_KEY_BYTES)
        return E_CORRUPT;
    out->name = slice_of(bytes + name_at, stored->mv_size - name_at);
    return 0;
}

static int apikey_view_of(const MDB_val *hash, const MDB_val *stored, struct apikey_view *out)
{
    int error = hash->mv_size == SHA256_BYTES ? apikey_decode(stored, out) : E_CORRUPT;
    if (error == 0)
        memcpy(out->hash, hash->mv_data, SHA256_BYTES);
    return error;
}

/* Returns where the name begins. */
static size_t apikey_encode_more(uint8_t *out, const struct apikey_view *key)
{
    bytes_put_u32(out + APIKEY_AT_WITHHELD, key->withheld);
    bytes_put_u32(out + APIKEY_AT_PREFIX_LEN, (uint32_t)key->prefix.len);
    bytes_put_u64(out + APIKEY_AT_DEADLINE, key->deadline_ms);
    bytes_put_u64(out + APIKEY_AT_EXPIRES, key->expires_ms);
    bytes_put_u64(out + APIKEY_AT_USED, key->used_ms);
    memcpy(out + APIKEY_AT_PARENT, &key->parent, TOKEN_ID_BYTES);
    if (key->prefix.len > 0)
        memcpy(out + APIKEY_AT_PREFIX, key->prefix.data, key->prefix.len);
    return APIKEY_AT_PREFIX + key->prefix.len;
}

MDB_val apikey_encode(uint8_t out[APIKEY_RECORD_BYTES], const struct apikey_view *key)
{
    bool has_more = key->withheld != 0 || key->prefix.len > 0 || key->deadline_ms != 0 ||
                    key->used_ms != 0 || token_id_is_set(&key->parent);

    CHECK(key->name.len <= LIMIT_APIKEY_NAME_BYTES && key->prefix.len <= LIMIT_KEY_BYTES);
    memcpy(out, key->scope.id, SCOPE_BYTES);
    bytes_put_u64(out + APIKEY_AT_CREATED, key->created_ms);
    bytes_put_u64(out + APIKEY_AT_INDEX, key->index | (has_more ? APIKEY_HAS_MORE : 0));
    size_t name_at = has_more ? apikey_encode_more(out, key) : APIKEY_AT_MORE;
    if (key->name.len > 0)
        memcpy(out + name_at, key->name.data, key->name.len);
    return (MDB_val){name_at + key->name.len, out};
}

int apikey_put(MDB_txn *txn, MDB_dbi apikeys, const uint8_t hash[SHA256_BYTES],
               const struct apikey_view *key)
{
    uint8_t bytes[APIKEY_RECORD_BYTES];
    MDB_val where = {SHA256_BYTES, (void *)hash}, stored = apikey_encode(bytes, key);

    return map_put(txn, apikeys, &where, &stored, MDB_NOOVERWRITE);
}

int apikey_find(MDB_txn *txn, MDB_dbi apikeys, const uint8_t hash[SHA256_BYTES],
                struct apikey_view *out)
{
    MDB_val key = {SHA256_BYTES, (void *)hash}, stored;

    int error = map_error_of(mdb_get(txn, apikeys, &key, &stored));
    return error != 0 ? error : apikey_view_of(&key, &stored, out);
}

int apikey_find_id(MDB_txn *txn, MDB_dbi apikeys, const struct token_id *id,
                   struct apikey_view *out)
{
    MDB_val key = {TOKEN_ID_BYTES, (void *)id}, stored;

    int error = key_seek(txn, apikeys, MDB_SET_RANGE, &key, &stored);
    if (error == 0)
        error = apikey_view_of(&key, &stored, out);
    return error == 0 && !token_id_equal(&out->id, id) ? E_NOT_FOUND : error;
}

int apikey_find_keyless(MDB_txn *txn, MDB_dbi keyless, const struct scope *scope,
                        struct apikey_view *out)
{
    MDB_val key = {SCOPE_BYTES, (void *)scope}, stored;

    int error = map_error_of(mdb_get(txn, keyless, &key, &stored));
    return error != 0 ? error : apikey_decode(&stored, out);
}

int apikey_check_scope(const struct map *map, MDB_txn *txn, const struct scope *scope)
{
    MDB_val key = {SCOPE_BYTES, (void *)scope}, stored;

    int error = map_error_of(mdb_get(txn, map_database(map, MAP_DELETED_SCOPES), &key, &stored));
    if (error == E_NOT_FOUND)
        return 0;
    return error != 0 ? error : E_NOT_FOUND;
}

/* Moves the cursor to the first key after `after`. */
static int apikey_seek(MDB_cursor *cursor, const uint8_t *after, MDB_val *key, MDB_val *stored)
{
    if (after == NULL)
        return map_error_of(mdb_cursor_get(cursor, key, stored, MDB_FIRST));
    *key = (MDB_val){SHA256_BYTES, (void *)after};
    int error = map_error_of(mdb_cursor_get(cursor, key, stored, MDB_SET_RANGE));
    if (error == 0 && key->mv_size == SHA256_BYTES &&
        memcmp(key->mv_data, after, SHA256_BYTES) == 0)
        error = map_error_of(mdb_cursor_get(cursor, key, stored, MDB_NEXT));
    return error;
}

int apikey_scan(MDB_txn *txn, MDB_dbi apikeys, const uint8_t *after, apikey_visit_fn *visit,
                void *arg)
{
    MDB_cursor *cursor;
    MDB_val key;
    MDB_val stored;
    bool more = true;

    int error = map_error_of(mdb_cursor_open(txn, apikeys, &cursor));
    if (error != 0)
        return error;
    error = apikey_seek(cursor, after, &key, &stored);
    while (error == 0 && more) {
        struct apikey_view view;
        error = apikey_view_of(&key, &stored, &view);
        if (error == 0)
            more = visit(key.mv_data, &view, arg);
        if (error == 0 && more)
            error = map_error_of(mdb_cursor_get(cursor, &key, &stored, MDB_NEXT));
    }
    mdb_cursor_close(cursor);
    return error == E_NOT_FOUND ? 0 : error;
}

/* ---- indexes ---- */

int apikey_all_are_indexed(MDB_txn *txn, MDB_dbi apikeys, MDB_dbi scope_apikeys, bool *out)
{
    MDB_stat all = {0}, indexed = {0};

    int error = map_error_of(mdb_stat(txn, apikeys, &all));
    if (error == 0)
        error = map_error_of(mdb_stat(txn, scope_apikeys, &indexed));
    *out = all.ms_entries == indexed.ms_entries;
    return error;
}

MDB_val apikey_order_key(uint8_t out[APIKEY_ORDER_BYTES], const struct apikey_place *place)
{
    bytes_put_key_u64(out, place->created_ms);
    memcpy(out + sizeof(uint64_t), &place->scope, SCOPE_BYTES);
    memcpy(out + sizeof(uint64_t) + SCOPE_BYTES, &place->id, TOKEN_ID_BYTES);
    return (MDB_val){APIKEY_ORDER_BYTES, out};
}

int apikey_next_place(const struct map *map, MDB_txn *txn, struct apikey_place *place)
{
    uint8_t after[APIKEY_ORDER_BYTES + 1] = {0}; /* the extra byte sorts it just after the place */
    MDB_val key = {sizeof(after), after}, stored;

    apikey_order_key(after, place);
    int error = key_seek(txn, map_database(map, MAP_APIKEY_ORDER), MDB_SET_RANGE, &key, &stored);
    if (error != 0)
        return error;
    if (key.mv_size != APIKEY_ORDER_BYTES)
        return E_CORRUPT;
    const uint8_t *bytes = key.mv_data;
    place->created_ms = bytes_get_key_u64(bytes);
    memcpy(&place->scope, bytes + sizeof(uint64_t), SCOPE_BYTES);
    place->id = token_id_of(bytes + sizeof(uint64_t) + SCOPE_BYTES);
    return 0;
}

int apikey_find_place(const struct map *map, MDB_txn *txn, const struct apikey_place *place,
                      struct apikey_view *out)
{
    int error = apikey_check_scope(map, txn, &place->scope);
    if (error != 0)
        return error;
    if (token_id_is_set(&place->id))
        return apikey_find_id(txn, map_database(map, MAP_APIKEYS), &place->id, out);
    return apikey_find_keyless(txn, map_database(map, MAP_KEYLESS), &place->scope, out);
}

struct apikey_search {
    const struct token_id *except;
    struct token_id *out;
    bool has_found;
};

static int apikey_visit_scope(struct slice ids, const MDB_val *, void *arg)
{
    struct apikey_search *search = arg;

    if (ids.len < TOKEN_ID_BYTES)
        return E_CORRUPT;
    *search->out = token_id_of(ids.data);
    search->has_found = search->except == NULL || !token_id_equal(search->out, search->except);
    return search->has_found ? E_CLOSED : 0;
}

int apikey_find_in_scope(MDB_txn *txn, MDB_dbi scope_apikeys, const struct scope *scope,
                         const struct token_id *except, struct token_id *out)
{
    const struct slice none = slice_of(NULL, 0);
    struct apikey_search search = {.except = except, .out = out};

    int error = key_scan(txn, scope_apikeys, scope, none, none, apikey_visit_scope, &search);
    return error == 0 && !search.has_found ? E_NOT_FOUND : error;
}

static int apikey_visit_alias(struct slice ids, const MDB_val *, void *arg)
{
    struct apikey_aliases *aliases = arg;

    if (ids.len != 2 * sizeof(struct token_id) || aliases->count == LIMIT_APIKEY_ALIASES)
        return E_CORRUPT;
    aliases->ids[aliases->count++] = token_id_of((const uint8_t *)ids.data + TOKEN_ID_BYTES);
    return 0;
}

int apikey_aliases(MDB_txn *txn, MDB_dbi scope_apikeys, const struct scope *scope,
                   const struct token_id *parent, struct apikey_aliases *out)
{
    const struct slice id = slice_of(parent, TOKEN_ID_BYTES);

    out->count = 0;
    return key_scan(txn, scope_apikeys, scope, id, id, apikey_visit_alias, out);
}
