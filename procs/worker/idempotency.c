/* idempotency.c - see idempotency.h, whose rules are cited by number. */
#include "procs/worker/idempotency.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define IDEMPOTENCY_FIRST_CAPACITY 64
#define IDEMPOTENCY_KEY_BYTES 8
#define IDEMPOTENCY_KEEP_BYTES (16u << 10)

struct idempotency_result {
    uint8_t hash[IDEMPOTENCY_HASH_BYTES];
    uint64_t body_hash;
    uint64_t stamp_ms;       /* never lower than that of an older result (I8) */
    uint64_t details_before; /* keyed->detail_bytes when it was added */
    uint64_t index : 55;
    uint64_t has_detail : 1;
    uint64_t error : 8;
};

/* ---- the table in memory ----------------------------------------------------------------------
 */

static struct idempotency_result *idempotency_at(const struct idempotency *keyed, uint64_t number)
{
    return &keyed->results[number & (keyed->capacity - 1)];
}

/* The upper half of a slot: it tells most other keys apart without a look at their results. The
 * hash is one of SHA-256, so any of its bytes will do. */
static uint64_t idempotency_tag(const uint8_t hash[IDEMPOTENCY_HASH_BYTES])
{
    return bytes_get_u64(hash) >> 32 << 32;
}

static uint64_t idempotency_home(const struct idempotency *keyed, uint64_t tag)
{
    return tag >> 32 & (2 * keyed->capacity - 1);
}

static uint64_t idempotency_slot_place(uint64_t slot)
{
    return (uint32_t)slot - 1;
}

static uint64_t idempotency_after(const struct idempotency *keyed, uint64_t slot)
{
    return (slot + 1) & (2 * keyed->capacity - 1);
}

static void idempotency_insert(struct idempotency *keyed, uint64_t value)
{
    uint64_t slot = idempotency_home(keyed, value);
    while (keyed->slots[slot] != 0)
        slot = idempotency_after(keyed, slot);
    keyed->slots[slot] = value;
}

/* What the slot of a result holds. */
static uint64_t idempotency_value(const struct idempotency *keyed, uint64_t number)
{
    return idempotency_tag(idempotency_at(keyed, number)->hash) |
           ((number & (keyed->capacity - 1)) + 1);
}

static void idempotency_resize(struct idempotency *keyed, uint64_t capacity)
{
    struct idempotency old = *keyed;
    keyed->capacity = capacity;
    keyed->results = mem_alloc(capacity * sizeof(keyed->results[0]));
    keyed->slots = mem_alloc(2 * capacity * sizeof(keyed->slots[0]));
    for (uint64_t number = old.first; number < old.next; number++) {
        *idempotency_at(keyed, number) = *idempotency_at(&old, number);
        idempotency_insert(keyed, idempotency_value(keyed, number));
    }
    free(old.results);
    free(old.slots);
}

static void idempotency_add(struct idempotency *keyed, const struct idempotency_result *result,
                            size_t detail_len)
{
    if (keyed->next - keyed->first == keyed->capacity)
        idempotency_resize(keyed,
                           keyed->capacity > 0 ? 2 * keyed->capacity : IDEMPOTENCY_FIRST_CAPACITY);
    *idempotency_at(keyed, keyed->next) = *result;
    idempotency_at(keyed, keyed->next)->details_before = keyed->detail_bytes;
    keyed->detail_bytes += detail_len > IDEMPOTENCY_SMALL_BYTES ? detail_len : 0;
    idempotency_insert(keyed, idempotency_value(keyed, keyed->next));
    keyed->next++;
}

/* Empties the slot of a result. Then inserts the following ones again, because this one
 * may have displaced them. */
static void idempotency_drop(struct idempotency *keyed, uint64_t number)
{
    uint64_t value = idempotency_value(keyed, number), slot = idempotency_home(keyed, value);
    while (keyed->slots[slot] != value)
        slot = idempotency_after(keyed, slot);
    keyed->slots[slot] = 0;
    for (slot = idempotency_after(keyed, slot); keyed->slots[slot] != 0;
         slot = idempotency_after(keyed, slot)) {
        uint64_t follower = keyed->slots[slot];
        keyed->slots[slot] = 0;
        idempotency_insert(keyed, follower);
    }
}

static bool idempotency_is_known(const struct idempotency_result *result, uint64_t stamp_ms)
{
    return stamp_ms < result->stamp_ms + IDEMPOTENCY_MS;
}

/* A key that was forgotten may be in the table twice. */
static const struct idempotency_result *idempotency_find(const struct idempotency *keyed,
                                                         const uint8_t hash[IDEMPOTENCY_HASH_BYTES],
                                                         uint64_t stamp_ms)
{
    if (keyed->capacity == 0)
        return NULL;
    uint64_t tag = idempotency_tag(hash);
    for (uint64_t slot = idempotency_home(keyed, tag); keyed->slots[slot] != 0;
         slot = idempotency_after(keyed, slot)) {
        if (((keyed->slots[slot] ^ tag) >> 32) != 0)
            continue;
        const struct idempotency_result *result =
            &keyed->results[idempotency_slot_place(keyed->slots[slot])];
        if (memcmp(result->hash, hash, IDEMPOTENCY_HASH_BYTES) == 0 &&
            idempotency_is_known(result, stamp_ms))
            return result;
    }
    return NULL;
}

/* The number of the oldest key that is known, whatever is left of the others. */
static uint64_t idempotency_first_known(const struct idempotency *keyed, uint64_t stamp_ms)
{
    uint64_t low = keyed->first, high = keyed->next;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (idempotency_is_known(idempotency_at(keyed, middle), stamp_ms))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

uint64_t idempotency_large_bytes(const struct idempotency *keyed, uint64_t stamp_ms)
{
    const uint64_t first = idempotency_first_known(keyed, stamp_ms);

    return first < keyed->next ? keyed->detail_bytes - idempotency_at(keyed, first)->details_before
                               : 0;
}

/* ---- records of the map -----------------------------------------------------------------------
 */

struct idempotency_reader {
    struct unpack unpack;
    uint64_t base_stamp_ms, first_index;
    struct slice detail; /* of the last result */
};

static int idempotency_read_begin(struct idempotency_reader *reader, const MDB_val *key,
                                  const MDB_val *stored)
{
    if (key->mv_size != IDEMPOTENCY_KEY_BYTES)
        return E_CORRUPT;
    unpack_init(&reader->unpack, slice_of(stored->mv_data, stored->mv_size));
    reader->base_stamp_ms = unpack_u64(&reader->unpack);
    reader->first_index = bytes_get_key_u64(key->mv_data);
    return 0;
}

/* False: after the last result, or if the record is corrupt. unpack_end tells which. */
static bool idempotency_read_next(struct idempotency_reader *reader,
                                  struct idempotency_result *result)
{
    struct unpack *unpack = &reader->unpack;
    if (!unpack_more(unpack))
        return false;
    struct slice hash = unpack_bytes(unpack);
    result->body_hash = unpack_u64(unpack);
    result->stamp_ms = reader->base_stamp_ms + unpack_u64(unpack);
    result->index = reader->first_index + unpack_u64(unpack);
    result->error = unpack_error_code(unpack) & UINT8_MAX;
    reader->detail = unpack_bytes(unpack);
    result->has_detail = reader->detail.len > 0;
    if (hash.len != IDEMPOTENCY_HASH_BYTES)
        unpack_refuse(unpack);
    if (unpack->error != 0)
        return false;
    memcpy(result->hash, hash.data, IDEMPOTENCY_HASH_BYTES);
    return true;
}

static int idempotency_store_pending(struct idempotency *keyed, MDB_txn *txn)
{
    uint8_t bytes[IDEMPOTENCY_KEY_BYTES];
    MDB_val key = {sizeof(bytes), bytes}, stored = {keyed->pending.len, keyed->pending.data};
    if (keyed->pending.len == 0)
        return 0;
    bytes_put_key_u64(bytes, keyed->pending_index);
    int error = map_put(txn, keyed->database, &key, &stored, MDB_APPEND);
    buf_clear(&keyed->pending);
    buf_shrink(&keyed->pending, IDEMPOTENCY_KEEP_BYTES);
    return error;
}

/* Finds the detail of a result in the map. It is borrowed until the next write. */
static int idempotency_find_detail(struct idempotency *keyed, MDB_txn *txn,
                                   const struct idempotency_result *wanted, struct slice *detail)
{
    uint8_t bytes[IDEMPOTENCY_KEY_BYTES];
    MDB_val key = {sizeof(bytes), bytes}, stored;
    struct idempotency_reader reader = {.detail = {0}};
    struct idempotency_result found = {.index = 0};
    MDB_cursor *cursor;
    int error = idempotency_store_pending(keyed, txn);
    if (error == 0)
        error = map_error_unless_done("cursor", mdb_cursor_open(txn, keyed->database, &cursor));
    if (error != 0)
        return error;
    bytes_put_key_u64(bytes, wanted->index + 1);
    int missing = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
    missing = mdb_cursor_get(cursor, &key, &stored, missing == 0 ? MDB_PREV : MDB_LAST);
    error = missing == MDB_NOTFOUND ? E_CORRUPT : map_error_unless_done("cursor", missing);
    if (error == 0)
        error = idempotency_read_begin(&reader, &key, &stored);
    while (error == 0 && found.index != wanted->index)
        error = idempotency_read_next(&reader, &found) ? 0 : E_CORRUPT;
    mdb_cursor_close(cursor);
    *detail = reader.detail;
    return error;
}

static int idempotency_replay(struct idempotency *keyed, MDB_txn *txn,
                              const struct idempotency_result *result, uint64_t stamp_ms)
{
    struct replay replay = {
        .index = result->index, .error = result->error, .age_ms = stamp_ms - result->stamp_ms};
    int error =
        result->has_detail ? idempotency_find_detail(keyed, txn, result, &replay.detail) : 0;
    if (error != 0)
        return error;
    buf_clear(&keyed->replay);
    buf_shrink(&keyed->replay, IDEMPOTENCY_KEEP_BYTES);
    replay_encode(&keyed->replay, &replay);
    return 0;
}

/* ---- loading ---- */

static int idempotency_load_record(struct idempotency *keyed, const MDB_val *key,
                                   const MDB_val *stored)
{
    struct idempotency_reader reader;
    struct idempotency_result result;
    int error = idempotency_read_begin(&reader, key, stored);
    while (error == 0 && idempotency_read_next(&reader, &result))
        idempotency_add(keyed, &result, reader.detail.len);
    return error == 0 && unpack_end(&reader.unpack) == 0 ? 0 : E_CORRUPT;
}

int idempotency_load(struct idempotency *keyed, const struct map *map, MDB_txn *txn)
{
    MDB_cursor *cursor;
    MDB_val key, stored;
    *keyed = (struct idempotency){.database = map_database(map, MAP_KEYED)};
    buf_init(&keyed->pending, LIMIT_MESSAGE_BYTES);
    buf_init(&keyed->replay, LIMIT_MESSAGE_BYTES);
    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, keyed->database, &cursor));
    if (error != 0)
        return error;
    int found = mdb_cursor_get(cursor, &key, &stored, MDB_FIRST);
    while (found == 0 && error == 0) {
        error = idempotency_load_record(keyed, &key, &stored);
        found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    if (error == 0 && found != MDB_NOTFOUND)
        error = map_error_unless_done("cursor", found);
    return error;
}

void idempotency_free(struct idempotency *keyed)
{
    free(keyed->results);
    free(keyed->slots);
    buf_fini(&keyed->pending);
    buf_fini(&keyed->replay);
    *keyed = (struct idempotency){0};
}

/* ---- decisions --------------------------------------------------------------------------------
 */

int idempotency_judge(struct idempotency *keyed, MDB_txn *txn, const struct command *command,
                      uint64_t stamp_ms, bool *is_new, struct session_result *result)
{
    const struct idempotency_result *known =
        idempotency_find(keyed, command->idempotency_hash.data, stamp_ms);
    *is_new = false;
    if (known != NULL && known->body_hash != command->body_hash) {
        result->error = E_KEY_REUSED;
    } else if (known != NULL) {
        int error = idempotency_replay(keyed, txn, known, stamp_ms);
        if (error != 0)
            return error;
        result->error = E_REPLAYED;
        result->detail = buf_slice(&keyed->replay);
    } else if (keyed->next - keyed->first >= command->max_idempotency_keys &&
               keyed->next - idempotency_first_known(keyed, stamp_ms) >=
                   command->max_idempotency_keys) {
        result->error = E_KEYS_FULL;
    } else {
        *is_new = true;
    }
    return 0;
}

static bool idempotency_is_final(int error) /* rule 1 */
{
    return error != E_STORAGE_FULL && error != E_QUEUE_EMPTY && error != E_BAD_COMMAND &&
           error != E_ABORTED && error != E_KEYS_FULL && error != E_QUOTA_EXCEEDED;
}

int idempotency_remember(struct idempotency *keyed, MDB_txn *txn, const struct command *command,
                         uint64_t stamp_ms, const struct session_result *result)
{
    struct idempotency_result fresh = {.body_hash = command->body_hash,
                                       .stamp_ms = stamp_ms,
                                       .index = result->index,
                                       .has_detail = result->detail.len > 0,
                                       .error = (uint8_t)result->error};
    struct pack pack;
    if (!idempotency_is_final(result->error))
        return 0;
    memcpy(fresh.hash, command->idempotency_hash.data, IDEMPOTENCY_HASH_BYTES);
    idempotency_add(keyed, &fresh, result->detail.len);
    pack_init(&pack, &keyed->pending);
    if (keyed->pending.len == 0) {
        keyed->pending_index = result->index;
        keyed->pending_stamp_ms = stamp_ms;
        pack_u64(&pack, stamp_ms);
    }
    pack_bytes(&pack, command->idempotency_hash);
    pack_u64(&pack, command->body_hash);
    pack_u64(&pack, stamp_ms - keyed->pending_stamp_ms);
    pack_u64(&pack, result->index - keyed->pending_index);
    pack_u64(&pack, (uint64_t)result->error);
    pack_bytes(&pack, result->detail);
    CHECK(pack_result(&pack) == 0);
    return keyed->pending.len >= IDEMPOTENCY_RECORD_BYTES ? idempotency_store_pending(keyed, txn)
                                                          : 0;
}

/* ---- forgetting ------------------------------------------------------------------------------
 */

void idempotency_rewind(struct idempotency *keyed, uint64_t applied_index)
{
    buf_clear(&keyed->pending);
    while (keyed->next > keyed->first &&
           idempotency_at(keyed, keyed->next - 1)->index > applied_index) {
        idempotency_drop(keyed, --keyed->next);
        keyed->detail_bytes = idempotency_at(keyed, keyed->next)->details_before;
    }
}

/* Removes the first record if all its keys are forgotten. E_NOT_FOUND: it is still needed. */
static int idempotency_remove_first(struct idempotency *keyed, MDB_cursor *cursor,
                                    uint64_t stamp_ms)
{
    MDB_val key, stored;
    struct idempotency_reader reader;
    struct idempotency_result last = {.index = 0};
    uint64_t count = 0;
    int found = mdb_cursor_get(cursor, &key, &stored, MDB_FIRST);
    if (found != 0)
        return found == MDB_NOTFOUND ? E_CORRUPT : map_error_unless_done("cursor", found);
    int error = idempotency_read_begin(&reader, &key, &stored);
    while (error == 0 && idempotency_read_next(&reader, &last))
        count++;
    if (error != 0 || unpack_end(&reader.unpack) != 0 || count == 0 ||
        count > keyed->next - keyed->first)
        return E_CORRUPT;
    if (idempotency_is_known(&last, stamp_ms))
        return E_NOT_FOUND;
    for (; count > 0; count--)
        idempotency_drop(keyed, keyed->first++);
    return map_delete_at(cursor);
}

int idempotency_store(struct idempotency *keyed, MDB_txn *txn, uint64_t stamp_ms)
{
    MDB_cursor *cursor;
    int error = idempotency_store_pending(keyed, txn);
    if (error != 0 || keyed->first == keyed->next ||
        idempotency_at(keyed, keyed->first)->stamp_ms + IDEMPOTENCY_MS + IDEMPOTENCY_LATE_MS >
            stamp_ms)
        return error;
    error = map_error_unless_done("cursor", mdb_cursor_open(txn, keyed->database, &cursor));
    if (error != 0)
        return error;
    for (unsigned i = 0; i < IDEMPOTENCY_STEP_RECORDS && error == 0 && keyed->first < keyed->next;
         i++)
        error = idempotency_remove_first(keyed, cursor, stamp_ms);
    mdb_cursor_close(cursor);
    if (keyed->capacity > IDEMPOTENCY_FIRST_CAPACITY &&
        keyed->next - keyed->first < keyed->capacity / 8) /* far from growing again */
        idempotency_resize(keyed, keyed->capacity / 2);
    return error == E_NOT_FOUND ? 0 : error;
}
