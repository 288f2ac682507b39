/* apikeys.h - API keys in values.mdb, and the indexes that spare every call a scan of them all.
 *
 *   apikeys      sha256(32)                      -> scope(16) created_ms(8) index(8) [more] name
 *   key_order    created_ms(8) scope(16) id(12)  -> nothing    the id is 0 for a scope without keys
 *   scope_keys   scope(16) [parent(12)] id(12)   -> nothing    so aliases follow their key
 *   key_expiry   deadline_ms(8) id(12)           -> nothing
 *   keyless      scope(16)                       -> as apikeys: the scope's last key
 *
 *   more: withheld(4) prefix_len(4) deadline_ms(8) expires_ms(8) used_ms(8) parent(12) prefix
 *
 * The top bit of `index` means that a record has `more`. Below level 2 no record has, and the other
 * four databases are empty. Storage fills them in steps when the cluster reaches that level.
 *
 * Functions return 0, E_IO or E_CORRUPT, and those that find one thing also E_NOT_FOUND.
 */
#ifndef INSI_SHM_APIKEYS_H
#define INSI_SHM_APIKEYS_H

#include "shm/map/map.h"

#define APIKEY_ORDER_BYTES (8 + SCOPE_BYTES + TOKEN_ID_BYTES)
#define APIKEY_RECORD_BYTES (76 + LIMIT_KEY_BYTES + LIMIT_APIKEY_NAME_BYTES)

struct apikey_view {
    struct scope scope;
    uint64_t created_ms, index;
    struct slice name, prefix; /* borrowed from the map */
    uint32_t withheld;         /* the rights that it lacks: enum token_right */
    uint64_t deadline_ms;      /* in cluster time; 0: it never expires */
    uint64_t expires_ms;       /* deadline_ms as a date */
    uint64_t used_ms;          /* the date of its last use, to the hour; 0: none is known */
    struct token_id parent;    /* the key whose alias it is; all zero: none */
    union {                    /* set by the functions that read; all zero for a keyless scope */
        uint8_t hash[SHA256_BYTES];
        struct token_id id;
    };
};

struct apikey_place { /* the order of lists, which is the same on every node */
    uint64_t created_ms;
    struct scope scope;
    struct token_id id;
};

/* ---- records ---- */

[[nodiscard]] int apikey_find(MDB_txn *txn, MDB_dbi apikeys, const uint8_t hash[SHA256_BYTES],
                              struct apikey_view *out);
[[nodiscard]] int apikey_find_id(MDB_txn *txn, MDB_dbi apikeys, const struct token_id *id,
                                 struct apikey_view *out);
[[nodiscard]] int apikey_find_keyless(MDB_txn *txn, MDB_dbi keyless, const struct scope *scope,
                                      struct apikey_view *out);

/* Visits the API keys in the order of their hashes, from the first one after `after` (NULL: from
 * the beginning), until visit returns false. */
typedef bool apikey_visit_fn(const uint8_t hash[SHA256_BYTES], const struct apikey_view *key,
                             void *arg);
[[nodiscard]] int apikey_scan(MDB_txn *txn, MDB_dbi apikeys, const uint8_t *after,
                              apikey_visit_fn *visit, void *arg);

/* The keys of a deleted scope stay in the map until it is purged. E_NOT_FOUND: it was deleted. */
[[nodiscard]] int apikey_check_scope(const struct map *map, MDB_txn *txn,
                                     const struct scope *scope);

/* For the writer. apikey_put returns E_EXISTS, and changes nothing, if the hash has a record. */
MDB_val apikey_encode(uint8_t out[APIKEY_RECORD_BYTES], const struct apikey_view *key);
[[nodiscard]] int apikey_put(MDB_txn *txn, MDB_dbi apikeys, const uint8_t hash[SHA256_BYTES],
                             const struct apikey_view *key);

/* ---- indexes ---- */

[[nodiscard]] int apikey_all_are_indexed(MDB_txn *txn, MDB_dbi apikeys, MDB_dbi scope_apikeys,
                                         bool *out);

MDB_val apikey_order_key(uint8_t out[APIKEY_ORDER_BYTES], const struct apikey_place *place);
[[nodiscard]] int apikey_next_place(const struct map *map, MDB_txn *txn,
                                    struct apikey_place *place);
/* The key or keyless scope at a place, unless its scope was deleted. */
[[nodiscard]] int apikey_find_place(const struct map *map, MDB_txn *txn,
                                    const struct apikey_place *place, struct apikey_view *out);

/* Finds a key of the scope that is not an alias, and not `except`, which may be NULL. */
[[nodiscard]] int apikey_find_in_scope(MDB_txn *txn, MDB_dbi scope_apikeys,
                                       const struct scope *scope, const struct token_id *except,
                                       struct token_id *out);

struct apikey_aliases {
    struct token_id ids[LIMIT_APIKEY_ALIASES];
    unsigned count;
};
[[nodiscard]] int apikey_aliases(MDB_txn *txn, MDB_dbi scope_apikeys, const struct scope *scope,
                                 const struct token_id *parent, struct apikey_aliases *out);

#endif
