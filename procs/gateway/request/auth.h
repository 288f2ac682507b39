/* auth.h - finds the scope of a token (I9: this is the only place that does so).
 *
 * Every token is hashed at once, and only the hash is passed on. The root token's hash is compared
 * in constant time. API keys are looked up by hash in the map, in the same transaction as the data
 * that the request reads from that map. So a deleted key stops working with the commit that deletes
 * it. The text of a token is never logged and never part of an answer.
 *
 * A short-lived token (base/model/signed_token.h) has *claims* beside its hash. That hash begins
 * with the id of its API key, as the key's own does. The key is looked up by this id, and narrowed
 * by the claims.
 */
#ifndef INSI_GATEWAY_AUTH_H
#define INSI_GATEWAY_AUTH_H

#include "base/config/config.h"
#include "base/model/signed_token.h"
#include "shm/map/map.h"
#include "shm/pages/board.h"
#include "shm/records/quota.h"

struct auth {
    uint8_t root_hash[SHA256_BYTES], root_hex_hash[SHA256_BYTES];
    struct scope root_scope;
    struct hash_key *signing_key; /* for short-lived tokens */
};

struct identity {
    bool is_root;
    struct scope scope;
    char name[LIMIT_APIKEY_NAME_BYTES + 1]; /* name of the API key, or "root" */
    size_t name_len;
    uint64_t requests_per_second, most_subscribers; /* its scope's quotas, or QUOTA_NONE */
    unsigned rights;                                /* enum token_right */
    char prefix[LIMIT_KEY_BYTES]; /* required prefix of its keys and topics (params.h) */
    size_t prefix_len;
    struct slice topics; /* its subscriptions must be within these; empty: no such bound */
    bool is_alias, is_short_lived;
    uint64_t deadline_ms; /* in cluster time; 0: it never expires */
    uint64_t used_ms;     /* as in struct apikey_view */
};

static inline struct slice auth_prefix(const struct identity *who)
{
    return slice_of(who->prefix, who->prefix_len);
}

void auth_init(struct auth *auth, const struct config *config);

/* Returns the token in an Authorization header: "Bearer <token>" (in any letter case) or the bare
 * token. Empty: there is none. */
struct slice auth_token_of_header(struct slice header);

/* Hashes a token. If it is a short-lived one with a valid signature, this also sets the claims,
 * which borrow from `space` (token.len bytes). A forged one is just an unknown API key. */
void auth_take(const struct auth *auth, struct slice token, uint8_t *space,
               uint8_t hash[SHA256_BYTES], struct signed_token *claims);

bool auth_is_root(const struct auth *auth, const uint8_t hash[SHA256_BYTES]);
void auth_root(const struct auth *auth, struct identity *out);

/* claims: all zero unless the token is short-lived; `out` borrows their topics.
 * E_NOT_FOUND: the map has no such key in this transaction, or key or token has expired. E_BUSY:
 * one of them expires, and this node does not know cluster time yet (I8). E_IO, E_CORRUPT. */
int auth_find_apikey(const struct board *board, struct map *map, MDB_txn *txn,
                     const uint8_t hash[SHA256_BYTES], const struct signed_token *claims,
                     struct identity *out);

#endif
