/* map_checksum.c - what the checksum covers, and its record in "meta". */
#include "shm/map/map_checksum.h"

#include <string.h>

#include "base/bytes.h"
#include "base/version.h"
#include "shm/map/map_private.h"

#define CHECKSUM_HEAD_BYTES 16
#define CHECKSUM_STATE_BYTES 32

/* A compaction writes the applied index by itself, so the record names it instead. */
bool map_checksum_covers(unsigned database, const MDB_val *key)
{
    if (database != MAP_META)
        return database != MAP_CHANGES;
    return map_meta_is_state(key) && !map_key_is(key, MAP_META_APPLIED);
}

/* A missing record reads as zeros. */
static int checksum_get(MDB_txn *txn, MDB_dbi meta, const char *name, uint8_t *out, size_t len)
{
    MDB_val key = {strlen(name), (void *)name}, stored;

    memset(out, 0, len);
    int error = mdb_get(txn, meta, &key, &stored);
    if (error != 0)
        return error == MDB_NOTFOUND ? 0 : error;
    if (stored.mv_size != len)
        return MDB_CORRUPTED;
    memcpy(out, stored.mv_data, len);
    return 0;
}

static int checksum_name_state(uint8_t out[CHECKSUM_STATE_BYTES], MDB_txn *txn, MDB_dbi meta,
                               uint64_t transaction)
{
    bytes_put_u64(out, transaction);
    int error = checksum_get(txn, meta, MAP_META_APPLIED, out + 8, 8);
    return error != 0 ? error : checksum_get(txn, meta, MAP_META_LINEAGE, out + 16, 16);
}

int map_checksum_load(struct map_checksum *out, MDB_txn *txn, MDB_dbi meta)
{
    uint8_t record[CHECKSUM_HEAD_BYTES + CHECKSUM_STATE_BYTES], state[CHECKSUM_STATE_BYTES];
    uint8_t level[8];

    *out = (struct map_checksum){0};
    int error = checksum_get(txn, meta, MAP_META_CHECKSUM, record, sizeof(record));
    if (error == 0)
        error = checksum_get(txn, meta, MAP_META_LEVEL, level, sizeof(level));
    if (error == 0)
        error = checksum_name_state(state, txn, meta, mdb_txn_id(txn) - 1);
    if (error != 0 || bytes_get_u64(record + 8) == 0)
        return error;
    if (memcmp(record + CHECKSUM_HEAD_BYTES, state, sizeof(state)) != 0)
        return bytes_get_u64(level) >= CHECKSUM_LEVEL ? MDB_CORRUPTED : 0;
    *out = (struct map_checksum){.sum = bytes_get_u64(record), .is_known = true};
    return 0;
}

int map_checksum_store(const struct map_checksum *checksum, MDB_txn *txn, MDB_dbi meta)
{
    uint8_t record[CHECKSUM_HEAD_BYTES + CHECKSUM_STATE_BYTES];
    MDB_val key = {strlen(MAP_META_CHECKSUM), (void *)MAP_META_CHECKSUM};
    MDB_val stored = {sizeof(record), record};

    bytes_put_u64(record, checksum->sum);
    bytes_put_u64(record + 8, checksum->is_known);
    int error = checksum_name_state(record + CHECKSUM_HEAD_BYTES, txn, meta, mdb_txn_id(txn));
    return error != 0 ? error : mdb_put(txn, meta, &key, &stored, 0);
}
