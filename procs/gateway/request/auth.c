/* auth.c - hashes tokens, and finds their identity: root's, or that of an API key in the map. */
#include "procs/gateway/request/auth.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/error.h"
#include "shm/records/apikeys.h"

static const char auth_scheme[] = "Bearer";

static struct slice auth_trim(struct slice text)
{
    const char *at = text.data;
    while (text.len > 0 && (*at == ' ' || *at == '\t')) {
        at++;
        text.len--;
    }
    while (text.len > 0 && (at[text.len - 1] == ' ' || at[text.len - 1] == '\t'))
        text.len--;
    return slice_of(at, text.len);
}

void auth_init(struct auth *auth, const struct config *config)
{
    char token[TOKEN_ROOT_BYTES];
    token_root(slice_text(config->instance_secret), token);
    token_apikey_hash(slice_text(token), auth->root_hash);
    token_root_hex(slice_text(config->instance_secret), token);
    token_apikey_hash(slice_text(token), auth->root_hex_hash);
    explicit_bzero(token, sizeof(token));
    token_root_scope(slice_text(config->root_prefix), &auth->root_scope);
    auth->signing_key = signed_token_key(slice_text(config->instance_secret));
}

struct slice auth_token_of_header(struct slice header)
{
    const size_t len = sizeof(auth_scheme) - 1;
    struct slice token = auth_trim(header);
    const char *text = token.data;
    if (token.len > len && strncasecmp(text, auth_scheme, len) == 0 &&
        (text[len] == ' ' || text[len] == '\t'))
        token = auth_trim(slice_of(text + len, token.len - len));
    else if (token.len == len && strncasecmp(text, auth_scheme, len) == 0)
        token.len = 0;
    return token;
}

void auth_take(const struct auth *auth, struct slice token, uint8_t *space,
               uint8_t hash[SHA256_BYTES], struct signed_token *claims)
{
    token_apikey_hash(token, hash);
    if (signed_token_open(auth->signing_key, token, space, claims))
        memcpy(hash, &claims->apikey, TOKEN_ID_BYTES);
}

bool auth_is_root(const struct auth *auth, const uint8_t hash[SHA256_BYTES])
{
    const struct slice given = slice_of(hash, SHA256_BYTES);
    return hash_equal_constant_time(slice_of(auth->root_hash, SHA256_BYTES), given) ||
           hash_equal_constant_time(slice_of(auth->root_hex_hash, SHA256_BYTES), given);
}

void auth_root(const struct auth *auth, struct identity *out)
{
    static const char name[] = "root";
    out->is_root = true;
    out->requests_per_second = out->most_subscribers = QUOTA_NONE;
    out->scope = auth->root_scope;
    memcpy(out->name, name, sizeof(name));
    out->name_len = sizeof(name) - 1;
    out->rights = TOKEN_ALL_RIGHTS;
    out->prefix_len = 0;
}

/* A token is signed only with claims within its key, and keys never change. Taking the narrower of
 * both keeps even a token that was signed wrongly from widening its key. */
static int auth_find_narrowed(MDB_txn *txn, MDB_dbi apikeys, const uint8_t hash[SHA256_BYTES],
                              const struct signed_token *claims, struct apikey_view *key)
{
    const struct token_id id = token_id_of(hash);
    int error = apikey_find_id(txn, apikeys, &id, key);
    if (error != 0)
        return error;
    key->withheld |= ~claims->rights;
    if (slice_begins_with(claims->prefix, key->prefix))
        key->prefix = claims->prefix;
    if (key->deadline_ms == 0 || claims->deadline_ms < key->deadline_ms)
        key->deadline_ms = claims->deadline_ms;
    return 0;
}

int auth_find_apikey(const struct board *board, struct map *map, MDB_txn *txn,
                     const uint8_t hash[SHA256_BYTES], const struct signed_token *claims,
                     struct identity *out)
{
    const MDB_dbi apikeys = map_database(map, MAP_APIKEYS);
    struct apikey_view key;
    out->is_short_lived = claims->deadline_ms != 0;
    int error = out->is_short_lived ? auth_find_narrowed(txn, apikeys, hash, claims, &key)
                                    : apikey_find(txn, apikeys, hash, &key);
    if (error == 0)
        error = apikey_check_scope(map, txn, &key.scope);
    if (error != 0)
        return error;
    out->deadline_ms = key.deadline_ms;
    if (key.deadline_ms != 0 && !board_has_cluster_time(board))
        return E_BUSY;
    if (key.deadline_ms != 0 && board_cluster_time_ms(board) >= key.deadline_ms)
        return E_NOT_FOUND;
    struct quota quota;
    error = quota_get(map, txn, &key.scope, &quota);
    if (error != 0)
        return error;
    out->requests_per_second = quota.limit[QUOTA_REQUESTS];
    out->most_subscribers = quota.limit[QUOTA_SUBSCRIBERS];
    out->is_root = false;
    out->scope = key.scope;
    memcpy(out->name, key.name.data, key.name.len);
    out->name[key.name.len] = '\0';
    out->name_len = key.name.len;
    out->rights = TOKEN_ALL_RIGHTS & ~key.withheld;
    if (key.prefix.len > 0)
        memcpy(out->prefix, key.prefix.data, key.prefix.len);
    out->prefix_len = key.prefix.len;
    out->topics = claims->topics;
    out->is_alias = token_id_is_set(&key.parent);
    out->used_ms = key.used_ms;
    return 0;
}
