/* ledgers.c - the records of the database "ledgers". Their first byte is an enum ledgers_kind:
 *
 *   0 id(8)                    -> bytes(8) keep_ms(8) due_ms(8) scope(16)
 *   1 due_ms(8) id(8)          -> nothing
 *   2 scope(16) rank(1) id(8)  -> nothing     the ledgers of a scope, the largest first
 *   3 scope(16)                -> bytes(8)    their sum
 *   4 rank(1) scope(16)        -> nothing     the scopes, the largest first
 *
 * A rank changes only when a size passes a power of two, so most runs leave the indexes alone. */
#include "procs/cacheq/queues/ledgers.h"

#include <string.h>

#include "base/bytes.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define LEDGER_RECORD_BYTES (24 + SCOPE_BYTES)

enum ledgers_kind { LEDGERS_RECORD, LEDGERS_DUE, LEDGERS_RANK, LEDGERS_SUM, LEDGERS_SUM_RANK };

/* ---- keys ---- */

struct ledgers_key {
    size_t len;
    uint8_t bytes[2 + SCOPE_BYTES + sizeof(uint64_t)];
};

static struct ledgers_key ledgers_begin_key(enum ledgers_kind kind)
{
    return (struct ledgers_key){1, {(uint8_t)kind}};
}

static void ledgers_add_number(struct ledgers_key *key, uint64_t number)
{
    bytes_put_key_u64(key->bytes + key->len, number);
    key->len += sizeof(number);
}

static void ledgers_add_scope(struct ledgers_key *key, const struct scope *scope)
{
    memcpy(key->bytes + key->len, scope->id, SCOPE_BYTES);
    key->len += SCOPE_BYTES;
}

/* A share is often a power of two, so that size has the rank of those below it. */
static void ledgers_add_rank(struct ledgers_key *key, uint64_t bytes)
{
    key->bytes[key->len++] = (uint8_t)__builtin_clzll((bytes - 1) | 1);
}

/* The key of this kind for a ledger. For the kinds of sums, its bytes are those of its scope. */
static struct ledgers_key ledgers_key(enum ledgers_kind kind, const struct ledger *ledger)
{
    struct ledgers_key key = ledgers_begin_key(kind);

    if (kind == LEDGERS_DUE)
        ledgers_add_number(&key, ledger->due_ms);
    if (kind == LEDGERS_SUM_RANK)
        ledgers_add_rank(&key, ledger->bytes);
    if (kind >= LEDGERS_RANK)
        ledgers_add_scope(&key, &ledger->scope);
    if (kind == LEDGERS_RANK)
        ledgers_add_rank(&key, ledger->bytes);
    if (kind <= LEDGERS_RANK)
        ledgers_add_number(&key, ledger->id);
    return key;
}

/* ---- reading ---- */

/* Copies a value of `len` bytes. A missing one leaves `out` as it is. */
static int ledgers_read(const struct cacheq *cacheq, MDB_txn *txn, struct ledgers_key key,
                        uint8_t *out, size_t len)
{
    MDB_val where = {key.len, key.bytes}, stored;

    int found = mdb_get(txn, cacheq->ledgers, &where, &stored);
    if (found != 0)
        return found == MDB_NOTFOUND ? 0 : map_error_unless_done("get", found);
    if (stored.mv_size != len)
        return E_CORRUPT;
    memcpy(out, stored.mv_data, len);
    return 0;
}

/* Completes the beginning of a key to the first one that has it. E_NOT_FOUND. */
static int ledgers_complete(const struct cacheq *cacheq, MDB_txn *txn, struct ledgers_key *key,
                            size_t rest_len)
{
    MDB_val first = {key->len, key->bytes}, stored;

    int error = key_seek(txn, cacheq->ledgers, MDB_SET_RANGE, &first, &stored);
    if (error != 0)
        return error;
    if (first.mv_size < key->len || memcmp(first.mv_data, key->bytes, key->len) != 0)
        return E_NOT_FOUND;
    if (first.mv_size != key->len + rest_len)
        return E_CORRUPT;
    key->len = first.mv_size;
    memcpy(key->bytes, first.mv_data, key->len);
    return 0;
}

int ledgers_get(const struct cacheq *cacheq, MDB_txn *txn, uint64_t id, struct ledger *out)
{
    uint8_t record[LEDGER_RECORD_BYTES] = {0};

    out->id = id;
    int error = ledgers_read(cacheq, txn, ledgers_key(LEDGERS_RECORD, out), record, sizeof(record));
    out->bytes = bytes_get_u64(record);
    out->keep_ms = bytes_get_u64(record + 8);
    out->due_ms = bytes_get_u64(record + 16);
    memcpy(out->scope.id, record + 24, SCOPE_BYTES);
    return error;
}

/* Reads the ledger whose id is at the end of the key of an index. */
static int ledgers_follow(const struct cacheq *cacheq, MDB_txn *txn, const struct ledgers_key *key,
                          struct ledger *out)
{
    const uint64_t id = bytes_get_key_u64(key->bytes + key->len - sizeof(id));

    int error = ledgers_get(cacheq, txn, id, out);
    return error == 0 && out->bytes == 0 ? E_CORRUPT : error;
}

int ledgers_find_due(struct cacheq *cacheq, MDB_txn *txn, uint64_t by_ms, struct ledger *out)
{
    struct ledgers_key key = ledgers_begin_key(LEDGERS_DUE);

    if (cacheq->runs_due_ms > by_ms)
        return E_NOT_FOUND;
    int error = ledgers_complete(cacheq, txn, &key, 2 * sizeof(uint64_t));
    cacheq->runs_due_ms = error == 0 ? bytes_get_key_u64(key.bytes + 1) : UINT64_MAX;
    if (error != 0)
        return error;
    return cacheq->runs_due_ms > by_ms ? E_NOT_FOUND : ledgers_follow(cacheq, txn, &key, out);
}

int ledgers_load(struct cacheq *cacheq, MDB_txn *txn)
{
    struct ledger first;

    cacheq->runs_due_ms = 0;
    int error = ledgers_find_due(cacheq, txn, 0, &first);
    return error == E_NOT_FOUND ? 0 : error;
}

int ledgers_find_largest(const struct cacheq *cacheq, MDB_txn *txn, struct ledger *out)
{
    struct ledgers_key sum = ledgers_begin_key(LEDGERS_SUM_RANK);
    struct ledgers_key rank = ledgers_begin_key(LEDGERS_RANK);
    struct scope scope;

    int error = ledgers_complete(cacheq, txn, &sum, 1 + SCOPE_BYTES);
    if (error == 0) {
        memcpy(scope.id, sum.bytes + sum.len - SCOPE_BYTES, SCOPE_BYTES);
        ledgers_add_scope(&rank, &scope);
        error = ledgers_complete(cacheq, txn, &rank, 1 + sizeof(out->id));
    }
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    return ledgers_follow(cacheq, txn, &rank, out);
}

/* ---- writing ---- */

/* Stores the record of this kind, or deletes it if the ledger has no bytes. */
static int ledgers_write(const struct cacheq *cacheq, MDB_txn *txn, enum ledgers_kind kind,
                         const struct ledger *ledger, MDB_val stored)
{
    struct ledgers_key key = ledgers_key(kind, ledger);
    MDB_val where = {key.len, key.bytes};

    return ledger->bytes > 0 ? map_put(txn, cacheq->ledgers, &where, &stored, 0)
                             : map_delete(txn, cacheq->ledgers, &where);
}

/* Moves a record of an index, if its key has changed. */
static int ledgers_move(const struct cacheq *cacheq, MDB_txn *txn, enum ledgers_kind kind,
                        const struct ledger *old, const struct ledger *changed)
{
    struct ledgers_key from = ledgers_key(kind, old), to = ledgers_key(kind, changed);
    MDB_val old_key = {from.len, from.bytes}, new_key = {to.len, to.bytes};
    MDB_val nothing = {0, NULL};

    if (old->bytes > 0 && changed->bytes > 0 && memcmp(from.bytes, to.bytes, to.len) == 0)
        return 0;
    int error = old->bytes > 0 ? map_delete(txn, cacheq->ledgers, &old_key) : 0;
    if (error != 0 || changed->bytes == 0)
        return error;
    return map_put(txn, cacheq->ledgers, &new_key, &nothing, 0);
}

static int ledgers_update_sums(struct cacheq *cacheq, MDB_txn *txn, const struct scope *scope,
                               uint64_t old_bytes, uint64_t new_bytes)
{
    uint8_t record[sizeof(uint64_t)] = {0};
    struct ledger old = {.scope = *scope}, changed = old;

    int error = ledgers_read(cacheq, txn, ledgers_key(LEDGERS_SUM, &old), record, sizeof(record));
    old.bytes = bytes_get_u64(record);
    if (error != 0 || old.bytes < old_bytes || cacheq->runs_bytes < old_bytes)
        return error != 0 ? error : E_CORRUPT;
    cacheq->runs_bytes += new_bytes - old_bytes;
    changed.bytes = old.bytes + new_bytes - old_bytes;
    bytes_put_u64(record, changed.bytes);
    error = ledgers_write(cacheq, txn, LEDGERS_SUM, &changed, (MDB_val){sizeof(record), record});
    return error != 0 ? error : ledgers_move(cacheq, txn, LEDGERS_SUM_RANK, &old, &changed);
}

int ledgers_put(struct cacheq *cacheq, MDB_txn *txn, const struct ledger *old,
                const struct ledger *changed)
{
    uint8_t record[LEDGER_RECORD_BYTES];

    bytes_put_u64(record, changed->bytes);
    bytes_put_u64(record + 8, changed->keep_ms);
    bytes_put_u64(record + 16, changed->due_ms);
    memcpy(record + 24, changed->scope.id, SCOPE_BYTES);
    if (changed->bytes > 0 && changed->due_ms < cacheq->runs_due_ms)
        cacheq->runs_due_ms = changed->due_ms;
    int error =
        ledgers_write(cacheq, txn, LEDGERS_RECORD, changed, (MDB_val){sizeof(record), record});
    if (error == 0)
        error = ledgers_move(cacheq, txn, LEDGERS_DUE, old, changed);
    if (error != 0 || changed->bytes == old->bytes)
        return error;
    error = ledgers_move(cacheq, txn, LEDGERS_RANK, old, changed);
    return error != 0
               ? error
               : ledgers_update_sums(cacheq, txn, &changed->scope, old->bytes, changed->bytes);
}
