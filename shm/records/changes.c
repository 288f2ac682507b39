/* changes.c - reads, appends and removes the records of changes. */
#include "shm/records/changes.h"

#include <string.h>
#include <sys/param.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_private.h"
#include "shm/map/map_write.h"

#define CHANGES_KEY_BYTES 12
#define CHANGES_TAIL_KEY 24 /* where the key of the record begins in "meta" */
#define CHANGES_TAIL_BYTES (CHANGES_TAIL_KEY + CHANGES_KEY_BYTES) /* without the record */
#define CHANGES_HEAD_BYTES 8                                      /* size of a record's header */
#define CHANGES_RECORD_BYTES 1984 /* two of these fill a page; one fits into that of "meta" */
#define CHANGES_MAX_BYTES (CHANGES_TAIL_BYTES + CHANGES_RECORD_BYTES + CHANGE_MOST_BYTES)
#define CHANGES_SLACK_PART 16 /* the slack is 1/N of the retention */
#define CHANGES_ENTRY_PART 8  /* one entry's values may take 1/N of the retention */
#define CHANGE_SHORT_BYTES 32 /* a value this short is stored even beyond that part */

#define CHANGE_HEAD_BYTES 9
#define CHANGE_MOST_BYTES                                                                          \
    (CHANGE_HEAD_BYTES + SCOPE_BYTES + 8 + LIMIT_KEY_BYTES + CHANGE_VALUE_BYTES)
#define CHANGE_OF_MASK 3
#define CHANGE_KIND_SHIFT 2
#define CHANGE_KIND_MASK 3
#define CHANGE_HAS_SCOPE 16
#define CHANGE_HAS_DEADLINE 32
#define CHANGE_IS_EVICTION 64

static int changes_count(const struct map *map, MDB_txn *txn, MDB_stat *out)
{
    return map_error_unless_done("stat", mdb_stat(txn, map_database(map, MAP_CHANGES), out));
}

/* The record in "meta". *out is empty if there is none. */
static int changes_find_tail(const struct map *map, MDB_txn *txn, MDB_val *out)
{
    MDB_val key = {strlen(MAP_META_CHANGES), (void *)MAP_META_CHANGES};

    int found = mdb_get(txn, map_database(map, MAP_META), &key, out);
    if (found == 0 && out->mv_size >= CHANGES_TAIL_BYTES)
        return 0;
    *out = (MDB_val){0, NULL};
    return found == MDB_NOTFOUND ? 0 : map_error_unless_done("get", found);
}

/* Reads the range of retained changes. *tail: their record in "meta"; empty if there are none. */
static int changes_read_range(const struct map *map, MDB_txn *txn, uint64_t *from, uint64_t *to,
                              MDB_val *tail)
{
    MDB_stat stat;

    int error = map_read_applied(map, txn, to);
    if (error == 0)
        error = changes_find_tail(map, txn, tail);
    if (error == 0)
        error = changes_count(map, txn, &stat);
    if (error != 0)
        return error;
    const uint8_t *bytes = tail->mv_data;
    if (tail->mv_size > 0 &&
        (bytes_get_u64(bytes + 8) != *to || bytes_get_u64(bytes + 16) != stat.ms_entries))
        *tail = (MDB_val){0, NULL};
    *from = tail->mv_size > 0 ? bytes_get_u64(bytes) : *to;
    return *from <= *to ? 0 : E_CORRUPT;
}

int changes_retained(const struct map *map, MDB_txn *txn, uint64_t *from, uint64_t *to)
{
    MDB_val tail;

    return changes_read_range(map, txn, from, to, &tail);
}

/* ---- reading ---- */

struct changes_reader {
    const uint8_t *at, *end; /* the rest of a record */
    uint64_t first_index, last_index;
    struct scope scope;
};

static int changes_read_begin(struct changes_reader *reader, const MDB_val *key,
                              const MDB_val *stored)
{
    if (key->mv_size != CHANGES_KEY_BYTES || stored->mv_size <= CHANGES_HEAD_BYTES)
        return E_CORRUPT;
    reader->at = (const uint8_t *)stored->mv_data + CHANGES_HEAD_BYTES;
    reader->end = (const uint8_t *)stored->mv_data + stored->mv_size;
    reader->first_index = bytes_get_key_u64(key->mv_data);
    reader->last_index = bytes_get_u64(stored->mv_data);
    return 0;
}

/* NULL: there is not as much left. */
static const uint8_t *changes_take(struct changes_reader *reader, size_t len)
{
    const uint8_t *taken = reader->at;

    if ((size_t)(reader->end - reader->at) < len)
        return NULL;
    reader->at += len;
    return taken;
}

static int changes_read_next(struct changes_reader *reader, struct change *change)
{
    const uint8_t *head = changes_take(reader, CHANGE_HEAD_BYTES);

    if (head == NULL)
        return E_CORRUPT;
    const size_t key_len = head[1] | (size_t)head[2] << 8;
    const size_t value_len = head[3] | (size_t)head[4] << 8;
    const uint8_t *scope =
        (head[0] & CHANGE_HAS_SCOPE) != 0 ? changes_take(reader, SCOPE_BYTES) : reader->scope.id;
    const uint8_t *deadline = (head[0] & CHANGE_HAS_DEADLINE) != 0 ? changes_take(reader, 8) : NULL;
    const uint8_t *key = changes_take(reader, key_len + value_len);
    if (scope == NULL || key == NULL)
        return E_CORRUPT;
    if (scope != reader->scope.id)
        memcpy(reader->scope.id, scope, SCOPE_BYTES);
    *change = (struct change){.of = head[0] & CHANGE_OF_MASK,
                              .kind = head[0] >> CHANGE_KIND_SHIFT & CHANGE_KIND_MASK,
                              .is_eviction = (head[0] & CHANGE_IS_EVICTION) != 0,
                              .index = reader->first_index + bytes_get_u32(head + 5),
                              .scope = reader->scope,
                              .key = slice_of(key, key_len),
                              .value = slice_of(key + key_len, value_len),
                              .deadline_ms = deadline != NULL ? bytes_get_u64(deadline) : 0};
    return 0;
}

static int changes_visit_record(const MDB_val *key, const MDB_val *stored, uint64_t after,
                                change_visit_fn *visit, void *arg)
{
    struct changes_reader reader;
    struct change change;

    int error = changes_read_begin(&reader, key, stored);
    if (error != 0 || reader.last_index <= after)
        return error;
    while (error == 0 && reader.at < reader.end) {
        error = changes_read_next(&reader, &change);
        if (error == 0 && change.index > after)
            error = visit(&change, arg);
    }
    return error;
}

/* Finds the last record that begins at or before `after`, because it may end after it, or else the
 * first one. Returns what LMDB does. */
static int changes_seek(MDB_cursor *cursor, uint64_t after, MDB_val *key, MDB_val *stored)
{
    uint8_t bytes[CHANGES_KEY_BYTES] = {0};

    bytes_put_key_u64(bytes, after + 1);
    *key = (MDB_val){sizeof(bytes), bytes};
    int found = mdb_cursor_get(cursor, key, stored, MDB_SET_RANGE);
    if (found == 0 || found == MDB_NOTFOUND)
        found = mdb_cursor_get(cursor, key, stored, found == 0 ? MDB_PREV : MDB_LAST);
    return found == MDB_NOTFOUND ? mdb_cursor_get(cursor, key, stored, MDB_FIRST) : found;
}

/* The changes that are not in "changes" yet. */
static int changes_visit_tail(const struct map *map, MDB_txn *txn, uint64_t after,
                              change_visit_fn *visit, void *arg)
{
    MDB_val tail;

    int error = changes_find_tail(map, txn, &tail);
    if (error != 0 || tail.mv_size <= CHANGES_TAIL_BYTES)
        return error;
    uint8_t *bytes = tail.mv_data;
    const MDB_val key = {CHANGES_KEY_BYTES, bytes + CHANGES_TAIL_KEY};
    const MDB_val stored = {tail.mv_size - CHANGES_TAIL_BYTES, bytes + CHANGES_TAIL_BYTES};
    return changes_visit_record(&key, &stored, after, visit, arg);
}

static int changes_visit_stored(const struct map *map, MDB_txn *txn, uint64_t after,
                                change_visit_fn *visit, void *arg)
{
    MDB_cursor *cursor;
    MDB_val key, stored;

    int error = map_error_unless_done(
        "cursor", mdb_cursor_open(txn, map_database(map, MAP_CHANGES), &cursor));
    if (error != 0)
        return error;
    int found = changes_seek(cursor, after, &key, &stored);
    while (found == 0 && error == 0) {
        error = changes_visit_record(&key, &stored, after, visit, arg);
        if (error == 0)
            found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    return error != 0 || found == MDB_NOTFOUND ? error : map_error_unless_done("cursor", found);
}

int changes_visit(const struct map *map, MDB_txn *txn, uint64_t after, change_visit_fn *visit,
                  void *arg)
{
    int error = changes_visit_stored(map, txn, after, visit, arg);
    if (error == 0)
        error = changes_visit_tail(map, txn, after, visit, arg);
    return error == E_CLOSED ? 0 : error;
}

/* ---- the worker ---- */

/* Empties the pending record. Its buffer has the layout of the record in "meta". */

static void changes_empty(struct changes *changes)
{
    static const uint8_t nothing[CHANGES_TAIL_BYTES];

    buf_clear(&changes->pending);
    CHECK(buf_append(&changes->pending, nothing, sizeof(nothing)) == 0);
}

static MDB_val changes_pending_key(const struct changes *changes)
{
    return (MDB_val){CHANGES_KEY_BYTES, changes->pending.data + CHANGES_TAIL_KEY};
}

static MDB_val changes_pending_record(const struct changes *changes)
{
    return (MDB_val){changes->pending.len - CHANGES_TAIL_BYTES,
                     changes->pending.data + CHANGES_TAIL_BYTES};
}

static size_t changes_pending_bytes(const struct changes *changes)
{
    return changes->pending.len - CHANGES_TAIL_BYTES;
}

/* Continues the pending record that the previous process left in "meta". */
static int changes_resume(struct changes *changes)
{
    const MDB_val key = changes_pending_key(changes), stored = changes_pending_record(changes);
    struct changes_reader reader = {0};
    struct change change;

    int error = changes_read_begin(&reader, &key, &stored);
    while (error == 0 && reader.at < reader.end)
        error = changes_read_next(&reader, &change);
    changes->pending_index = reader.first_index;
    changes->pending_part = bytes_get_big_u32((uint8_t *)key.mv_data + 8);
    changes->pending_scope = reader.scope;
    changes->last_index = reader.last_index;
    return error;
}

int changes_load(struct changes *changes, const struct map *map, MDB_txn *txn)
{
    const uint64_t retention_bytes = changes->retention_bytes;
    MDB_val tail;
    uint64_t to;

    changes_free(changes);
    *changes = (struct changes){.map = map, .retention_bytes = retention_bytes, .has_more = true};
    buf_init(&changes->pending, CHANGES_MAX_BYTES);
    changes_empty(changes);
    int error = changes_read_range(map, txn, &changes->from, &to, &tail);
    if (error != 0 || tail.mv_size <= CHANGES_TAIL_BYTES + CHANGES_HEAD_BYTES)
        return error;
    buf_clear(&changes->pending);
    if (buf_append(&changes->pending, tail.mv_data, tail.mv_size) != 0)
        return E_CORRUPT;
    return changes_resume(changes);
}

void changes_free(struct changes *changes)
{
    buf_fini(&changes->pending);
    *changes = (struct changes){0};
}

static int changes_put_pending(struct changes *changes, MDB_txn *txn)
{
    MDB_val key = changes_pending_key(changes), stored = changes_pending_record(changes);

    if (stored.mv_size == 0)
        return 0;
    changes->added_bytes += key.mv_size + stored.mv_size;
    int error = map_put(txn, map_database(changes->map, MAP_CHANGES), &key, &stored, MDB_APPEND);
    changes_empty(changes);
    return error;
}

/* A record can begin in the middle of an index, and so can the next one. */
static void changes_begin_record(struct changes *changes, uint64_t index)
{
    changes->pending_part = index == changes->pending_index ? changes->pending_part + 1 : 0;
    changes->pending_index = index;
    CHECK(buf_reserve(&changes->pending, CHANGES_HEAD_BYTES) != NULL);
    uint8_t *key = changes->pending.data + CHANGES_TAIL_KEY;
    bytes_put_key_u64(key, index);
    bytes_put_big_u32(key + 8, changes->pending_part);
    changes->pending.len += CHANGES_HEAD_BYTES;
}

static void changes_encode(struct changes *changes, const struct change *change,
                           enum change_kind kind, struct slice value)
{
    struct buf *out = &changes->pending;
    const bool is_new_scope = changes_pending_bytes(changes) == CHANGES_HEAD_BYTES ||
                              memcmp(&change->scope, &changes->pending_scope, SCOPE_BYTES) != 0;
    uint8_t *at = buf_reserve(out, CHANGE_MOST_BYTES);

    CHECK(at != NULL);
    at[0] = (uint8_t)(change->of | kind << CHANGE_KIND_SHIFT |
                      (change->is_eviction ? CHANGE_IS_EVICTION : 0));
    at[1] = (uint8_t)change->key.len;
    at[2] = (uint8_t)(change->key.len >> 8);
    at[3] = (uint8_t)value.len;
    at[4] = (uint8_t)(value.len >> 8);
    bytes_put_u32(at + 5, (uint32_t)(change->index - changes->pending_index));
    uint8_t *more = at + CHANGE_HEAD_BYTES;
    if (is_new_scope) {
        at[0] |= CHANGE_HAS_SCOPE;
        changes->pending_scope = change->scope;
        memcpy(more, change->scope.id, SCOPE_BYTES);
        more += SCOPE_BYTES;
    }
    if (change->deadline_ms != 0) {
        at[0] |= CHANGE_HAS_DEADLINE;
        bytes_put_u64(more, change->deadline_ms);
        more += 8;
    }
    memcpy(more, change->key.data, change->key.len);
    if (value.len > 0)
        memcpy(more + change->key.len, value.data, value.len);
    out->len += (size_t)(more - at) + change->key.len + value.len;
    changes->last_index = change->index;
    bytes_put_u64(out->data + CHANGES_TAIL_BYTES, change->index);
}

/* Changes up to this index are not retained. */
static void changes_forget(struct changes *changes, uint64_t index)
{
    changes->from = index;
    changes->has_more = true;
    changes_empty(changes);
}

int changes_add(struct changes *changes, MDB_txn *txn, const struct change *change)
{
    const uint64_t earlier_bytes = change->index == changes->last_index ? changes->index_bytes : 0;
    const bool is_large_entry =
        earlier_bytes > MAX(changes->retention_bytes / CHANGES_ENTRY_PART, CHANGES_STEP_BYTES);
    const bool is_long =
        change->value.len > (is_large_entry ? CHANGE_SHORT_BYTES : CHANGE_VALUE_BYTES);
    const enum change_kind kind = is_long ? CHANGE_VALUE_IN_MAP : change->kind;
    const struct slice value = is_long ? slice_of(NULL, 0) : change->value;
    const size_t bytes = CHANGE_HEAD_BYTES + SCOPE_BYTES + 8 + change->key.len + value.len;
    int error = 0;

    CHECK(change->key.len <= LIMIT_KEY_BYTES && change->index >= changes->last_index);
    if (change->index <= changes->from)
        return 0;
    changes->index_bytes = earlier_bytes + bytes;
    if (changes->index_bytes > changes->retention_bytes / 2) {
        changes_forget(changes, change->index);
        return 0;
    }
    if (changes_pending_bytes(changes) + bytes > CHANGES_RECORD_BYTES ||
        change->index - changes->pending_index > UINT32_MAX)
        error = changes_put_pending(changes, txn);
    if (changes_pending_bytes(changes) == 0)
        changes_begin_record(changes, change->index);
    changes_encode(changes, change, kind, value);
    return error;
}

/* ---- removing old changes ---- */

/* Removes the first record if it is before `from`, or is_too_much. Else *removed_bytes is 0. */
static int changes_remove_first(struct changes *changes, MDB_cursor *cursor, bool is_too_much,
                                uint64_t *removed_bytes)
{
    struct changes_reader reader;
    MDB_val key, stored;

    *removed_bytes = 0;
    int found = mdb_cursor_get(cursor, &key, &stored, MDB_FIRST);
    if (found == MDB_NOTFOUND)
        return 0;
    int error = map_error_unless_done("cursor", found);
    if (error == 0)
        error = changes_read_begin(&reader, &key, &stored);
    if (error != 0 || (!is_too_much && reader.last_index > changes->from))
        return error;
    if (reader.last_index > changes->from)
        changes->from = reader.last_index;
    *removed_bytes = key.mv_size + stored.mv_size;
    return map_delete_at(cursor);
}

/* Removes a little more than the retention requires, so that most commits remove nothing. */
static int changes_remove_old(struct changes *changes, MDB_txn *txn, MDB_stat *stat)
{
    const uint64_t most_bytes = 2 * changes->added_bytes + CHANGES_STEP_BYTES;
    const uint64_t part_bytes = changes->retention_bytes / CHANGES_SLACK_PART;
    const uint64_t slack_bytes = part_bytes < CHANGES_STEP_BYTES ? part_bytes : CHANGES_STEP_BYTES;
    const uint64_t enough_bytes = changes->retention_bytes - slack_bytes;
    uint64_t all_bytes = 0, bytes = 1;
    MDB_cursor *cursor;

    changes->added_bytes = 0;
    int error = changes_count(changes->map, txn, stat);
    if (error != 0 || (!changes->has_more && map_stat_bytes(stat) <= changes->retention_bytes))
        return error;
    error = map_error_unless_done(
        "cursor", mdb_cursor_open(txn, map_database(changes->map, MAP_CHANGES), &cursor));
    if (error != 0)
        return error;
    while (error == 0 && bytes > 0 && all_bytes < most_bytes) {
        error = changes_remove_first(changes, cursor, map_stat_bytes(stat) > enough_bytes, &bytes);
        if (error == 0)
            error = changes_count(changes->map, txn, stat);
        all_bytes += bytes;
    }
    mdb_cursor_close(cursor);
    changes->has_more = bytes > 0;
    return error;
}

int changes_store(struct changes *changes, MDB_txn *txn, uint64_t applied_index)
{
    MDB_val key = {strlen(MAP_META_CHANGES), (void *)MAP_META_CHANGES};
    MDB_stat stat;

    int error = changes_pending_bytes(changes) > CHANGES_RECORD_BYTES
                    ? changes_put_pending(changes, txn)
                    : 0;
    if (error == 0)
        error = changes_remove_old(changes, txn, &stat);
    if (error != 0)
        return error;
    uint8_t *bytes = changes->pending.data;
    bytes_put_u64(bytes, changes->from);
    bytes_put_u64(bytes + 8, applied_index);
    bytes_put_u64(bytes + 16, stat.ms_entries);
    MDB_val tail = {changes->pending.len, bytes};
    return map_put(txn, map_database(changes->map, MAP_META), &key, &tail, 0);
}
