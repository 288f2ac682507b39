/* keyring.h - writes API keys together with their indexes (shm/records/apikeys.h), so that both
 * always agree. Only keyring_load and keyring_plan are for use below level 2.
 *
 * A view may borrow from the map when it is passed in. Its name and prefix are invalid afterwards.
 * Functions return 0, E_IO or E_CORRUPT.
 */
#ifndef INSI_PROCS_STORAGE_KEYRING_H
#define INSI_PROCS_STORAGE_KEYRING_H

#include "procs/worker/apply/deleted_scopes.h"
#include "shm/records/apikeys.h"

struct keyring {
    MDB_dbi apikeys, order, scope_apikeys, expiry, keyless;
    /* These decide which sweep the leader must propose. No result depends on them. */
    bool is_indexed;                    /* every key is in the indexes */
    uint8_t indexed_hash[SHA256_BYTES]; /* if not, the next step begins after this hash */
    uint64_t deadline_ms;               /* the earliest; UINT64_MAX: no key expires */
    uint64_t sweeps;                    /* how many APIKEY_INDEX and APIKEY_EXPIRE were applied */
};

int keyring_load(struct keyring *ring, const struct map *map, MDB_txn *txn);
int keyring_plan(struct keyring *ring, MDB_txn *txn); /* updates is_indexed and deadline_ms */

int keyring_add(const struct keyring *ring, MDB_txn *txn,
                const struct apikey_view *key); /* E_EXISTS */
/* Adds a key of an earlier level to the indexes. It does no harm if the key is in them. */
int keyring_index(const struct keyring *ring, MDB_txn *txn, const struct apikey_view *key);
/* Writes the record again. The fields that the indexes use must not have changed. */
int keyring_update(const struct keyring *ring, MDB_txn *txn, const struct apikey_view *key);

/* Removes a key and its aliases, and adds their number to *removed. If it was the last key of its
 * scope, the scope becomes keyless. */
int keyring_remove(const struct keyring *ring, MDB_txn *txn, const struct apikey_view *key,
                   unsigned *removed);
/* Removes as many keys of a deleted scope as the step allows, and at last the scope. */
int keyring_remove_some(const struct keyring *ring, MDB_txn *txn, const struct scope *scope,
                        struct scope_purge *step, bool *is_empty);

/* Finds the key that expires first. E_NOT_FOUND: no key expires. */
int keyring_find_expiring(const struct keyring *ring, MDB_txn *txn, struct apikey_view *out);

#endif
