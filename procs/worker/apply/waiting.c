/* waiting.c - the lines of waiters, and the leases of their sessions. */
#include "procs/worker/apply/waiting.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"
#include "shm/records/waiters.h"

#define WAITING_HEAD_BYTES 8
#define WAITING_SESSIONS_FIRST 16

/* The key of both databases: line and number, or session and sequence. */
static MDB_val waiting_key(uint8_t bytes[WAITER_KEY_BYTES], uint64_t first, uint64_t second)
{
    bytes_put_key_u64(bytes, first);
    bytes_put_key_u64(bytes + 8, second);
    return (MDB_val){WAITER_KEY_BYTES, bytes};
}

/* ---- sessions with waiters, in memory and in the map ---- */

static struct waiting_session *waiting_find(const struct waiting *waiting, uint64_t session)
{
    for (unsigned i = 0; i < waiting->session_count; i++) {
        if (waiting->sessions[i].session == session)
            return &waiting->sessions[i];
    }
    return NULL;
}

static void waiting_remember(struct waiting *waiting, uint64_t session, uint64_t renewed_ms)
{
    struct waiting_session *known = waiting_find(waiting, session);

    if (known != NULL) {
        known->renewed_ms = renewed_ms;
        return;
    }
    if (waiting->session_count == waiting->session_capacity)
        waiting->sessions = mem_grow(waiting->sessions, &waiting->session_capacity,
                                     sizeof(waiting->sessions[0]), WAITING_SESSIONS_FIRST);
    waiting->sessions[waiting->session_count++] = (struct waiting_session){session, renewed_ms};
}

static int waiting_store_renewal(struct waiting *waiting, const struct apply_context *context)
{
    uint8_t key_bytes[WAITING_HEAD_BYTES], bytes[8];
    MDB_val key = {sizeof(key_bytes), key_bytes}, stored = {sizeof(bytes), bytes};

    waiting_remember(waiting, context->session, context->stamp_ms);
    bytes_put_key_u64(key_bytes, context->session);
    bytes_put_u64(bytes, context->stamp_ms);
    return map_put(context->txn, waiting->waiting, &key, &stored, 0);
}

/* Call after removing a waiter of the session: with its last waiter, the session is removed too. */
static int waiting_forget_if_idle(struct waiting *waiting, MDB_txn *txn, uint64_t session)
{
    uint8_t bytes[WAITER_KEY_BYTES];
    MDB_val key = waiting_key(bytes, session, 0), stored;

    int error = key_seek(txn, waiting->waiting, MDB_SET_RANGE, &key, &stored);
    bool has_more = error == 0 && bytes_get_key_u64(key.mv_data) == session;
    if (has_more || (error != 0 && error != E_NOT_FOUND))
        return error;
    struct waiting_session *known = waiting_find(waiting, session);
    CHECK(known != NULL);
    *known = waiting->sessions[--waiting->session_count];
    MDB_val head = {WAITING_HEAD_BYTES, bytes};
    return map_delete(txn, waiting->waiting, &head);
}

/* Skips the waiters of each session, because a worker also loads after each rollback. */
int waiting_load(struct waiting *waiting, const struct map *map, MDB_txn *txn)
{
    uint8_t next[WAITING_HEAD_BYTES];
    MDB_val key, stored;

    waiting->waiters = map_database(map, MAP_WAITERS);
    waiting->waiting = map_database(map, MAP_WAITING);
    waiting->session_count = 0;
    int error = key_seek(txn, waiting->waiting, MDB_FIRST, &key, &stored);
    while (error == 0) {
        if (key.mv_size < WAITING_HEAD_BYTES)
            return E_CORRUPT;
        const uint64_t session = bytes_get_key_u64(key.mv_data);
        if (key.mv_size == WAITING_HEAD_BYTES && stored.mv_size == 8)
            waiting_remember(waiting, session, bytes_get_u64(stored.mv_data));
        if (session == UINT64_MAX)
            break;
        bytes_put_key_u64(next, session + 1);
        key = (MDB_val){sizeof(next), next};
        error = key_seek(txn, waiting->waiting, MDB_SET_RANGE, &key, &stored);
    }
    return error == E_NOT_FOUND ? 0 : error;
}

void waiting_free(struct waiting *waiting)
{
    free(waiting->sessions);
    *waiting = (struct waiting){0};
}

int waiting_renew(struct waiting *waiting, const struct apply_context *context,
                  struct worker_result *result)
{
    if (context->session == 0) {
        result->error = E_BAD_COMMAND;
        return 0;
    }
    if (waiting_find(waiting, context->session) == NULL)
        return 0;
    return waiting_store_renewal(waiting, context);
}

uint64_t waiting_lease_end_ms(const struct waiting *waiting)
{
    uint64_t end_ms = UINT64_MAX;

    for (unsigned i = 0; i < waiting->session_count; i++) {
        uint64_t own_ms = waiting->sessions[i].renewed_ms + QUEUE_WAIT_LEASE_MS;
        end_ms = own_ms < end_ms ? own_ms : end_ms;
    }
    return end_ms;
}

/* ---- lines ---- */

bool waiting_is_live(const struct waiting *waiting, const struct apply_context *context,
                     const struct waiter *waiter)
{
    const struct waiting_session *session = waiting_find(waiting, waiter->session);

    return waiter->deadline_ms > context->stamp_ms && session != NULL &&
           session->renewed_ms + QUEUE_WAIT_LEASE_MS > context->stamp_ms &&
           apply_waits(context, waiter->session, waiter->sequence);
}

/* Stores the current command as a waiter, with the place, deadline and params of this one. */
static int waiting_put(struct waiting *waiting, const struct apply_context *context,
                       const struct waiter *waiter, const struct scope *scope, struct slice key)
{
    uint8_t place[WAITER_KEY_BYTES + KEY_SCOPED_BYTES], by_session_bytes[WAITER_KEY_BYTES];
    uint8_t bytes[WAITER_HEAD_BYTES + WAITING_PARAMS_BYTES];
    MDB_val where = waiting_key(place, waiter->line, waiter->number);
    MDB_val by_session = waiting_key(by_session_bytes, context->session, context->sequence);
    MDB_val stored = {WAITER_HEAD_BYTES + waiter->params_len, bytes};

    bytes_put_u64(bytes, context->session);
    bytes_put_u64(bytes + 8, context->sequence);
    bytes_put_u64(bytes + 16, waiter->deadline_ms);
    memcpy(bytes + WAITER_HEAD_BYTES, waiter->params, waiter->params_len);
    int error = map_put(context->txn, waiting->waiters, &where, &stored, 0);
    if (error != 0)
        return error;
    stored.mv_size = WAITER_KEY_BYTES + key_scoped(place + WAITER_KEY_BYTES, scope, key);
    stored.mv_data = place;
    error = map_put(context->txn, waiting->waiting, &by_session, &stored, 0);
    return error != 0 ? error : waiting_store_renewal(waiting, context);
}

int waiting_add(struct waiting *waiting, const struct apply_context *context,
                const struct command *command, uint64_t line, uint64_t number, struct slice params)
{
    struct waiter waiter = {.line = line,
                            .number = number,
                            .deadline_ms = context->stamp_ms + command->wait_ms,
                            .params_len = params.len};

    CHECK(params.len <= WAITING_PARAMS_BYTES);
    if (params.len > 0)
        memcpy(waiter.params, params.data, params.len);
    return waiting_put(waiting, context, &waiter, &command->scope, command->key);
}

int waiting_from(const struct waiting *waiting, MDB_txn *txn, uint64_t line, uint64_t number,
                 struct waiter *out)
{
    uint8_t bytes[WAITER_KEY_BYTES];
    MDB_val key = waiting_key(bytes, line, number), stored;
    struct waiter_view view;

    int error = key_seek(txn, waiting->waiters, MDB_SET_RANGE, &key, &stored);
    if (error == 0 && bytes_get_key_u64(key.mv_data) != line)
        error = E_NOT_FOUND;
    if (error != 0)
        return error;
    if (waiter_view_of(&key, &stored, &view) != 0 || view.params.len > WAITING_PARAMS_BYTES)
        return E_CORRUPT;
    *out = (struct waiter){.line = line,
                           .number = view.number,
                           .session = view.session,
                           .sequence = view.sequence,
                           .deadline_ms = view.deadline_ms,
                           .params_len = view.params.len};
    memcpy(out->params, view.params.data, view.params.len);
    return 0;
}

int waiting_first(const struct waiting *waiting, MDB_txn *txn, uint64_t line, struct waiter *out)
{
    return waiting_from(waiting, txn, line, 0, out);
}

int waiting_remove(struct waiting *waiting, MDB_txn *txn, const struct waiter *waiter)
{
    uint8_t bytes[WAITER_KEY_BYTES], by_session_bytes[WAITER_KEY_BYTES];
    MDB_val where = waiting_key(bytes, waiter->line, waiter->number);
    MDB_val by_session = waiting_key(by_session_bytes, waiter->session, waiter->sequence);

    int error = map_delete(txn, waiting->waiters, &where);
    if (error == 0)
        error = map_delete(txn, waiting->waiting, &by_session);
    return error != 0 ? error : waiting_forget_if_idle(waiting, txn, waiter->session);
}

/* ---- by session ---- */

/* Removes the waiter that a record of the database "waiting" refers to. */
static int waiting_leave(struct waiting *waiting, MDB_txn *txn, const MDB_val *key,
                         const MDB_val *stored, struct waiting_place *place)
{
    const uint8_t *record = stored->mv_data;
    const size_t head_len = WAITER_KEY_BYTES + SCOPE_BYTES;

    if (key->mv_size != WAITER_KEY_BYTES || stored->mv_size <= head_len ||
        stored->mv_size > head_len + LIMIT_KEY_BYTES)
        return E_CORRUPT;
    int error = waiting_from(waiting, txn, bytes_get_key_u64(record), bytes_get_key_u64(record + 8),
                             &place->waiter);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    place->key_len = stored->mv_size - head_len;
    memcpy(place->scope.id, record + WAITER_KEY_BYTES, SCOPE_BYTES);
    memcpy(place->key, record + head_len, place->key_len);
    return waiting_remove(waiting, txn, &place->waiter);
}

int waiting_carry(struct waiting *waiting, const struct apply_context *context,
                  const struct command *command, struct worker_result *result, struct waiter *out)
{
    uint8_t bytes[WAITER_KEY_BYTES];
    MDB_val key = waiting_key(bytes, context->session, command->sequence), stored;
    struct waiting_place place;

    int found = mdb_get(context->txn, waiting->waiting, &key, &stored);
    result->error = found == 0 ? E_WAITING : E_NOT_FOUND;
    if (found != 0)
        return found == MDB_NOTFOUND ? 0 : map_error_unless_done("get", found);
    int error = waiting_leave(waiting, context->txn, &key, &stored, &place);
    if (error != 0)
        return error;
    *out = place.waiter;
    return waiting_put(waiting, context, out, &place.scope, slice_of(place.key, place.key_len));
}

/* A command cannot cancel itself, because it cannot set its own result. */
int waiting_cancel(struct waiting *waiting, const struct apply_context *context,
                   const struct command *command, struct worker_result *result,
                   struct waiting_place *place, bool *has_left)
{
    uint8_t bytes[WAITER_KEY_BYTES];
    MDB_val key = waiting_key(bytes, context->session, command->sequence), stored;

    *has_left = false;
    if (context->session == 0 || command->sequence == context->sequence) {
        result->error = E_BAD_COMMAND;
        return 0;
    }
    int found = mdb_get(context->txn, waiting->waiting, &key, &stored);
    *has_left = found == 0;
    if (found == 0)
        return waiting_leave(waiting, context->txn, &key, &stored, place);
    if (found != MDB_NOTFOUND)
        return map_error_unless_done("get", found);
    if (apply_finish(context, context->session, command->sequence, E_WAIT_OVER,
                     slice_of(NULL, 0)) != 0)
        result->error = E_NOT_FOUND;
    return 0;
}

/* Finds the first waiter of a session whose lease is over. Returns E_NOT_FOUND if there is none. */
static int waiting_find_dead(const struct apply_context *context, MDB_cursor *cursor, MDB_val *key,
                             MDB_val *stored)
{
    uint8_t bytes[WAITING_HEAD_BYTES];

    *key = (MDB_val){0, NULL};
    int found = mdb_cursor_get(cursor, key, stored, MDB_FIRST);
    while (found == 0) {
        if (key->mv_size != WAITING_HEAD_BYTES || stored->mv_size != 8)
            return E_CORRUPT;
        uint64_t session = bytes_get_key_u64(key->mv_data);
        if (bytes_get_u64(stored->mv_data) + QUEUE_WAIT_LEASE_MS <= context->stamp_ms) {
            found = mdb_cursor_get(cursor, key, stored, MDB_NEXT);
            return found == 0 && bytes_get_key_u64(key->mv_data) == session ? 0 : E_CORRUPT;
        }
        if (session == UINT64_MAX)
            return E_NOT_FOUND;
        bytes_put_key_u64(bytes, session + 1);
        *key = (MDB_val){sizeof(bytes), bytes};
        found = mdb_cursor_get(cursor, key, stored, MDB_SET_RANGE);
    }
    return found == MDB_NOTFOUND ? E_NOT_FOUND : map_error_unless_done("cursor", found);
}

int waiting_remove_dead(struct waiting *waiting, const struct apply_context *context,
                        struct waiting_place *place)
{
    MDB_cursor *cursor;
    MDB_val key, stored;

    if (waiting_lease_end_ms(waiting) > context->stamp_ms)
        return E_NOT_FOUND;
    int error =
        map_error_unless_done("cursor", mdb_cursor_open(context->txn, waiting->waiting, &cursor));
    if (error != 0)
        return error;
    error = waiting_find_dead(context, cursor, &key, &stored);
    mdb_cursor_close(cursor);
    return error != 0 ? error : waiting_leave(waiting, context->txn, &key, &stored, place);
}
