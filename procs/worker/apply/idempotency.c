/* idempotency.c - the keys in memory, what each scope holds of them, and their records. */
#include "procs/worker/apply/idempotency.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define IDEMPOTENCY_FIRST_CAPACITY 64
#define IDEMPOTENCY_KEY_BYTES 8
#define IDEMPOTENCY_NAME_BYTES (IDEMPOTENCY_HASH_BYTES + 4) /* size of a hash with a holder */
#define IDEMPOTENCY_KEEP_BYTES (16u << 10)

struct idempotency_result {
    uint8_t hash[IDEMPOTENCY_HASH_BYTES];
    uint64_t body_hash;
    uint64_t stamp_ms; /* never lower than that of an older result (I8) */
    uint32_t holder, large_bytes;
    uint64_t index : 55;
    uint64_t has_detail : 1;
    uint64_t error : 8;
};

struct idempotency_holder {
    struct table_entry entry;
    struct remembered_use use;
};

/* ---- the table in memory ---- */

static struct idempotency_result *idempotency_at(const struct idempotency *idempotency,
                                                 uint64_t number)
{
    return &idempotency->results[number & (idempotency->capacity - 1)];
}

/* Returns the upper half of a bucket, which rules out most other keys without reading their
 * results. The hash is a part of a SHA-256, so any of its bytes will do. */
static uint64_t idempotency_tag(const uint8_t hash[IDEMPOTENCY_HASH_BYTES])
{
    return bytes_get_u64(hash) >> 32 << 32;
}

static uint64_t idempotency_home(const struct idempotency *idempotency, uint64_t tag)
{
    return tag >> 32 & (2 * idempotency->capacity - 1);
}

static uint64_t idempotency_bucket_place(uint64_t bucket)
{
    return (uint32_t)bucket - 1;
}

static uint64_t idempotency_after(const struct idempotency *idempotency, uint64_t bucket)
{
    return (bucket + 1) & (2 * idempotency->capacity - 1);
}

static void idempotency_insert(struct idempotency *idempotency, uint64_t value)
{
    uint64_t bucket = idempotency_home(idempotency, value);
    while (idempotency->buckets[bucket] != 0)
        bucket = idempotency_after(idempotency, bucket);
    idempotency->buckets[bucket] = value;
}

/* Returns the value stored in a result's bucket. */
static uint64_t idempotency_value(const struct idempotency *idempotency, uint64_t number)
{
    return idempotency_tag(idempotency_at(idempotency, number)->hash) |
           ((number & (idempotency->capacity - 1)) + 1);
}

static void idempotency_resize(struct idempotency *idempotency, uint64_t capacity)
{
    struct idempotency old = *idempotency;
    idempotency->capacity = capacity;
    idempotency->results = mem_alloc(capacity * sizeof(idempotency->results[0]));
    idempotency->buckets = mem_alloc(2 * capacity * sizeof(idempotency->buckets[0]));
    for (uint64_t number = old.first; number < old.next; number++) {
        *idempotency_at(idempotency, number) = *idempotency_at(&old, number);
        idempotency_insert(idempotency, idempotency_value(idempotency, number));
    }
    free(old.results);
    free(old.buckets);
}

static struct idempotency_holder *idempotency_find_holder(const struct idempotency *idempotency,
                                                          uint32_t holder)
{
    return (struct idempotency_holder *)table_first(&idempotency->holders,
                                                    table_hash_number(holder));
}

static void idempotency_count(struct idempotency *idempotency, uint64_t number)
{
    const struct idempotency_result *result = idempotency_at(idempotency, number);
    struct idempotency_holder *holder = idempotency_find_holder(idempotency, result->holder);
    if (holder == NULL) {
        holder = mem_alloc(sizeof(*holder));
        table_add(&idempotency->holders, &holder->entry, table_hash_number(result->holder));
    }
    const struct remembered_use use = remembered_use_of(result->error, result->large_bytes);
    remembered_add(&idempotency->use, use);
    remembered_add(&holder->use, use);
}

static void idempotency_uncount(struct idempotency *idempotency, uint64_t number)
{
    const struct idempotency_result *result = idempotency_at(idempotency, number);
    struct idempotency_holder *holder = idempotency_find_holder(idempotency, result->holder);
    CHECK(holder != NULL);
    const struct remembered_use use = remembered_use_of(result->error, result->large_bytes);
    remembered_subtract(&idempotency->use, use);
    remembered_subtract(&holder->use, use);
    if (holder->use.count > 0)
        return;
    table_remove(&idempotency->holders, &holder->entry);
    free(holder);
}

static void idempotency_add(struct idempotency *idempotency,
                            const struct idempotency_result *result)
{
    if (idempotency->next - idempotency->first == idempotency->capacity)
        idempotency_resize(idempotency, idempotency->capacity > 0 ? 2 * idempotency->capacity
                                                                  : IDEMPOTENCY_FIRST_CAPACITY);
    *idempotency_at(idempotency, idempotency->next) = *result;
    idempotency_insert(idempotency, idempotency_value(idempotency, idempotency->next));
    idempotency_count(idempotency, idempotency->next++);
}

/* Empties the bucket of a result. Then inserts the following ones again, because this one
 * may have displaced them. */
static void idempotency_drop(struct idempotency *idempotency, uint64_t number)
{
    uint64_t value = idempotency_value(idempotency, number),
             bucket = idempotency_home(idempotency, value);
    while (idempotency->buckets[bucket] != value)
        bucket = idempotency_after(idempotency, bucket);
    idempotency->buckets[bucket] = 0;
    for (bucket = idempotency_after(idempotency, bucket); idempotency->buckets[bucket] != 0;
         bucket = idempotency_after(idempotency, bucket)) {
        uint64_t follower = idempotency->buckets[bucket];
        idempotency->buckets[bucket] = 0;
        idempotency_insert(idempotency, follower);
    }
}

static bool idempotency_is_known(const struct idempotency_result *result, uint64_t stamp_ms)
{
    return remembered_is_known(result->stamp_ms, stamp_ms);
}

/* A key that was forgotten may be in the table twice. */
static const struct idempotency_result *idempotency_find(const struct idempotency *idempotency,
                                                         const uint8_t hash[IDEMPOTENCY_HASH_BYTES],
                                                         uint64_t stamp_ms)
{
    if (idempotency->capacity == 0)
        return NULL;
    uint64_t tag = idempotency_tag(hash);
    for (uint64_t bucket = idempotency_home(idempotency, tag); idempotency->buckets[bucket] != 0;
         bucket = idempotency_after(idempotency, bucket)) {
        if (((idempotency->buckets[bucket] ^ tag) >> 32) != 0)
            continue;
        const struct idempotency_result *result =
            &idempotency->results[idempotency_bucket_place(idempotency->buckets[bucket])];
        if (memcmp(result->hash, hash, IDEMPOTENCY_HASH_BYTES) == 0 &&
            idempotency_is_known(result, stamp_ms))
            return result;
    }
    return NULL;
}

/* Expired keys stop counting. After a rollback the stamp may go back, and they count again. */
struct remembered_uses idempotency_uses(struct idempotency *idempotency, uint32_t holder,
                                        uint64_t stamp_ms)
{
    while (idempotency->counted < idempotency->next &&
           !idempotency_is_known(idempotency_at(idempotency, idempotency->counted), stamp_ms))
        idempotency_uncount(idempotency, idempotency->counted++);
    while (idempotency->counted > idempotency->first &&
           idempotency_is_known(idempotency_at(idempotency, idempotency->counted - 1), stamp_ms))
        idempotency_count(idempotency, --idempotency->counted);
    const struct idempotency_holder *found = idempotency_find_holder(idempotency, holder);
    return (struct remembered_uses){idempotency->use,
                                    found != NULL ? found->use : (struct remembered_use){0}};
}

/* ---- records of the map ---- */

struct idempotency_reader {
    struct unpack unpack;
    uint64_t base_stamp_ms, first_index;
    struct slice detail; /* detail of the last result */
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

/* Returns false after the last result, or if the record is corrupt; then unpack_end fails. */
static bool idempotency_read_next(struct idempotency_reader *reader,
                                  struct idempotency_result *result)
{
    struct unpack *unpack = &reader->unpack;
    if (!unpack_more(unpack))
        return false;
    struct slice name = unpack_bytes(unpack);
    result->body_hash = unpack_u64(unpack);
    result->stamp_ms = reader->base_stamp_ms + unpack_u64(unpack);
    result->index = reader->first_index + unpack_u64(unpack);
    result->error = unpack_error_code(unpack) & UINT8_MAX;
    reader->detail = unpack_bytes(unpack);
    result->has_detail = reader->detail.len > 0;
    result->large_bytes = remembered_large_bytes(reader->detail);
    if (name.len != IDEMPOTENCY_HASH_BYTES && name.len != IDEMPOTENCY_NAME_BYTES)
        unpack_refuse(unpack);
    if (unpack->error != 0)
        return false;
    memcpy(result->hash, slice_cut(&name, IDEMPOTENCY_HASH_BYTES).data, IDEMPOTENCY_HASH_BYTES);
    result->holder = name.len > 0 ? bytes_get_u32(name.data) : 0;
    return true;
}

static int idempotency_store_pending(struct idempotency *idempotency, MDB_txn *txn)
{
    uint8_t bytes[IDEMPOTENCY_KEY_BYTES];
    MDB_val key = {sizeof(bytes), bytes},
            stored = {idempotency->pending.len, idempotency->pending.data};
    if (idempotency->pending.len == 0)
        return 0;
    bytes_put_key_u64(bytes, idempotency->pending_index);
    int error = map_put(txn, idempotency->database, &key, &stored, MDB_APPEND);
    buf_clear(&idempotency->pending);
    buf_shrink(&idempotency->pending, IDEMPOTENCY_KEEP_BYTES);
    return error;
}

/* Finds the detail of a result in the map. It is borrowed until the next write. */
static int idempotency_find_detail(struct idempotency *idempotency, MDB_txn *txn,
                                   const struct idempotency_result *wanted, struct slice *detail)
{
    uint8_t bytes[IDEMPOTENCY_KEY_BYTES];
    MDB_val key = {sizeof(bytes), bytes}, stored;
    struct idempotency_reader reader = {.detail = {0}};
    struct idempotency_result found = {.index = 0};
    MDB_cursor *cursor;
    int error = idempotency_store_pending(idempotency, txn);
    if (error == 0)
        error =
            map_error_unless_done("cursor", mdb_cursor_open(txn, idempotency->database, &cursor));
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

/* ---- loading ---- */

static int idempotency_load_record(struct idempotency *idempotency, const MDB_val *key,
                                   const MDB_val *stored)
{
    struct idempotency_reader reader;
    struct idempotency_result result;
    int error = idempotency_read_begin(&reader, key, stored);
    while (error == 0 && idempotency_read_next(&reader, &result))
        idempotency_add(idempotency, &result);
    return error == 0 && unpack_end(&reader.unpack) == 0 ? 0 : E_CORRUPT;
}

int idempotency_load(struct idempotency *idempotency, const struct map *map, MDB_txn *txn)
{
    MDB_cursor *cursor;
    MDB_val key, stored;
    *idempotency = (struct idempotency){.database = map_database(map, MAP_IDEMPOTENCY)};
    buf_init(&idempotency->pending, LIMIT_MESSAGE_BYTES);
    int error =
        map_error_unless_done("cursor", mdb_cursor_open(txn, idempotency->database, &cursor));
    if (error != 0)
        return error;
    int found = mdb_cursor_get(cursor, &key, &stored, MDB_FIRST);
    while (found == 0 && error == 0) {
        error = idempotency_load_record(idempotency, &key, &stored);
        found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    if (error == 0 && found != MDB_NOTFOUND)
        error = map_error_unless_done("cursor", found);
    return error;
}

static void idempotency_free_holder(struct table_entry *entry, void *)
{
    free(entry);
}

void idempotency_free(struct idempotency *idempotency)
{
    free(idempotency->results);
    free(idempotency->buckets);
    buf_fini(&idempotency->pending);
    table_visit(&idempotency->holders, idempotency_free_holder, NULL);
    table_free(&idempotency->holders);
    *idempotency = (struct idempotency){0};
}

/* ---- keys ---- */

int idempotency_get(struct idempotency *idempotency, MDB_txn *txn, struct slice hash,
                    uint64_t stamp_ms, struct remembered *out)
{
    const struct idempotency_result *known = idempotency_find(idempotency, hash.data, stamp_ms);
    if (known == NULL)
        return E_NOT_FOUND;
    *out = (struct remembered){.holder = known->holder,
                               .body_hash = known->body_hash,
                               .stamp_ms = known->stamp_ms,
                               .result = {.index = known->index, .error = known->error}};
    return known->has_detail ? idempotency_find_detail(idempotency, txn, known, &out->result.detail)
                             : 0;
}

int idempotency_put(struct idempotency *idempotency, MDB_txn *txn, struct slice hash,
                    const struct remembered *write)
{
    const struct session_result *result = &write->result;
    struct idempotency_result fresh = {.body_hash = write->body_hash,
                                       .stamp_ms = write->stamp_ms,
                                       .holder = write->holder,
                                       .large_bytes = remembered_large_bytes(result->detail),
                                       .index = result->index,
                                       .has_detail = result->detail.len > 0,
                                       .error = (uint8_t)result->error};
    uint8_t name[IDEMPOTENCY_NAME_BYTES];
    struct pack pack;
    memcpy(fresh.hash, hash.data, IDEMPOTENCY_HASH_BYTES);
    idempotency_add(idempotency, &fresh);
    pack_init(&pack, &idempotency->pending);
    if (idempotency->pending.len == 0) {
        idempotency->pending_index = result->index;
        idempotency->pending_stamp_ms = write->stamp_ms;
        pack_u64(&pack, write->stamp_ms);
    }
    memcpy(name, hash.data, IDEMPOTENCY_HASH_BYTES);
    bytes_put_u32(name + IDEMPOTENCY_HASH_BYTES, write->holder);
    pack_bytes(&pack, write->holder != 0 ? slice_of(name, sizeof(name)) : hash);
    pack_u64(&pack, write->body_hash);
    pack_u64(&pack, write->stamp_ms - idempotency->pending_stamp_ms);
    pack_u64(&pack, result->index - idempotency->pending_index);
    pack_u64(&pack, (uint64_t)result->error);
    pack_bytes(&pack, result->detail);
    CHECK(pack_result(&pack) == 0);
    return idempotency->pending.len >= IDEMPOTENCY_RECORD_BYTES
               ? idempotency_store_pending(idempotency, txn)
               : 0;
}

/* ---- forgetting ---- */

void idempotency_rewind(struct idempotency *idempotency, uint64_t applied_index)
{
    buf_clear(&idempotency->pending);
    while (idempotency->next > idempotency->first &&
           idempotency_at(idempotency, idempotency->next - 1)->index > applied_index) {
        idempotency_drop(idempotency, --idempotency->next);
        if (idempotency->counted <= idempotency->next)
            idempotency_uncount(idempotency, idempotency->next);
        else
            idempotency->counted = idempotency->next;
    }
}

/* Removes the first record if all its keys are forgotten. E_NOT_FOUND: it is still needed. */
static int idempotency_remove_first(struct idempotency *idempotency, MDB_cursor *cursor,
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
        count > idempotency->next - idempotency->first)
        return E_CORRUPT;
    if (idempotency_is_known(&last, stamp_ms))
        return E_NOT_FOUND;
    for (; count > 0; count--) {
        if (idempotency->counted == idempotency->first)
            idempotency_uncount(idempotency, idempotency->counted++);
        idempotency_drop(idempotency, idempotency->first++);
    }
    return map_delete_at(cursor);
}

int idempotency_store(struct idempotency *idempotency, MDB_txn *txn, uint64_t stamp_ms)
{
    MDB_cursor *cursor;
    int error = idempotency_store_pending(idempotency, txn);
    if (error != 0 || idempotency->first == idempotency->next ||
        idempotency_at(idempotency, idempotency->first)->stamp_ms + IDEMPOTENCY_MS +
                IDEMPOTENCY_LATE_MS >
            stamp_ms)
        return error;
    error = map_error_unless_done("cursor", mdb_cursor_open(txn, idempotency->database, &cursor));
    if (error != 0)
        return error;
    for (unsigned i = 0;
         i < IDEMPOTENCY_STEP_RECORDS && error == 0 && idempotency->first < idempotency->next; i++)
        error = idempotency_remove_first(idempotency, cursor, stamp_ms);
    mdb_cursor_close(cursor);
    if (idempotency->capacity > IDEMPOTENCY_FIRST_CAPACITY &&
        idempotency->next - idempotency->first <
            idempotency->capacity / 8) /* so that it does not grow again at once */
        idempotency_resize(idempotency, idempotency->capacity / 2);
    return error == E_NOT_FOUND ? 0 : error;
}
