/* auth.c - hashes tokens, and finds their identity: root's, or that of an API key in the map. */
#include "procs/gateway/request/auth.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/error.h"
#include "shm/apikeys.h"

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
    explicit_bzero(token, sizeof(token));
    token_root_scope(slice_text(config->root_prefix), &auth->root_scope);
}

bool auth_hash_of_header(struct slice header, uint8_t hash[SHA256_BYTES])
{
    const size_t len = sizeof(auth_scheme) - 1;
    struct slice token = auth_trim(header);
    const char *text = token.data;
    if (token.len > len && strncasecmp(text, auth_scheme, len) == 0 &&
        (text[len] == ' ' || text[len] == '\t'))
        token = auth_trim(slice_of(text + len, token.len - len));
    else if (token.len == len && strncasecmp(text, auth_scheme, len) == 0)
        return false;
    if (token.len == 0)
        return false;
    token_apikey_hash(token, hash);
    return true;
}

bool auth_is_root(const struct auth *auth, const uint8_t hash[SHA256_BYTES])
{
    return hash_equal_constant_time(slice_of(auth->root_hash, SHA256_BYTES),
                                    slice_of(hash, SHA256_BYTES));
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

int auth_find_apikey(const struct board *board, struct map *map, MDB_txn *txn,
                     const uint8_t hash[SHA256_BYTES], struct identity *out)
{
    struct apikey_view key;
    int error = apikey_find(txn, map_database(map, MAP_APIKEYS), hash, &key);
    if (error == 0)
        error = apikey_check_scope(map, txn, &key.scope);
    if (error != 0)
        return error;
    out->expires = key.deadline_ms != 0;
    if (out->expires && !board_has_cluster_time(board))
        return E_BUSY;
    if (out->expires && board_cluster_time_ms(board) >= key.deadline_ms)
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
    memcpy(out->prefix, key.prefix.data, key.prefix.len);
    out->prefix_len = key.prefix.len;
    out->is_alias = token_id_is_set(&key.parent);
    out->used_ms = key.used_ms;
    return 0;
}
