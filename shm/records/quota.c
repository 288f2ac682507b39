/* quota.c - reads and writes the limits and the usage of scopes. */
#include "shm/records/quota.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define QUOTA_PAIR_BYTES 16
#define QUOTA_RECORD_BYTES (QUOTA_KINDS * QUOTA_PAIR_BYTES + 8)

static const char quota_meta_backfill[] = "census";

const char *quota_name(enum quota_kind kind)
{
    static const char *const names[QUOTA_KINDS] = {
        [QUOTA_VALUES] = "value_bytes",     [QUOTA_CACHE] = "cache_bytes",
        [QUOTA_QUEUES] = "queue_bytes",     [QUOTA_BLOBS] = "blob_bytes",
        [QUOTA_EVENTS] = "event_bytes",     [QUOTA_REQUESTS] = "requests_per_second",
        [QUOTA_SUBSCRIBERS] = "subscribers"};

    return names[kind];
}

struct quota quota_blank(void)
{
    struct quota quota = {0};

    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++)
        quota.limit[kind] = QUOTA_NONE;
    return quota;
}

static int quota_decode(const MDB_val *stored, struct quota *out)
{
    const uint8_t *at = stored->mv_data;

    if (stored->mv_size != QUOTA_RECORD_BYTES)
        return E_CORRUPT;
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++, at += QUOTA_PAIR_BYTES) {
        out->limit[kind] = bytes_get_u64(at);
        out->used[kind] = bytes_get_u64(at + 8);
    }
    out->dropped_index = bytes_get_u64(at);
    return 0;
}

int quota_get(const struct map *map, MDB_txn *txn, const struct scope *scope, struct quota *out)
{
    MDB_val key = {SCOPE_BYTES, (void *)scope->id}, stored;

    *out = quota_blank();
    int found = mdb_get(txn, map_database(map, MAP_QUOTAS), &key, &stored);
    if (found != 0)
        return found == MDB_NOTFOUND ? 0 : map_error_unless_done("get", found);
    return quota_decode(&stored, out);
}

int quota_put(const struct map *map, MDB_txn *txn, const struct scope *scope,
              const struct quota *quota)
{
    const struct quota blank = quota_blank();
    uint8_t bytes[QUOTA_RECORD_BYTES], *at = bytes;
    MDB_val key = {SCOPE_BYTES, (void *)scope->id}, stored = {sizeof(bytes), bytes};

    if (memcmp(quota, &blank, sizeof(blank)) == 0)
        return map_delete_any(txn, map_database(map, MAP_QUOTAS), &key);
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++, at += QUOTA_PAIR_BYTES) {
        bytes_put_u64(at, quota->limit[kind]);
        bytes_put_u64(at + 8, quota->used[kind]);
    }
    bytes_put_u64(at, quota->dropped_index);
    return map_put(txn, map_database(map, MAP_QUOTAS), &key, &stored, 0);
}

static int quota_walk(MDB_cursor *cursor, quota_visit_fn *visit, void *arg)
{
    MDB_val key, stored;
    struct scope scope;
    struct quota quota;
    int found;

    while ((found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT)) == 0) {
        if (key.mv_size != SCOPE_BYTES || quota_decode(&stored, &quota) != 0)
            return E_CORRUPT;
        memcpy(scope.id, key.mv_data, SCOPE_BYTES);
        if (!visit(&scope, &quota, arg))
            return 0;
    }
    return found == MDB_NOTFOUND ? 0 : map_error_unless_done("cursor", found);
}

int quota_scan(const struct map *map, MDB_txn *txn, quota_visit_fn *visit, void *arg)
{
    const MDB_dbi quotas = map_database(map, MAP_QUOTAS);
    MDB_cursor *cursor;

    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, quotas, &cursor));
    if (error != 0)
        return error;
    error = quota_walk(cursor, visit, arg);
    mdb_cursor_close(cursor);
    return error;
}

int quota_backfill_get(const struct map *map, MDB_txn *txn, struct quota_backfill *out)
{
    int error = map_meta_get_bytes(map, txn, quota_meta_backfill, out, sizeof(*out));

    return error == 0 && bytes_get_u32(out->key_len) > sizeof(out->key) ? E_CORRUPT : error;
}

int quota_backfill_put(const struct map *map, MDB_txn *txn, const struct quota_backfill *backfill)
{
    return map_meta_put_bytes(map, txn, quota_meta_backfill, backfill, sizeof(*backfill));
}
