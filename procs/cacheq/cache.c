/* cache.c - the commands of the cache. An entry has expired when its deadline is at or before the
 * stamp of the log entry that reads it (I2, I8), whether it has been deleted from the map or
 * not. */
#include <string.h>

#include "base/error.h"
#include "procs/cacheq/entries.h"
#include "procs/cacheq/state.h"
#include "procs/worker/number.h"
#include "procs/worker/part.h"
#include "procs/worker/prefix.h"

#define CACHE_ROUND_EXPIRES 16 /* between two checks whether the write fits */
#define CACHE_SEARCH_ENTRIES 16384

/* ---- the scope's quota, which expired entries must not use up -------------------------------- */

/* A search for expired entries among those of one scope. */
struct cache_search {
    uint64_t now_ms;
    unsigned left; /* entries that it may still read */
    bool has_found;
    size_t key_len;
    uint8_t key[LIMIT_KEY_BYTES]; /* that it found last */
};

static int cache_search_visit(struct slice key, const MDB_val *stored, void *arg)
{
    struct cache_search *scan = arg;
    struct cache_view view;

    if (scan->left == 0)
        return E_CLOSED;
    scan->left--;
    int error = key.len <= sizeof(scan->key) ? cache_view_of(stored, &view) : E_CORRUPT;
    if (error != 0 || view.deadline_ms > scan->now_ms)
        return error;
    scan->has_found = true;
    scan->key_len = key.len;
    memcpy(scan->key, key.data, key.len);
    return E_CLOSED;
}

/* Removes the scope's next expired entry. E_NOT_FOUND: the search is over. */
static int cache_expire_own(struct cacheq *cacheq, const struct worker_turn *turn,
                            const struct scope *scope, struct cache_search *scan)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    uint64_t due;

    scan->has_found = false;
    int error = key_scan(turn->txn, cacheq->cache, scope, slice_of(NULL, 0),
                         slice_of(scan->key, scan->key_len), cache_search_visit, scan);
    if (error != 0 || !scan->has_found)
        return error != 0 ? error : E_NOT_FOUND;
    const MDB_val key = {key_scoped(bytes, scope, slice_of(scan->key, scan->key_len)), bytes};
    error = entries_remove(cacheq, turn->txn, &key, &due);
    return error != 0 ? error : entries_changed(turn, CHANGE_EXPIRED, &key, slice_of(NULL, 0), due);
}

static int cache_ask_quota(const struct worker_turn *turn, const struct command *command,
                           struct worker_result *result)
{
    worker_result_clear(result);
    return usage_admit_put(turn, MAP_CACHE, command, CACHE_HEAD_BYTES + command->value.len, result);
}

/* Removes entries in the order of their deadlines until the write fits. Other scopes may have
 * millions that come first, so after some of them it searches the scope's own keys instead. */
static int cache_free_quota(struct cacheq *cacheq, const struct worker_turn *turn,
                            const struct command *command, struct worker_result *result)
{
    struct cache_search scan = {.now_ms = turn->stamp_ms, .left = CACHE_SEARCH_ENTRIES};
    unsigned removed = 0, wanted = 0;
    int error = 0;

    while (error == 0 && result->error != 0 && removed == wanted) {
        if (wanted < EXPIRE_STEP_ENTRIES) {
            wanted += CACHE_ROUND_EXPIRES;
            error = entries_expire(cacheq, turn, wanted, 0, &removed);
        } else {
            error = cache_expire_own(cacheq, turn, &command->scope, &scan);
        }
        if (error == 0)
            error = cache_ask_quota(turn, command, result);
    }
    return error == E_NOT_FOUND ? 0 : error;
}

/* Refuses a write to the cache unless its scope has quota left. If that takes the removal of
 * expired entries, it sets *has_swept. The command's own entry may be one of them. */
static int cache_admit(struct cacheq *cacheq, const struct worker_turn *turn,
                       const struct command *command, struct worker_result *result, bool *has_swept)
{
    int error = cache_ask_quota(turn, command, result);

    *has_swept = error == 0 && result->error != 0;
    return *has_swept ? cache_free_quota(cacheq, turn, command, result) : error;
}

/* ---- the limit of the cache ------------------------------------------------------------------ */

/* Returns whether the write fits after removing the old entry. A write that does not need more
 * space always fits, because the limit may have been lowered. */
static bool cache_fits(const struct cacheq *cacheq, uint64_t cost, const struct entries_record *old,
                       uint64_t limit_bytes)
{
    return cost <= old->cost || cacheq->used_bytes - old->cost + cost <= limit_bytes;
}

/* Removes expired entries if that makes the write fit. The old entry may be one of them. */
static int cache_make_room(struct cacheq *cacheq, const struct worker_turn *turn,
                           const struct command *command, const MDB_val *key,
                           struct entries_record *old, bool *fits)
{
    uint64_t cost = entries_cost(command->key.len, command->value.len);
    unsigned removed = 0;

    *fits = cache_fits(cacheq, cost, old, command->limit_bytes);
    if (*fits || cost > command->limit_bytes)
        return 0;
    int error =
        entries_expire(cacheq, turn, CACHE_FULL_EXPIRES, command->limit_bytes - cost, &removed);
    if (error == 0)
        error = entries_look_up(cacheq, turn->txn, key, old);
    *fits = error == 0 && cache_fits(cacheq, cost, old, command->limit_bytes);
    return error;
}

/* ---- commands -------------------------------------------------------------------------------- */

static bool cache_is_bump(const struct command *command)
{
    return command->operation == COMMAND_CACHE_BUMP ||
           command->operation == COMMAND_CACHE_BUMP_EXACT;
}

/* Returns the error of the command, or 0 if its value is to be written. live is NULL if the entry
 * does not exist or has expired. A bump makes the sum its value, and keeps a live entry's
 * deadline. */
static int cache_decide(const struct worker_turn *turn, struct command *command,
                        const struct entries_record *live, char sum[NUMBER_TEXT_BYTES])
{
    int64_t number = 0;

    if (command->operation == COMMAND_CACHE_SETNX)
        return live == NULL ? 0 : E_CONFLICT;
    if (command->operation == COMMAND_CACHE_CAS && live == NULL)
        return worker_turn_missing(turn);
    if (command->operation == COMMAND_CACHE_CAS)
        return slice_equal(live->data, command->expected) ? 0 : E_CONFLICT;
    if (!cache_is_bump(command))
        return 0;
    int error = live != NULL ? number_parse(live->data, &number) : 0;
    if (error == 0)
        error = number_bump(number, command->delta, command->operation == COMMAND_CACHE_BUMP_EXACT,
                            &number);
    if (error != 0)
        return error;
    if (live != NULL)
        command->ttl_ms = live->deadline_ms - turn->stamp_ms;
    command->value = number_format(number, sum);
    return 0;
}

static int cache_write(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val key = {key_scoped(bytes, &command->scope, command->key), bytes};
    char sum[NUMBER_TEXT_BYTES];
    struct entries_record old;
    unsigned removed = 0;
    bool fits, has_swept;

    int error = entries_expire(cacheq, turn, CACHE_WRITE_EXPIRES, 0, &removed);
    if (error == 0)
        error = entries_look_up(cacheq, turn->txn, &key, &old);
    if (error != 0)
        return error;
    bool is_live = old.is_there && old.deadline_ms > turn->stamp_ms;
    result->error = cache_decide(turn, command, is_live ? &old : NULL, sum);
    if (result->error != 0)
        return 0;
    error = cache_admit(cacheq, turn, command, result, &has_swept);
    if (error == 0 && has_swept)
        error = entries_look_up(cacheq, turn->txn, &key, &old);
    if (error != 0 || result->error != 0)
        return error;
    error = cache_make_room(cacheq, turn, command, &key, &old, &fits);
    if (error == 0 && !fits)
        result->error = E_STORAGE_FULL;
    if (error != 0 || !fits)
        return error;
    if (cache_is_bump(command)) {
        worker_result_add_u64(result, command->ttl_ms);
        worker_result_add(result, command->value);
    }
    return entries_replace(cacheq, turn, command, &key, &old);
}

/* The deadline is a part of the record, so the value is written again. */
static int cache_touch(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val key = {key_scoped(bytes, &command->scope, command->key), bytes};
    struct entries_record old;
    unsigned removed = 0;

    int error = entries_expire(cacheq, turn, CACHE_WRITE_EXPIRES, 0, &removed);
    if (error == 0)
        error = entries_look_up(cacheq, turn->txn, &key, &old);
    if (error != 0)
        return error;
    if (old.deadline_ms <= turn->stamp_ms) {
        result->error = E_NOT_FOUND;
        return 0;
    }
    command->value = old.data;
    worker_turn_move(turn, cacheq_empty_item(cacheq), &command->value);
    worker_turn_keeps(turn, QUEUE_MOVED_BYTES);
    return entries_replace(cacheq, turn, command, &key, &old);
}

/* Implements prefix_remove_fn. */
static int cache_delete_key(void *arg, const struct worker_turn *turn,
                            const struct command *command, struct slice name, bool *was_live)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    const MDB_val key = {key_scoped(bytes, &command->scope, name), bytes};
    uint64_t due;

    int error = entries_remove(arg, turn->txn, &key, &due);
    *was_live = cache_due_deadline_ms(due) > turn->stamp_ms;
    if (error != 0 || due == 0)
        return error;
    return entries_changed(turn, *was_live ? CHANGE_DELETED : CHANGE_EXPIRED, &key,
                           slice_of(NULL, 0), due);
}

static int cache_delete(struct cacheq *cacheq, const struct worker_turn *turn,
                        struct command *command, struct worker_result *result)
{
    unsigned removed = 0;
    bool was_live;

    (void)result;
    int error = entries_expire(cacheq, turn, CACHE_WRITE_EXPIRES, 0, &removed);
    return error != 0 ? error : cache_delete_key(cacheq, turn, command, command->key, &was_live);
}

static int cache_delete_prefix(struct cacheq *cacheq, const struct worker_turn *turn,
                               struct command *command, struct worker_result *result)
{
    return prefix_delete(turn, command, cacheq->cache, cache_delete_key, cacheq, result);
}

/* A read or a check of a transaction. */
static int cache_read(struct cacheq *cacheq, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    struct cache_view entry = {0};

    int error =
        cache_get(turn->txn, cacheq->cache, &command->scope, command->key, turn->stamp_ms, &entry);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    const struct part_found found = {entry.deadline_ms - turn->stamp_ms, entry.data};
    part_answer(turn, command, error == 0 ? &found : NULL, result);
    return 0;
}

const struct cacheq_command cache_commands[] = {
    {COMMAND_CACHE_SET, cache_write},
    {COMMAND_CACHE_DELETE, cache_delete},
    {COMMAND_CACHE_SETNX, cache_write},
    {COMMAND_CACHE_CAS, cache_write},
    {COMMAND_CACHE_BUMP, cache_write},
    {COMMAND_CACHE_BUMP_EXACT, cache_write},
    {COMMAND_CACHE_TOUCH, cache_touch},
    {COMMAND_CACHE_DELETE_PREFIX, cache_delete_prefix},
    {COMMAND_CACHE_GET, cache_read},
    {COMMAND_CACHE_CHECK, cache_read},
    {0, NULL},
};
