/* map_checksum.h - the running checksum of a map: the sum of a CRC-32C of each record of the state.
 *
 * A write subtracts the old record as the map has it, and adds the new one. So damage shows even
 * after its record was replaced. Each commit stores the sum, and a copy (map_copy.h) recomputes it.
 *
 *   meta   "checksum" -> sum(8) is_known(8) transaction(8) applied_index(8) lineage(16)
 *
 * Releases up to 0.6.0 change the map and leave this record alone. So it counts only for the state
 * that it names. That includes LMDB's transaction, because housekeeping does not move the index.
 */
#ifndef INSI_SHM_MAP_CHECKSUM_H
#define INSI_SHM_MAP_CHECKSUM_H

#include "shm/map/map.h"

struct map_checksum {
    uint64_t sum;
    bool is_known; /* otherwise sum has only the changes since the map was opened */
};

/* Whether the sum includes this record. */
bool map_checksum_covers(unsigned database, const MDB_val *key);

/* seed: the CRC of the database's name. Its number may differ between releases. */
static inline uint32_t map_checksum_of_key(uint32_t seed, const MDB_val *key)
{
    return hash_crc32c(seed ^ (uint32_t)key->mv_size, key->mv_data, key->mv_size);
}

/* Continues that CRC over the value. In a leaf page it follows the key, which saves a call. */
static inline uint32_t map_checksum_of(uint32_t seed, const MDB_val *key, const MDB_val *data)
{
    if ((const uint8_t *)key->mv_data + key->mv_size != data->mv_data)
        return hash_crc32c(map_checksum_of_key(seed, key), data->mv_data, data->mv_size);
    return hash_crc32c(seed ^ (uint32_t)key->mv_size, key->mv_data, key->mv_size + data->mv_size);
}

/* These take a write transaction, and return LMDB's codes. Each one that changes anything must
 * store. MDB_CORRUPTED: the record names another state, although the map's level keeps older
 * releases out. */
[[nodiscard]] int map_checksum_load(struct map_checksum *out, MDB_txn *txn, MDB_dbi meta);
[[nodiscard]] int map_checksum_store(const struct map_checksum *checksum, MDB_txn *txn,
                                     MDB_dbi meta);

#endif
