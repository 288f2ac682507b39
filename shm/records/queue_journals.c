/* queue_journals.c - see queue_journals.h. Pure functions over a transaction. */
#include "shm/records/queue_journals.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/model/journal.h"
#include "shm/map/map_error.h"
#include "shm/records/volatile.h"

bool queue_journal_next_part(struct queue_journal *walk, struct slice *part)
{
    const struct queue_item *item = walk->item;
    uint8_t bytes[QUEUE_PART_BYTES];

    if (walk->offset >= queue_item_journal_len(item))
        return false;
    *part = queue_item_journal(item);
    if (walk->offset < item->sealed_len) {
        MDB_val key = queue_part_key(bytes, item->journal_id, walk->offset), stored = {};
        walk->error =
            map_error_of(mdb_get(walk->txn, map_database(walk->map, MAP_JOURNALS), &key, &stored));
        if (walk->error == E_NOT_FOUND || (walk->error == 0 && stored.mv_size == 0))
            walk->error = E_CORRUPT;
        *part = slice_of(stored.mv_data, stored.mv_size);
    }
    walk->offset += part->len;
    return walk->error == 0;
}

bool queue_journal_next(struct queue_journal *walk, struct slice *entry)
{
    if (walk->rest.len == 0 && !queue_journal_next_part(walk, &walk->rest))
        return false;
    walk->count++;
    return journal_next(&walk->rest, entry);
}

MDB_val queue_journal_first_key(uint8_t bytes[QUEUE_JOURNAL_NAME_BYTES], uint64_t id)
{
    bytes_put_key_u64(bytes, id);
    bytes[sizeof(id)] = UINT8_MAX - 1;
    return (MDB_val){sizeof(id) + 1, bytes};
}

MDB_val queue_journal_name_key(uint8_t bytes[QUEUE_JOURNAL_NAME_BYTES], uint64_t id,
                               struct slice identity)
{
    uint8_t hash[SHA256_BYTES];

    hash_sha256(identity, hash);
    bytes_put_key_u64(bytes, id);
    bytes[sizeof(id)] = UINT8_MAX;
    memcpy(bytes + sizeof(id) + 1, hash, QUEUE_JOURNAL_NAME_BYTES - sizeof(id) - 1);
    return (MDB_val){QUEUE_JOURNAL_NAME_BYTES, bytes};
}

int queue_journal_get_first(const struct map *map, MDB_txn *txn, const struct queue_item *item,
                            struct slice *value)
{
    uint8_t bytes[QUEUE_JOURNAL_NAME_BYTES];
    MDB_val key = queue_journal_first_key(bytes, item->journal_id), stored;

    if (item->journal_id == 0)
        return E_NOT_FOUND;
    int error = map_error_of(mdb_get(txn, map_database(map, MAP_JOURNALS), &key, &stored));
    if (error == 0)
        *value = slice_of(stored.mv_data, stored.mv_size);
    return error;
}
