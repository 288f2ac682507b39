/* deleted_scopes.c - tombstones, and the steps that empty their scopes. */
#include "procs/worker/apply/deleted_scopes.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define SCOPES_RECORD_BYTES 32
#define SCOPES_PENDING_FIRST 8

struct scope_record {
    uint64_t index, stamp_ms, steps;
    bool is_empty;
};

/* ---- records ---- */

static int scopes_decode(const MDB_val *stored, struct scope_record *record)
{
    const uint8_t *bytes = stored->mv_data;

    if (stored->mv_size != SCOPES_RECORD_BYTES)
        return E_CORRUPT;
    record->index = bytes_get_u64(bytes);
    record->stamp_ms = bytes_get_u64(bytes + 8);
    record->steps = bytes_get_u64(bytes + 16);
    record->is_empty = bytes_get_u64(bytes + 24) != 0;
    return 0;
}

/* E_NOT_FOUND: the scope has no tombstone. */
static int scopes_get(const struct deleted_scopes *scopes, MDB_txn *txn, const struct scope *scope,
                      struct scope_record *record)
{
    MDB_val key = {SCOPE_BYTES, (void *)scope->id}, stored;

    int error = mdb_get(txn, scopes->database, &key, &stored);
    if (error == MDB_NOTFOUND)
        return E_NOT_FOUND;
    return error != 0 ? map_error_unless_done("get", error) : scopes_decode(&stored, record);
}

static int scopes_put(const struct deleted_scopes *scopes, MDB_txn *txn, const struct scope *scope,
                      const struct scope_record *record)
{
    uint8_t bytes[SCOPES_RECORD_BYTES];
    MDB_val key = {SCOPE_BYTES, (void *)scope->id}, stored = {sizeof(bytes), bytes};

    bytes_put_u64(bytes, record->index);
    bytes_put_u64(bytes + 8, record->stamp_ms);
    bytes_put_u64(bytes + 16, record->steps);
    bytes_put_u64(bytes + 24, record->is_empty ? 1 : 0);
    return map_put(txn, scopes->database, &key, &stored, 0);
}

/* ---- scopes that are not empty ---- */

static void scopes_push(struct deleted_scopes *scopes, const struct scope *scope, uint64_t steps)
{
    if (scopes->pending_count == scopes->pending_capacity) {
        scopes->pending_capacity =
            scopes->pending_capacity > 0 ? 2 * scopes->pending_capacity : SCOPES_PENDING_FIRST;
        scopes->pending =
            mem_resize(scopes->pending, scopes->pending_capacity * sizeof(scopes->pending[0]));
    }
    scopes->pending[scopes->pending_count++] =
        (struct deleted_scope){.scope = *scope, .steps = steps};
}

static struct deleted_scope *scopes_find_pending(const struct deleted_scopes *scopes,
                                                 const struct scope *scope)
{
    for (size_t i = 0; i < scopes->pending_count; i++) {
        if (memcmp(&scopes->pending[i].scope, scope, sizeof(*scope)) == 0)
            return &scopes->pending[i];
    }
    return NULL;
}

static void scopes_remove_pending(struct deleted_scopes *scopes, struct deleted_scope *pending)
{
    size_t at = (size_t)(pending - scopes->pending);

    scopes->pending_count--;
    memmove(pending, pending + 1, (scopes->pending_count - at) * sizeof(*pending));
}

static int scopes_load_pending(struct deleted_scopes *scopes, MDB_cursor *cursor)
{
    struct scope_record record;
    struct scope scope;
    MDB_val key, stored;

    int found = mdb_cursor_get(cursor, &key, &stored, MDB_FIRST);
    while (found == 0) {
        if (key.mv_size != SCOPE_BYTES || scopes_decode(&stored, &record) != 0)
            return E_CORRUPT;
        memcpy(scope.id, key.mv_data, SCOPE_BYTES);
        if (!record.is_empty)
            scopes_push(scopes, &scope, record.steps);
        found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT);
    }
    return found == MDB_NOTFOUND ? 0 : map_error_unless_done("cursor", found);
}

int deleted_scopes_load(struct deleted_scopes *scopes, const struct map *map, MDB_txn *txn,
                        deleted_scopes_remove_fn *remove, void *arg)
{
    MDB_cursor *cursor;

    *scopes = (struct deleted_scopes){
        .database = map_database(map, MAP_DELETED_SCOPES), .remove = remove, .arg = arg};
    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, scopes->database, &cursor));
    if (error != 0)
        return error;
    error = scopes_load_pending(scopes, cursor);
    mdb_cursor_close(cursor);
    return error;
}

void deleted_scopes_free(struct deleted_scopes *scopes)
{
    free(scopes->pending);
    *scopes = (struct deleted_scopes){0};
}

/* ---- commands ---- */

int deleted_scopes_check(struct deleted_scopes *scopes, MDB_txn *txn, const struct scope *scope)
{
    struct scope_record record;

    if (!scopes->has_checked || memcmp(&scopes->checked, scope, sizeof(*scope)) != 0) {
        int error = scopes_get(scopes, txn, scope, &record);
        if (error != 0 && error != E_NOT_FOUND)
            return error;
        scopes->has_checked = true;
        scopes->checked = *scope;
        scopes->checked_is_deleted = error == 0;
    }
    return scopes->checked_is_deleted ? E_SCOPE_GONE : 0;
}

int deleted_scopes_admit(struct deleted_scopes *scopes, const struct apply_context *context,
                         const struct command *command, struct worker_result *result)
{
    if (command_row((int)command->operation)->scope != COMMAND_SCOPE_LIVE)
        return 0;
    int error = deleted_scopes_check(scopes, context->txn, &command->scope);
    if (error != E_SCOPE_GONE)
        return error;
    result->error = error;
    return 0;
}

uint64_t deleted_scopes_next_step(const void *state, struct command *command)
{
    const struct deleted_scopes *scopes = state;

    if (scopes->pending_count == 0)
        return UINT64_MAX;
    *command = (struct command){.operation = COMMAND_SCOPE_PURGE,
                                .scope = scopes->pending[0].scope,
                                .step = scopes->pending[0].steps};
    return 0;
}

int deleted_scopes_add(struct deleted_scopes *scopes, MDB_txn *txn, const struct scope *scope,
                       uint64_t index, uint64_t stamp_ms)
{
    const struct scope_record fresh = {.index = index, .stamp_ms = stamp_ms};
    struct scope_record old;

    scopes->has_checked = false;
    int error = scopes_get(scopes, txn, scope, &old);
    if (error != E_NOT_FOUND)
        return error; /* the tombstone exists, and nothing was written since */
    error = scopes_put(scopes, txn, scope, &fresh);
    if (error == 0)
        scopes_push(scopes, scope, 0);
    return error;
}

static bool scopes_is_in(const MDB_val *key, const struct scope *scope)
{
    return key->mv_size >= SCOPE_BYTES && memcmp(key->mv_data, scope->id, SCOPE_BYTES) == 0;
}

/* Seeks the first key each time instead of moving on from a deleted one: LMDB's cursors have had
 * bugs there, and a step is short. */
static int scopes_remove_some(MDB_cursor *cursor, const struct scope *scope,
                              struct scope_purge *step, bool *is_empty)
{
    while (!scope_purge_is_over(step)) {
        MDB_val key = {SCOPE_BYTES, (void *)scope->id}, stored;
        int found = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
        *is_empty = found == MDB_NOTFOUND || (found == 0 && !scopes_is_in(&key, scope));
        if (*is_empty)
            return 0;
        if (found != 0)
            return map_error_unless_done("cursor", found);
        step->bytes += key.mv_size + stored.mv_size;
        int error = map_delete_at(cursor);
        if (error != 0)
            return error;
        step->removed++;
    }
    return 0;
}

int deleted_scopes_remove_keys(MDB_txn *txn, MDB_dbi database, const struct scope *scope,
                               struct scope_purge *step, bool *is_empty)
{
    MDB_cursor *cursor;

    *is_empty = false;
    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, database, &cursor));
    if (error != 0)
        return error;
    error = scopes_remove_some(cursor, scope, step, is_empty);
    mdb_cursor_close(cursor);
    return error;
}

static int scopes_do_step(struct deleted_scopes *scopes, MDB_txn *txn, const struct scope *scope,
                          struct scope_record *record, unsigned *removed)
{
    struct deleted_scope *pending = scopes_find_pending(scopes, scope);
    struct scope_purge step = {0};

    CHECK(pending != NULL);
    int error = scopes->remove(scopes->arg, txn, scope, &step, &record->is_empty);
    if (error != 0)
        return error;
    *removed = step.removed;
    record->steps++;
    scopes_remove_pending(scopes, pending);
    if (!record->is_empty) /* the other scopes have their turn first */
        scopes_push(scopes, scope, record->steps);
    return scopes_put(scopes, txn, scope, record);
}

int deleted_scopes_purge(struct deleted_scopes *scopes, MDB_txn *txn, const struct scope *scope,
                         uint64_t step, unsigned *removed)
{
    struct scope_record record = {0};

    *removed = 0;
    int error = scopes_get(scopes, txn, scope, &record);
    if (error != 0 || record.is_empty || record.steps != step)
        return error;
    return scopes_do_step(scopes, txn, scope, &record, removed);
}
