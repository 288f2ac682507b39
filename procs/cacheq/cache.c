/* cache.c - cache entries. An entry has expired when its deadline is at or before the stamp of the
 * log entry that reads it (I2, I8), whether it has been deleted from the map or not. */
#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "procs/cacheq/cacheq.h"
#include "procs/worker/prefix.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

/* ---- sizes ---- */

static uint64_t cache_cost(size_t key_len, size_t value_len)
{
    return key_len + value_len + CACHE_ENTRY_BYTES;
}

static uint64_t cache_cost_of(const MDB_val *key, const struct cache_view *view)
{
    return cache_cost(key->mv_size - SCOPE_BYTES, view->data.len);
}

/* ---- entries in the map ---- */

/* The record under a key, expired or not. */
struct cache_old {
    bool is_there;
    uint64_t due, deadline_ms, cost; /* 0 if there is none */
    struct slice data;               /* borrowed until the next write */
};

static int cache_look_up(const struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key,
                         struct cache_old *old)
{
    MDB_val wanted = *key, stored;
    struct cache_view view;

    *old = (struct cache_old){0};
    int found = mdb_get(txn, cacheq->cache, &wanted, &stored);
    if (found == MDB_NOTFOUND)
        return 0;
    int error = map_error_unless_done("get", found);
    if (error == 0)
        error = cache_view_of(&stored, &view);
    if (error == 0)
        *old = (struct cache_old){true, view.due, view.deadline_ms, cache_cost_of(key, &view),
                                  view.data};
    return error;
}

int cache_erase(struct cacheq *cacheq, MDB_cursor *cursor, const MDB_val *key, uint64_t *due)
{
    MDB_val where = *key, stored;
    struct cache_view view;

    int found = mdb_cursor_get(cursor, &where, &stored, MDB_SET);
    if (found == MDB_NOTFOUND)
        return E_NOT_FOUND;
    int error = map_error_unless_done("cursor", found);
    if (error == 0)
        error = cache_view_of(&stored, &view);
    if (error == 0)
        error = cacheq_give_back(cacheq, cache_cost_of(key, &view));
    if (error != 0)
        return error;
    *due = view.due;
    return map_delete_at(cursor);
}

int cache_remove(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t *due)
{
    MDB_cursor *cursor;

    *due = 0;
    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, cacheq->cache, &cursor));
    if (error != 0)
        return error;
    error = cache_erase(cacheq, cursor, key, due);
    mdb_cursor_close(cursor);
    if (error == E_NOT_FOUND)
        return 0;
    return error != 0 ? error : expiry_drop(cacheq, txn, *due, key);
}

int cache_changed(const struct worker_turn *turn, enum change_kind kind, const MDB_val *key,
                  struct slice value, uint64_t due)
{
    const uint8_t *bytes = key->mv_data;
    struct change change = {.of = CHANGE_OF_CACHE,
                            .kind = kind,
                            .key = slice_of(bytes + SCOPE_BYTES, key->mv_size - SCOPE_BYTES),
                            .value = value,
                            .deadline_ms = kind != CHANGE_DELETED ? cache_due_deadline_ms(due) : 0};

    memcpy(change.scope.id, bytes, SCOPE_BYTES);
    return worker_turn_changed(turn, &change);
}

static int cache_put(struct cacheq *cacheq, const struct worker_turn *turn,
                     const struct command *command, MDB_val *key)
{
    MDB_val stored = {CACHE_HEAD_BYTES + command->value.len, NULL};
    uint64_t due = cache_due(turn->stamp_ms + command->ttl_ms, turn->index);

    int error = map_put(turn->txn, cacheq->cache, key, &stored, MDB_RESERVE);
    if (error != 0)
        return error;
    uint8_t *bytes = stored.mv_data;
    bytes_put_u64(bytes, due);
    if (command->value.len > 0)
        memcpy(bytes + CACHE_HEAD_BYTES, command->value.data, command->value.len);
    cacheq->used_bytes += cache_cost(command->key.len, command->value.len);
    error = expiry_add(cacheq, turn->txn, due, key);
    return error != 0 ? error : cache_changed(turn, CHANGE_SET, key, command->value, due);
}

/* ---- the limit ---- */

/* Returns whether the write fits after removing the old entry. A write that does not need more
 * space always fits, because the limit may have been lowered. */
static bool cache_fits(const struct cacheq *cacheq, uint64_t cost, const struct cache_old *old,
                       uint64_t limit_bytes)
{
    return cost <= old->cost || cacheq->used_bytes - old->cost + cost <= limit_bytes;
}

/* Removes expired entries if that makes the write fit. The old entry may be one of them. */
static int cache_make_room(struct cacheq *cacheq, const struct worker_turn *turn,
                           const struct command *command, const MDB_val *key, struct cache_old *old,
                           bool *fits)
{
    uint64_t cost = cache_cost(command->key.len, command->value.len);
    unsigned removed = 0;

    *fits = cache_fits(cacheq, cost, old, command->limit_bytes);
    if (*fits || cost > command->limit_bytes)
        return 0;
    int error =
        expiry_remove_due(cacheq, turn, CACHE_FULL_EXPIRES, command->limit_bytes - cost, &removed);
    if (error == 0)
        error = cache_look_up(cacheq, turn->txn, key, old);
    *fits = error == 0 && cache_fits(cacheq, cost, old, command->limit_bytes);
    return error;
}

/* ---- commands ---- */

/* Decides whether to write, and may change what is written. live is NULL if the entry does not
 * exist or has expired. Returns 0, or the error of the command. */
typedef int cache_condition_fn(struct cacheq *cacheq, const struct worker_turn *turn,
                               struct command *command, const struct cache_old *live);

static int cache_replace(struct cacheq *cacheq, const struct worker_turn *turn,
                         const struct command *command, MDB_val *key, const struct cache_old *old)
{
    int error = cacheq_give_back(cacheq, old->cost);

    if (error == 0 && old->is_there)
        error = expiry_drop(cacheq, turn->txn, old->due, key);
    return error != 0 ? error : cache_put(cacheq, turn, command, key);
}

static int cache_write(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result,
                       cache_condition_fn *condition)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val key = {key_scoped(bytes, &command->scope, command->key), bytes};
    struct cache_old old;
    unsigned removed = 0;
    bool fits, has_swept;

    int error = expiry_remove_due(cacheq, turn, CACHE_WRITE_EXPIRES, 0, &removed);
    if (error == 0)
        error = cache_look_up(cacheq, turn->txn, &key, &old);
    if (error != 0)
        return error;
    bool is_live = old.is_there && old.deadline_ms > turn->stamp_ms;
    result->error = condition(cacheq, turn, command, is_live ? &old : NULL);
    if (result->error != 0)
        return 0;
    error = cacheq_limits_admit(cacheq, turn, command, result, &has_swept);
    if (error == 0 && has_swept)
        error = cache_look_up(cacheq, turn->txn, &key, &old);
    if (error != 0 || result->error != 0)
        return error;
    error = cache_make_room(cacheq, turn, command, &key, &old, &fits);
    if (error != 0 || fits)
        return error != 0 ? error : cache_replace(cacheq, turn, command, &key, &old);
    result->error = E_STORAGE_FULL;
    return 0;
}

static int cache_always(struct cacheq *cacheq, const struct worker_turn *turn,
                        struct command *command, const struct cache_old *live)
{
    (void)cacheq;
    (void)turn;
    (void)command;
    (void)live;
    return 0;
}

static int cache_if_absent(struct cacheq *cacheq, const struct worker_turn *turn,
                           struct command *command, const struct cache_old *live)
{
    (void)cacheq;
    (void)turn;
    (void)command;
    return live == NULL ? 0 : E_CONFLICT;
}

static int cache_if_equal(struct cacheq *cacheq, const struct worker_turn *turn,
                          struct command *command, const struct cache_old *live)
{
    (void)cacheq;
    if (live == NULL)
        return worker_turn_missing(turn);
    return slice_equal(live->data, command->expected) ? 0 : E_CONFLICT;
}

/* Makes the sum the value to write. An entry that exists keeps its deadline. */
static int cache_if_number(struct cacheq *cacheq, const struct worker_turn *turn,
                           struct command *command, const struct cache_old *live)
{
    int64_t number = 0;

    int error = live != NULL ? number_parse(live->data, &number) : 0;
    if (error == 0)
        error = number_bump(number, command->delta, command->operation == COMMAND_CACHE_BUMP_EXACT,
                            &number);
    if (error != 0)
        return error;
    if (live != NULL)
        command->ttl_ms = live->deadline_ms - turn->stamp_ms;
    command->value = number_format(number, cacheq->bumped + CACHE_BUMP_HEAD_BYTES);
    return 0;
}

static int cache_set(struct cacheq *cacheq, const struct worker_turn *turn, struct command *command,
                     struct worker_result *result)
{
    return cache_write(cacheq, turn, command, result, cache_always);
}

static int cache_setnx(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    return cache_write(cacheq, turn, command, result, cache_if_absent);
}

static int cache_cas(struct cacheq *cacheq, const struct worker_turn *turn, struct command *command,
                     struct worker_result *result)
{
    return cache_write(cacheq, turn, command, result, cache_if_equal);
}

static int cache_bump(struct cacheq *cacheq, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    int error = cache_write(cacheq, turn, command, result, cache_if_number);

    if (error != 0 || result->error != 0)
        return error;
    bytes_put_u64(cacheq->bumped, command->ttl_ms);
    result->detail = slice_of(cacheq->bumped, CACHE_BUMP_HEAD_BYTES + command->value.len);
    return 0;
}

/* The deadline is a part of the record, so the value is written again. */
static int cache_touch(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val key = {key_scoped(bytes, &command->scope, command->key), bytes};
    struct cache_old old;
    unsigned removed = 0;

    int error = expiry_remove_due(cacheq, turn, CACHE_WRITE_EXPIRES, 0, &removed);
    if (error == 0)
        error = cache_look_up(cacheq, turn->txn, &key, &old);
    if (error != 0)
        return error;
    if (old.deadline_ms <= turn->stamp_ms) {
        result->error = E_NOT_FOUND;
        return 0;
    }
    command->value = old.data;
    items_keep(cacheq, turn, &command->value);
    return cache_replace(cacheq, turn, command, &key, &old);
}

/* Implements prefix_remove_fn. */
static int cache_delete_key(void *arg, const struct worker_turn *turn,
                            const struct command *command, struct slice name, bool *was_live)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    const MDB_val key = {key_scoped(bytes, &command->scope, name), bytes};
    uint64_t due;

    int error = cache_remove(arg, turn->txn, &key, &due);
    *was_live = cache_due_deadline_ms(due) > turn->stamp_ms;
    if (error != 0 || due == 0)
        return error;
    return cache_changed(turn, *was_live ? CHANGE_DELETED : CHANGE_EXPIRED, &key, slice_of(NULL, 0),
                         due);
}

static int cache_delete(struct cacheq *cacheq, const struct worker_turn *turn,
                        struct command *command, struct worker_result *result)
{
    unsigned removed = 0;
    bool was_live;

    (void)result;
    int error = expiry_remove_due(cacheq, turn, CACHE_WRITE_EXPIRES, 0, &removed);
    return error != 0 ? error : cache_delete_key(cacheq, turn, command, command->key, &was_live);
}

static int cache_delete_prefix(struct cacheq *cacheq, const struct worker_turn *turn,
                               struct command *command, struct worker_result *result)
{
    return prefix_delete(turn, command, cacheq->cache, cache_delete_key, cacheq,
                         (uint8_t *)cacheq->number, result);
}

const struct cacheq_command cache_commands[] = {
    {COMMAND_CACHE_SET, cache_set},
    {COMMAND_CACHE_DELETE, cache_delete},
    {COMMAND_CACHE_SETNX, cache_setnx},
    {COMMAND_CACHE_CAS, cache_cas},
    {COMMAND_CACHE_BUMP, cache_bump},
    {COMMAND_CACHE_BUMP_EXACT, cache_bump},
    {COMMAND_CACHE_TOUCH, cache_touch},
    {COMMAND_CACHE_DELETE_PREFIX, cache_delete_prefix},
    {0, NULL},
};
