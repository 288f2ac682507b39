/* sessions.c - sessions in memory, their records in the map, and the rules of sessions.h, which are
 * cited by number. */
#include "procs/worker/apply/sessions.h"

#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "base/table.h"
#include "ipc/pack.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"
#include "shm/records/keys.h"

#define SESSION_FIRST_SLOTS 16

#define SESSION_KEY_BYTES 8
#define GROUP_KEY_BYTES 16
#define SESSION_HEAD_BYTES 16
#define PENDING_KEEP_BYTES (16u << 10)
#define GROUPS_FIRST 8
#define UNDO_FIRST 64

static_assert((LIMIT_SESSION_WIDE_WINDOW & (LIMIT_SESSION_WIDE_WINDOW - 1)) == 0,
              "rings are masked");

struct session_group { /* one record of results in the map */
    uint64_t first_index;
    uint64_t last_sequence; /* the highest of its sequences */
};

struct session {
    struct table_entry entry;
    uint64_t id;
    uint64_t floor;
    uint64_t last_used; /* an index */
    TAILQ_ENTRY(session) by_use;

    /* Sequence n of the window is at n & (capacity - 1), as packed by session_slot. 0: it was not
     * applied. */
    uint64_t *slots;
    uint64_t capacity; /* a power of two, or 0 */

    struct session_group *groups; /* by index, ascending */
    unsigned group_start, group_end, group_capacity;

    /* results of the open transaction, encoded; empty: none */
    struct buf pending;
    uint64_t pending_base;
    struct session_group pending_group;

    bool is_dirty; /* on the list of changed sessions */
    LIST_ENTRY(session) in_dirty;
    uint64_t stored_floor, stored_last_used; /* the values before the session became dirty */
};

struct session_undo { /* a slot's content before the open transaction changed it */
    uint64_t session, sequence, slot;
};

struct sessions {
    const struct map *map;
    struct table table;           /* by id */
    TAILQ_HEAD(, session) by_use; /* the oldest first */
    LIST_HEAD(, session) dirty;
    struct buf detail;         /* holds the detail that a result borrows */
    struct session_undo *undo; /* the oldest change first */
    unsigned undo_count, undo_capacity;
};

/* Packs a result into 8 bytes: index, whether it has a detail, and error. */
static uint64_t session_slot(uint64_t index, int error, bool has_detail)
{
    return index << 9 | (uint64_t)has_detail << 8 | (uint64_t)error;
}

static uint64_t session_slot_index(uint64_t slot)
{
    return slot >> 9;
}

static bool session_slot_has_detail(uint64_t slot)
{
    return (slot >> 8 & 1) != 0;
}

static int session_slot_error(uint64_t slot)
{
    return (int)(slot & 0xff);
}

/* ---- sessions in memory ---- */

static struct session *sessions_find(const struct sessions *sessions, uint64_t id)
{
    return (struct session *)table_first(&sessions->table, table_hash_number(id));
}

static void sessions_make_newest(struct sessions *sessions, struct session *session)
{
    TAILQ_REMOVE(&sessions->by_use, session, by_use);
    TAILQ_INSERT_TAIL(&sessions->by_use, session, by_use);
}

static struct session *sessions_add(struct sessions *sessions, uint64_t id)
{
    struct session *session = mem_alloc(sizeof(*session));

    CHECK(sessions->table.count < LIMIT_SESSIONS);
    session->id = id;
    buf_init(&session->pending, SESSIONS_RESULTS_BYTES);
    table_add(&sessions->table, &session->entry, table_hash_number(id));
    TAILQ_INSERT_TAIL(&sessions->by_use, session, by_use);
    return session;
}

static void session_free(struct session *session)
{
    buf_fini(&session->pending);
    free(session->slots);
    free(session->groups);
    free(session);
}

void sessions_free(struct sessions **sessions_pointer)
{
    struct sessions *sessions = *sessions_pointer;

    if (sessions == NULL)
        return;
    *sessions_pointer = NULL;
    for (struct session *session = TAILQ_FIRST(&sessions->by_use), *newer; session != NULL;
         session = newer) {
        newer = TAILQ_NEXT(session, by_use);
        session_free(session);
    }
    table_free(&sessions->table);
    buf_fini(&sessions->detail);
    free(sessions->undo);
    free(sessions);
}

unsigned sessions_count(const struct sessions *sessions)
{
    return sessions->table.count;
}

static void session_grow(struct session *session, uint64_t needed)
{
    uint64_t capacity = session->capacity > 0 ? session->capacity : SESSION_FIRST_SLOTS;

    while (capacity < needed)
        capacity *= 2;
    CHECK(capacity <= LIMIT_SESSION_WIDE_WINDOW);
    uint64_t *slots = mem_alloc(capacity * sizeof(*slots));
    for (uint64_t i = 0; i < session->capacity; i++) {
        uint64_t sequence = session->floor + i;
        slots[sequence & (capacity - 1)] = session->slots[sequence & (session->capacity - 1)];
    }
    free(session->slots);
    session->slots = slots;
    session->capacity = capacity;
}

static bool session_in_window(const struct session *session, uint64_t sequence)
{
    return sequence >= session->floor && sequence - session->floor < LIMIT_SESSION_WIDE_WINDOW;
}

/* Grows the ring if needed for a sequence of the window, and returns its slot. */
static uint64_t *session_slot_for(struct session *session, uint64_t sequence)
{
    CHECK(session_in_window(session, sequence));
    uint64_t needed = sequence - session->floor + 1;
    if (needed > session->capacity)
        session_grow(session, needed);
    return &session->slots[sequence & (session->capacity - 1)];
}

/* Returns 0 if the sequence, which is in the window, was not applied. */
static uint64_t session_peek(const struct session *session, uint64_t sequence)
{
    return sequence - session->floor < session->capacity
               ? session->slots[sequence & (session->capacity - 1)]
               : 0;
}

/* Changes the slot of a sequence of the window, so that sessions_rewind can restore it. */
static void sessions_set_slot(struct sessions *sessions, struct session *session, uint64_t sequence,
                              uint64_t value)
{
    uint64_t *slot = session_slot_for(session, sequence);

    if (*slot == value)
        return;
    if (sessions->undo_count == sessions->undo_capacity)
        sessions->undo =
            mem_grow(sessions->undo, &sessions->undo_capacity, sizeof(*sessions->undo), UNDO_FIRST);
    sessions->undo[sessions->undo_count++] = (struct session_undo){session->id, sequence, *slot};
    *slot = value;
}

static void sessions_raise_floor(struct sessions *sessions, struct session *session, uint64_t floor)
{
    if (floor <= session->floor)
        return;
    for (uint64_t i = 0; i < floor - session->floor && i < session->capacity; i++)
        sessions_set_slot(sessions, session, session->floor + i, 0);
    session->floor = floor;
}

/* ---- records in the map ---- */

static MDB_dbi records_database(const struct sessions *sessions)
{
    return map_database(sessions->map, MAP_SESSIONS);
}

static MDB_val records_key(uint8_t bytes[GROUP_KEY_BYTES], uint64_t id, uint64_t first_index)
{
    bytes_put_key_u64(bytes, id);
    bytes_put_key_u64(bytes + SESSION_KEY_BYTES, first_index);
    return (MDB_val){GROUP_KEY_BYTES, bytes};
}

/* Adds a result to those of the open transaction. */
static void session_encode(struct session *session, uint64_t sequence,
                           const struct session_result *result)
{
    struct session_group *group = &session->pending_group;
    struct pack pack;

    pack_init(&pack, &session->pending);
    if (session->pending.len == 0) {
        *group = (struct session_group){.first_index = result->index, .last_sequence = sequence};
        session->pending_base = session->floor;
        pack_u64(&pack, session->pending_base);
    }
    if (sequence > group->last_sequence)
        group->last_sequence = sequence;
    pack_u64(&pack, sequence - session->pending_base);
    pack_u64(&pack, result->index - group->first_index);
    pack_u64(&pack, (uint64_t)result->error);
    pack_bytes(&pack, result->detail);
    CHECK(pack_result(&pack) == 0);
}

struct group_reader {
    struct unpack unpack;
    uint64_t base, first_index;
};

static void group_read_begin(struct group_reader *reader, struct slice bytes, uint64_t first_index)
{
    unpack_init(&reader->unpack, bytes);
    reader->base = unpack_u64(&reader->unpack);
    reader->first_index = first_index;
}

/* Returns false after the last result, or if the record is corrupt; then unpack_end fails. */
static bool group_read_next(struct group_reader *reader, uint64_t *sequence,
                            struct session_result *result)
{
    struct unpack *unpack = &reader->unpack;

    if (!unpack_more(unpack))
        return false;
    *sequence = reader->base + unpack_u64(unpack);
    result->index = reader->first_index + unpack_u64(unpack);
    result->error = (int)unpack_error_code(unpack);
    result->detail = unpack_bytes(unpack);
    return unpack->error == 0;
}

/* The record with the results of this index: the last one that begins at or before it. */
static const struct session_group *session_group_of(const struct session *session, uint64_t index)
{
    unsigned low = session->group_start, high = session->group_end;

    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        if (session->groups[middle].first_index <= index)
            low = middle + 1;
        else
            high = middle;
    }
    return low > session->group_start ? &session->groups[low - 1] : NULL;
}

/* A sequence may appear twice: while it waits, and at a higher index with its deferred result. */
static int session_copy_detail(struct sessions *sessions, struct slice bytes, uint64_t first_index,
                               uint64_t sequence, uint64_t index)
{
    struct group_reader reader;
    struct session_result result;
    uint64_t found;

    group_read_begin(&reader, bytes, first_index);
    while (group_read_next(&reader, &found, &result)) {
        if (found != sequence || result.index != index)
            continue;
        buf_clear(&sessions->detail);
        CHECK(buf_append(&sessions->detail, result.detail.data, result.detail.len) == 0);
        return 0;
    }
    return E_CORRUPT;
}

/* Fetches the detail of an applied sequence into sessions->detail. */
static int session_read_detail(struct sessions *sessions, const struct session *session,
                               MDB_txn *txn, uint64_t sequence, uint64_t index)
{
    uint8_t bytes[GROUP_KEY_BYTES];
    MDB_val stored;

    if (session->pending.len > 0 && index >= session->pending_group.first_index)
        return session_copy_detail(sessions, buf_slice(&session->pending),
                                   session->pending_group.first_index, sequence, index);
    const struct session_group *group = session_group_of(session, index);
    if (group == NULL)
        return E_CORRUPT;
    MDB_val key = records_key(bytes, session->id, group->first_index);
    int error =
        map_error_unless_done("get", mdb_get(txn, records_database(sessions), &key, &stored));
    return error != 0 ? error
                      : session_copy_detail(sessions, slice_of(stored.mv_data, stored.mv_size),
                                            group->first_index, sequence, index);
}

/* Moves the used part of the array back to the front when half of the array is unused. */
static void session_add_group(struct session *session, struct session_group group)
{
    if (session->group_start > 0 && session->group_end == session->group_capacity &&
        session->group_start >= session->group_capacity / 2) {
        memmove(session->groups, session->groups + session->group_start,
                (session->group_end - session->group_start) * sizeof(group));
        session->group_end -= session->group_start;
        session->group_start = 0;
    }
    if (session->group_end == session->group_capacity)
        session->groups =
            mem_grow(session->groups, &session->group_capacity, sizeof(group), GROUPS_FIRST);
    session->groups[session->group_end++] = group;
}

static int session_delete_group(const struct sessions *sessions, const struct session *session,
                                MDB_txn *txn, uint64_t first_index)
{
    uint8_t bytes[GROUP_KEY_BYTES];
    MDB_val key = records_key(bytes, session->id, first_index);

    return map_delete(txn, records_database(sessions), &key);
}

/* Removes records only from the front. A record that waits there for a late sequence holds up at
 * most a window of others. */
static int session_drop_passed_groups(const struct sessions *sessions, struct session *session,
                                      MDB_txn *txn)
{
    while (session->group_start < session->group_end) {
        const struct session_group *group = &session->groups[session->group_start];
        if (group->last_sequence >= session->floor)
            return 0;
        int error = session_delete_group(sessions, session, txn, group->first_index);
        if (error != 0)
            return error;
        session->group_start++;
    }
    session->group_start = session->group_end = 0;
    return 0;
}

static int session_store_pending(const struct sessions *sessions, struct session *session,
                                 MDB_txn *txn)
{
    uint8_t bytes[GROUP_KEY_BYTES];
    int error = 0;

    if (session->pending.len > 0 && session->pending_group.last_sequence >= session->floor) {
        MDB_val key = records_key(bytes, session->id, session->pending_group.first_index);
        MDB_val value = {session->pending.len, session->pending.data};
        error = map_put(txn, records_database(sessions), &key, &value, 0);
        if (error == 0)
            session_add_group(session, session->pending_group);
    }
    buf_clear(&session->pending);
    buf_shrink(&session->pending, PENDING_KEEP_BYTES);
    return error;
}

static int session_store_head(const struct sessions *sessions, const struct session *session,
                              MDB_txn *txn)
{
    uint8_t key_bytes[SESSION_KEY_BYTES], bytes[SESSION_HEAD_BYTES];
    MDB_val key = {sizeof(key_bytes), key_bytes}, value = {sizeof(bytes), bytes};

    bytes_put_key_u64(key_bytes, session->id);
    bytes_put_u64(bytes, session->floor);
    bytes_put_u64(bytes + 8, session->last_used);
    return map_put(txn, records_database(sessions), &key, &value, 0);
}

int sessions_store(struct sessions *sessions, MDB_txn *txn)
{
    int error = 0;

    while (!LIST_EMPTY(&sessions->dirty) && error == 0) {
        struct session *session = LIST_FIRST(&sessions->dirty);
        error = session_store_head(sessions, session, txn);
        if (error == 0)
            error = session_store_pending(sessions, session, txn);
        if (error == 0)
            error = session_drop_passed_groups(sessions, session, txn);
        LIST_REMOVE(session, in_dirty);
        session->is_dirty = false;
    }
    sessions->undo_count = 0;
    return error;
}

void sessions_rewind(struct sessions *sessions)
{
    while (sessions->undo_count > 0) {
        const struct session_undo *undo = &sessions->undo[--sessions->undo_count];
        struct session *session = sessions_find(sessions, undo->session);
        CHECK(session != NULL);
        session->slots[undo->sequence & (session->capacity - 1)] = undo->slot;
    }
    while (!LIST_EMPTY(&sessions->dirty)) {
        struct session *session = LIST_FIRST(&sessions->dirty);
        LIST_REMOVE(session, in_dirty);
        session->is_dirty = false;
        session->floor = session->stored_floor;
        session->last_used = session->stored_last_used;
        buf_clear(&session->pending);
    }
}

/* Removes all records of a session. */
static int session_erase(const struct sessions *sessions, const struct session *session,
                         MDB_txn *txn)
{
    uint8_t bytes[SESSION_KEY_BYTES];
    MDB_val key = {sizeof(bytes), bytes};

    for (unsigned i = session->group_start; i < session->group_end; i++) {
        int error = session_delete_group(sessions, session, txn, session->groups[i].first_index);
        if (error != 0)
            return error;
    }
    bytes_put_key_u64(bytes, session->id);
    /* A session that was opened in this transaction has nothing in the map yet. */
    return session->is_dirty ? map_delete_any(txn, records_database(sessions), &key)
                             : map_delete(txn, records_database(sessions), &key);
}

/* ---- loading ---- */

static int session_load_head(struct session *session, const MDB_val *value)
{
    const uint8_t *bytes = value->mv_data;

    if (value->mv_size != SESSION_HEAD_BYTES)
        return E_CORRUPT;
    session->floor = bytes_get_u64(bytes);
    session->last_used = bytes_get_u64(bytes + 8);
    return 0;
}

static int session_load_group(struct session *session, uint64_t first_index, const MDB_val *value)
{
    struct session_group group = {.first_index = first_index};
    struct group_reader reader;
    struct session_result result;
    uint64_t sequence;

    group_read_begin(&reader, slice_of(value->mv_data, value->mv_size), first_index);
    while (group_read_next(&reader, &sequence, &result)) {
        if (sequence > group.last_sequence)
            group.last_sequence = sequence;
        if (sequence < session->floor)
            continue; /* the floor has passed it */
        if (sequence - session->floor >= LIMIT_SESSION_WIDE_WINDOW)
            return E_CORRUPT;
        *session_slot_for(session, sequence) =
            session_slot(result.index, result.error, result.detail.len > 0);
    }
    session_add_group(session, group);
    return unpack_end(&reader.unpack) == 0 ? 0 : E_CORRUPT;
}

/* The head of a session comes before its results, because its key is shorter. */
static int session_load(const struct sessions *sessions, struct session *session, MDB_txn *txn)
{
    uint8_t id[SESSION_KEY_BYTES];
    MDB_val key = {sizeof(id), id}, value;
    MDB_cursor *cursor;

    bytes_put_key_u64(id, session->id);
    int error =
        map_error_unless_done("cursor", mdb_cursor_open(txn, records_database(sessions), &cursor));
    if (error != 0)
        return error;
    error = map_error_unless_done("cursor", mdb_cursor_get(cursor, &key, &value, MDB_SET));
    if (error == 0)
        error = session_load_head(session, &value);
    while (error == 0) {
        int found = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
        if (found == MDB_NOTFOUND || (found == 0 && key.mv_size == SESSION_KEY_BYTES))
            break;
        const uint8_t *bytes = key.mv_data;
        error = map_error_unless_done("cursor", found);
        if (error == 0 &&
            (key.mv_size != GROUP_KEY_BYTES || bytes_get_key_u64(bytes) != session->id))
            error = E_CORRUPT;
        if (error == 0)
            error =
                session_load_group(session, bytes_get_key_u64(bytes + SESSION_KEY_BYTES), &value);
    }
    mdb_cursor_close(cursor);
    return error;
}

static int sessions_load_all(struct sessions *sessions, MDB_txn *txn)
{
    uint8_t bytes[GROUP_KEY_BYTES];
    MDB_val key, value;

    int error = key_seek(txn, records_database(sessions), MDB_FIRST, &key, &value);
    while (error == 0) {
        uint64_t id = key.mv_size == SESSION_KEY_BYTES ? bytes_get_key_u64(key.mv_data) : 0;
        if (id == 0 || sessions->table.count == LIMIT_SESSIONS)
            return E_CORRUPT;
        error = session_load(sessions, sessions_add(sessions, id), txn);
        if (error != 0)
            return error;
        key = records_key(bytes, id, UINT64_MAX);
        error = key_seek(txn, records_database(sessions), MDB_SET_RANGE, &key, &value);
    }
    return error == E_NOT_FOUND ? 0 : error;
}

static int sessions_compare_use(const void *a, const void *b)
{
    const struct session *const *left = (const struct session *const *)a;
    const struct session *const *right = (const struct session *const *)b;

    return ((*left)->last_used > (*right)->last_used) - ((*left)->last_used < (*right)->last_used);
}

static void sessions_sort_by_use(struct sessions *sessions)
{
    struct session **order = mem_alloc(LIMIT_SESSIONS * sizeof(struct session *));
    unsigned count = 0;

    for (struct session *session = TAILQ_FIRST(&sessions->by_use); session != NULL;
         session = TAILQ_NEXT(session, by_use))
        order[count++] = session;
    qsort((void *)order, count, sizeof(struct session *), sessions_compare_use);
    for (unsigned i = 0; i < count; i++)
        sessions_make_newest(sessions, order[i]);
    free((void *)order);
}

int sessions_load(struct sessions **out, const struct map *map, MDB_txn *txn)
{
    struct sessions *sessions = mem_alloc(sizeof(*sessions));

    sessions->map = map;
    TAILQ_INIT(&sessions->by_use);
    buf_init(&sessions->detail, LIMIT_MESSAGE_BYTES);
    int error = sessions_load_all(sessions, txn);
    if (error == 0)
        sessions_sort_by_use(sessions);
    else
        sessions_free(&sessions);
    *out = sessions;
    return error;
}

/* ---- the rules ---- */

static int sessions_forget_oldest(struct sessions *sessions, MDB_txn *txn)
{
    struct session *session = TAILQ_FIRST(&sessions->by_use);

    int error = session_erase(sessions, session, txn);
    if (error != 0)
        return error;
    if (session->is_dirty)
        LIST_REMOVE(session, in_dirty);
    table_remove(&sessions->table, &session->entry);
    TAILQ_REMOVE(&sessions->by_use, session, by_use);
    session_free(session);
    return 0;
}

static void sessions_mark_dirty(struct sessions *sessions, struct session *session)
{
    if (session->is_dirty)
        return;
    session->is_dirty = true;
    session->stored_floor = session->floor;
    session->stored_last_used = session->last_used;
    LIST_INSERT_HEAD(&sessions->dirty, session, in_dirty);
}

static void sessions_use(struct sessions *sessions, struct session *session, uint64_t index,
                         uint64_t floor)
{
    sessions_mark_dirty(sessions, session);
    session->last_used = index;
    sessions_make_newest(sessions, session);
    sessions_raise_floor(sessions, session, floor);
}

static int sessions_open(struct sessions *sessions, MDB_txn *txn,
                         const struct session_origin *origin, struct session **out)
{
    if (sessions->table.count == LIMIT_SESSIONS) { /* rule 5 */
        int error = sessions_forget_oldest(sessions, txn);
        if (error != 0)
            return error;
    }
    *out = sessions_add(sessions, origin->session);
    (*out)->floor = origin->sequence; /* rule 3 */
    return 0;
}

static int sessions_answer(struct sessions *sessions, const struct session *session, MDB_txn *txn,
                           uint64_t sequence, uint64_t slot, struct session_result *result)
{
    result->index = session_slot_index(slot);
    result->error = session_slot_error(slot);
    result->detail = slice_of(NULL, 0);
    if (!session_slot_has_detail(slot))
        return 0;
    int error = session_read_detail(sessions, session, txn, sequence, result->index);
    result->detail = buf_slice(&sessions->detail);
    return error;
}

int sessions_judge(struct sessions *sessions, MDB_txn *txn, const struct session_origin *origin,
                   uint64_t index, bool opens, bool *is_new, struct session_result *result)
{
    struct session *session = sessions_find(sessions, origin->session);

    *is_new = false;
    *result = (struct session_result){.index = index};
    if (session == NULL && !opens) {
        result->error = E_SESSION_EXPIRED; /* rule 2 */
        return 0;
    }
    if (session == NULL) {
        int error = sessions_open(sessions, txn, origin, &session);
        if (error != 0)
            return error;
    }
    sessions_use(sessions, session, index, origin->floor);
    if (origin->sequence < session->floor) {
        result->error = E_OUTCOME_UNKNOWN; /* rule 3 */
        return 0;
    }
    if (origin->sequence - session->floor >= LIMIT_SESSION_WINDOW_AT(origin->level)) {
        result->error = E_BAD_COMMAND; /* rule 4 */
        return 0;
    }
    uint64_t slot = session_peek(session, origin->sequence);
    if (slot != 0) /* rule 1 */
        return sessions_answer(sessions, session, txn, origin->sequence, slot, result);
    *is_new = true;
    return 0;
}

void sessions_remember(struct sessions *sessions, const struct session_origin *origin,
                       const struct session_result *result)
{
    struct session *session = sessions_find(sessions, origin->session);

    CHECK(session != NULL && session->is_dirty && session->last_used == result->index);
    CHECK(session_peek(session, origin->sequence) == 0);
    sessions_set_slot(sessions, session, origin->sequence,
                      session_slot(result->index, result->error, result->detail.len > 0));
    session_encode(session, origin->sequence, result);
}

bool sessions_wait(const struct sessions *sessions, uint64_t session_id, uint64_t sequence)
{
    const struct session *session = sessions_find(sessions, session_id);

    return session != NULL && session_in_window(session, sequence) &&
           session_slot_error(session_peek(session, sequence)) == E_WAITING;
}

int sessions_finish(struct sessions *sessions, uint64_t session_id, uint64_t sequence,
                    const struct session_result *result)
{
    struct session *session = sessions_find(sessions, session_id);

    if (session == NULL || !session_in_window(session, sequence))
        return E_NOT_FOUND;
    const uint64_t slot = session_peek(session, sequence);
    if (slot != 0 && session_slot_error(slot) != E_WAITING)
        return E_EXISTS;
    sessions_mark_dirty(sessions, session);
    sessions_set_slot(sessions, session, sequence,
                      session_slot(result->index, result->error, result->detail.len > 0));
    session_encode(session, sequence, result);
    return 0;
}

int sessions_recall(struct sessions *sessions, MDB_txn *txn, uint64_t session_id, uint64_t sequence,
                    struct session_result *result)
{
    const struct session *session = sessions_find(sessions, session_id);

    if (session == NULL || !session_in_window(session, sequence))
        return E_NOT_FOUND;
    uint64_t slot = session_peek(session, sequence);
    if (slot == 0)
        return E_NOT_FOUND;
    return sessions_answer(sessions, session, txn, sequence, slot, result);
}

int sessions_recall_all(struct sessions *sessions, MDB_txn *txn, uint64_t session_id,
                        session_result_fn *visit, void *arg)
{
    const struct session *session = sessions_find(sessions, session_id);

    for (uint64_t i = 0; session != NULL && i < session->capacity; i++) {
        struct session_result result;
        uint64_t sequence = session->floor + i, slot = session_peek(session, sequence);
        if (slot == 0)
            continue;
        int error = sessions_answer(sessions, session, txn, sequence, slot, &result);
        if (error != 0)
            return error;
        visit(arg, sequence, &result);
    }
    return 0;
}
