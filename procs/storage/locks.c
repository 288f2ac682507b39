/* locks.c - locks and semaphores: who holds them until when, and who waits for them.
 *
 * All times are stamps of the log, so every node decides alike when a lock ends. A fence is the
 * index of the entry that gave somebody the lock. So an entry gives a lock to one waiter at most;
 * if it can have another holder, the lock is due at once, and a LOCK_WAKE follows.
 *
 * Waiters are served in order (procs/worker/apply/waiting.h). An acquisition that does not wait
 * comes after them, too.
 *
 * An acquisition with an idempotency key (LOCK_ACQUIRE_IDEMPOTENT) is remembered as long as it
 * waits or holds the lock. A repeated one takes its place, or gets the same fence. Each copy
 * that gets the fence is a grant, and a gateway gives back those that reach no client. The holder
 * counts them, so the lock is released only when no client can know its fence. */
#include "procs/storage/locks.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/version.h"
#include "procs/storage/locks_records.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define LOCKS_WAITERS 8192   /* waiters per lock; further acquisitions do not wait: E_CONFLICT */
#define LOCKS_WAKE_STEPS 256 /* locks, and waiters, that a LOCK_WAKE handles */
#define LOCKS_WAKE_BYTES_MAX (1u << 20) /* size of their records; the last one may exceed it */
#define LOCKS_IDEMPOTENCY_KEY_BYTES (8 + IDEMPOTENCY_HASH_BYTES)
#define LOCKS_HOLDERS_BYTES                                                                        \
    (LIMIT_BATCH_ITEMS * (LOCK_HOLDER_BYTES + LOCK_OWNER_BYTES + LOCK_IDEMPOTENCY_BYTES))

static_assert(LOCK_PARAMS_BYTES + LOCK_IDEMPOTENCY_BYTES + LOCK_OWNER_BYTES <= WAITING_PARAMS_BYTES,
              "the parameters of a waiter fit");

/* The parameters of an acquisition. */
struct lock_params {
    uint64_t ttl_ms, limit;
    struct slice owner;     /* borrowed */
    size_t idempotency_len; /* 0: it has no idempotency key */
    uint8_t idempotency[LOCK_IDEMPOTENCY_BYTES];
};

/* The detail of a result: milliseconds (8 bytes), and perhaps an owner. */
struct lock_detail {
    uint8_t bytes[8 + LOCK_OWNER_BYTES];
};

static struct slice locks_detail(struct lock_detail *out, uint64_t ms, struct slice owner)
{
    bytes_put_u64(out->bytes, ms);
    if (owner.len > 0)
        memcpy(out->bytes + 8, owner.data, owner.len);
    return slice_of(out->bytes, 8 + owner.len);
}

/* The detail about the holder whose time ends first. Empty: nobody holds the lock. */
static struct slice locks_describe(const struct storage *storage,
                                   const struct apply_context *context, struct lock_detail *out)
{
    struct lock_holder first;

    if (!locks_find_first(storage, &first))
        return slice_of(NULL, 0);
    return locks_detail(out, first.deadline_ms - context->stamp_ms, first.owner);
}

/* ---- waiters ---- */

static struct lock_params locks_params(const struct command *command)
{
    struct lock_params params = {
        .ttl_ms = command->ttl_ms, .limit = command->count, .owner = command->owner};

    if (command->operation != COMMAND_LOCK_ACQUIRE_IDEMPOTENT)
        return params;
    params.idempotency_len = LOCK_IDEMPOTENCY_BYTES;
    memcpy(params.idempotency, command->idempotency_hash.data, IDEMPOTENCY_HASH_BYTES);
    bytes_put_u64(params.idempotency + IDEMPOTENCY_HASH_BYTES, command->body_hash);
    return params;
}

/* Reads the parameters of a waiter. */
static int locks_read_params(const uint8_t *params, size_t len, struct lock_params *out)
{
    const uint8_t *bytes = params + LOCK_PARAMS_BYTES;
    uint32_t limit = bytes_get_u32(params + 8);

    *out = (struct lock_params){
        .ttl_ms = bytes_get_u64(params),
        .limit = limit & ~LOCK_IDEMPOTENCY_BIT,
        .idempotency_len = (limit & LOCK_IDEMPOTENCY_BIT) != 0 ? LOCK_IDEMPOTENCY_BYTES : 0};
    if (len < LOCK_PARAMS_BYTES + out->idempotency_len)
        return E_CORRUPT;
    memcpy(out->idempotency, bytes, out->idempotency_len);
    out->owner =
        slice_of(bytes + out->idempotency_len, len - LOCK_PARAMS_BYTES - out->idempotency_len);
    return 0;
}

/* Returns the key of the record that finds a waiter by its idempotency key. It sorts last. */
static MDB_val locks_idempotency_key(uint8_t bytes[LOCKS_IDEMPOTENCY_KEY_BYTES], uint64_t line,
                                     const struct lock_params *params)
{
    bytes_put_key_u64(bytes, line | LOCK_IDEMPOTENCY_LINE_BIT);
    memcpy(bytes + sizeof(line), params->idempotency, IDEMPOTENCY_HASH_BYTES);
    return (MDB_val){LOCKS_IDEMPOTENCY_KEY_BYTES, bytes};
}

/* Call after a waiter has left its line. */
static int locks_forget_idempotency(struct storage *storage, MDB_txn *txn, uint64_t line,
                                    const struct lock_params *params)
{
    uint8_t bytes[LOCKS_IDEMPOTENCY_KEY_BYTES];
    MDB_val key = locks_idempotency_key(bytes, line, params);

    return params->idempotency_len > 0 ? map_delete_any(txn, storage->waiting.waiters, &key) : 0;
}

static void locks_give(struct storage *storage, const struct apply_context *context,
                       struct lock *lock, const struct lock_params *params)
{
    const bool counts_grants = params->idempotency_len > 0 && context->level >= LOCKS_GRANTS_LEVEL;
    const struct lock_holder holder = {.fence = context->index,
                                       .deadline_ms = context->stamp_ms + params->ttl_ms,
                                       .limit = (uint32_t)params->limit,
                                       .grants = counts_grants ? 1 : 0,
                                       .owner = params->owner,
                                       .idempotency =
                                           slice_of(params->idempotency, params->idempotency_len)};

    lock_holder_append(&storage->record, &holder);
    lock->is_given = true;
}

/* Gives the lock to the first live waiter, if it has capacity, and drops the dead ones before. */
static int locks_serve(struct storage *storage, const struct apply_context *context,
                       struct lock *lock)
{
    lock->is_due = false;
    while (lock->view.waiters > 0) {
        struct waiter waiter;
        struct lock_params params;
        struct lock_detail bytes;
        int error = waiting_first(&storage->waiting, context->txn, lock->view.line, &waiter);
        if (error == 0)
            error = locks_read_params(waiter.params, waiter.params_len, &params);
        if (error != 0)
            return error == E_NOT_FOUND ? E_CORRUPT : error;
        bool is_live = waiting_is_live(&storage->waiting, context, &waiter);
        if (is_live && (lock->is_given || !locks_has_capacity(storage, params.limit))) {
            lock->is_due = locks_has_capacity(storage, params.limit);
            return 0;
        }
        error = waiting_remove(&storage->waiting, context->txn, &waiter);
        if (error == 0)
            error = locks_forget_idempotency(storage, context->txn, waiter.line, &params);
        if (error != 0)
            return error;
        lock->view.waiters--;
        if (is_live)
            locks_give(storage, context, lock, &params);
        const struct slice detail = is_live ? locks_detail(&bytes, params.ttl_ms, slice_of(NULL, 0))
                                            : locks_describe(storage, context, &bytes);
        if (detail.len > 0)
            lock->served_ms = bytes_get_u64(detail.data);
        (void)apply_finish(context, waiter.session, waiter.sequence, is_live ? 0 : E_WAIT_OVER,
                           detail);
    }
    return 0;
}

/* Adds the current acquisition to the lock's line, at this number. */
static int locks_wait(struct storage *storage, const struct apply_context *context,
                      const struct command *command, const struct lock *lock, uint64_t number)
{
    const struct lock_params params = locks_params(command);
    uint8_t bytes[LOCK_PARAMS_BYTES + LOCK_IDEMPOTENCY_BYTES + LOCK_OWNER_BYTES];
    uint8_t *at = bytes + LOCK_PARAMS_BYTES;

    bytes_put_u64(bytes, params.ttl_ms);
    bytes_put_u32(bytes + 8,
                  (uint32_t)params.limit | (params.idempotency_len > 0 ? LOCK_IDEMPOTENCY_BIT : 0));
    memcpy(at, params.idempotency, params.idempotency_len);
    at += params.idempotency_len;
    if (params.owner.len > 0)
        memcpy(at, params.owner.data, params.owner.len);
    at += params.owner.len;
    int error = waiting_add(&storage->waiting, context, command, lock->view.line, number,
                            slice_of(bytes, (size_t)(at - bytes)));
    if (error != 0 || params.idempotency_len == 0)
        return error;
    uint8_t key_bytes[LOCKS_IDEMPOTENCY_KEY_BYTES], number_bytes[sizeof(number)];
    MDB_val key = locks_idempotency_key(key_bytes, lock->view.line, &params);
    MDB_val stored = {sizeof(number_bytes), number_bytes};
    bytes_put_u64(number_bytes, number);
    return map_put(context->txn, storage->waiting.waiters, &key, &stored, 0);
}

/* A waiter has left the line: ends its wait, and serves those after it. If there is a result, it
 * gets the same detail as the waiter. */
static int locks_end_wait(struct storage *storage, const struct apply_context *context,
                          const struct waiting_place *place, struct worker_result *result)
{
    struct lock_detail bytes;
    struct lock_params params;
    struct lock lock;

    int error = locks_read_params(place->waiter.params, place->waiter.params_len, &params);
    if (error == 0)
        error = locks_forget_idempotency(storage, context->txn, place->waiter.line, &params);
    if (error == 0)
        error = locks_open(storage, context, &place->scope, slice_of(place->key, place->key_len),
                           &lock);
    if (error != 0)
        return error;
    if (lock.view.waiters == 0)
        return E_CORRUPT;
    lock.view.waiters--;
    error = locks_serve(storage, context, &lock);
    if (error != 0)
        return error;
    const struct slice detail = locks_describe(storage, context, &bytes);
    if (result != NULL)
        worker_result_add(result, detail);
    (void)apply_finish(context, place->waiter.session, place->waiter.sequence, E_WAIT_OVER, detail);
    return locks_save(storage, context, &lock);
}

/* ---- repeated acquisitions ---- */

/* Whether this is the same idempotency key. Sets *error if it came with another body. */
static bool locks_is_same(const struct lock_params *params, struct slice idempotency, int *error)
{
    if (params->idempotency_len == 0 || idempotency.len == 0 ||
        memcmp(params->idempotency, idempotency.data, IDEMPOTENCY_HASH_BYTES) != 0)
        return false;
    *error = memcmp(params->idempotency, idempotency.data, LOCK_IDEMPOTENCY_BYTES) == 0
                 ? 0
                 : E_KEY_REUSED;
    return true;
}

/* If the first acquisition holds the lock, its fence is the result. */
static bool locks_repeat_holder(struct storage *storage, const struct apply_context *context,
                                const struct lock_params *params, struct worker_result *result)
{
    struct slice holders = locks_holders(storage);
    struct lock_holder holder;
    struct lock_detail bytes;

    for (size_t at = LOCK_HEAD_BYTES; lock_holder_next(&holders, &holder);
         at = storage->record.len - holders.len) {
        if (!locks_is_same(params, holder.idempotency, &result->error))
            continue;
        if (result->error != 0)
            return true;
        if (holder.grants > 0)
            holder.grants++; /* an overflow ends the counting */
        lock_holder_put(storage->record.data + at, &holder);
        const struct replay replay = {
            .index = holder.fence,
            .detail =
                locks_detail(&bytes, holder.deadline_ms - context->stamp_ms, slice_of(NULL, 0))};
        replay_encode(&result->detail, &replay);
        result->error = E_REPLAYED;
        return true;
    }
    return false;
}

/* If the first acquisition waits, this one takes its place, and the first one ends. */
static int locks_repeat_waiter(struct storage *storage, const struct apply_context *context,
                               const struct command *command, const struct lock *lock,
                               struct worker_result *result, bool *is_done)
{
    const struct lock_params params = locks_params(command);
    uint8_t bytes[LOCKS_IDEMPOTENCY_KEY_BYTES];
    MDB_val key = locks_idempotency_key(bytes, lock->view.line, &params), stored;
    struct waiter waiter;
    struct lock_params other;

    *is_done = false;
    if (params.idempotency_len == 0 || command->wait_ms == 0 || context->session == 0 ||
        lock->view.waiters == 0)
        return 0;
    int found = mdb_get(context->txn, storage->waiting.waiters, &key, &stored);
    if (found != 0)
        return found == MDB_NOTFOUND ? 0 : map_error_unless_done("get", found);
    int error = waiting_from(&storage->waiting, context->txn, lock->view.line,
                             bytes_get_u64(stored.mv_data), &waiter);
    if (error == 0)
        error = locks_read_params(waiter.params, waiter.params_len, &other);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    *is_done =
        locks_is_same(&params, slice_of(other.idempotency, other.idempotency_len), &result->error);
    if (!*is_done || result->error != 0)
        return *is_done ? 0 : E_CORRUPT;
    error = waiting_remove(&storage->waiting, context->txn, &waiter);
    if (error != 0)
        return error;
    (void)apply_finish(context, waiter.session, waiter.sequence, E_CONFLICT, slice_of(NULL, 0));
    result->error = E_WAITING;
    return locks_wait(storage, context, command, lock, waiter.number);
}

/* ---- commands ---- */

/* An acquisition that repeats no other one gets the lock, waits for it, or is refused. */
static int locks_enter(struct storage *storage, const struct apply_context *context,
                       const struct command *command, struct lock *lock,
                       struct worker_result *result)
{
    const struct lock_params params = locks_params(command);
    const size_t len =
        storage->record.len + LOCK_HOLDER_BYTES + params.owner.len + params.idempotency_len;
    bool is_free =
        !lock->is_given && lock->view.waiters == 0 && locks_has_capacity(storage, params.limit);
    bool may_wait =
        command->wait_ms > 0 && context->session != 0 && lock->view.waiters < LOCKS_WAITERS;

    if (!is_free && !may_wait) {
        struct lock_detail bytes;
        result->error = E_CONFLICT;
        worker_result_add(result, locks_describe(storage, context, &bytes));
        return 0;
    }
    int error = usage_admit_put(context, MAP_LOCKS, command, len, result);
    if (error != 0 || result->error != 0)
        return error;
    if (is_free) {
        locks_give(storage, context, lock, &params);
        worker_result_add_u64(result, params.ttl_ms);
        return 0;
    }
    result->error = E_WAITING;
    if (lock->view.waiters++ == 0) {
        lock->view.line = context->index;
        lock->is_due = locks_has_capacity(storage, params.limit); /* another waiter was served */
    }
    return locks_wait(storage, context, command, lock, context->index);
}

static int locks_acquire(struct storage *storage, const struct apply_context *context,
                         struct command *command, struct worker_result *result)
{
    const struct lock_params params = locks_params(command);
    struct lock lock;
    bool is_done = false;

    int error = locks_open(storage, context, &command->scope, command->key, &lock);
    if (error == 0)
        error = locks_serve(storage, context, &lock);
    if (error == 0 && !locks_repeat_holder(storage, context, &params, result))
        error = locks_repeat_waiter(storage, context, command, &lock, result, &is_done);
    if (error == 0 && !is_done && result->error == 0)
        error = locks_enter(storage, context, command, &lock, result);
    return error != 0 ? error : locks_save(storage, context, &lock);
}

static int locks_renew(struct storage *storage, const struct apply_context *context,
                       struct command *command, struct worker_result *result)
{
    struct lock_holder holder;
    struct lock lock;
    size_t at;

    int error = locks_open(storage, context, &command->scope, command->key, &lock);
    if (error != 0)
        return error;
    if (!locks_find_holder(storage, command->fence, &at, &holder)) {
        result->error = E_LOCK_LOST;
        return 0;
    }
    holder.deadline_ms = context->stamp_ms + command->ttl_ms;
    holder.grants = 0; /* somebody knows the fence, if only from a read */
    lock_holder_put(storage->record.data + at, &holder);
    error = locks_serve(storage, context, &lock);
    /* Below level 3, the result is the time of a waiter that this entry served, if there is one.
     * That is a bug of earlier releases, but the state hash covers it. */
    const bool is_own = context->level >= LOCKS_OWN_TTL_LEVEL || lock.served_ms == 0;
    worker_result_add_u64(result, is_own ? command->ttl_ms : lock.served_ms);
    return error != 0 ? error : locks_save(storage, context, &lock);
}

/* Also applies LOCK_GIVE_BACK, which releases only with the last grant. */
static int locks_release(struct storage *storage, const struct apply_context *context,
                         struct command *command, struct worker_result *result)
{
    struct lock_holder holder;
    struct lock lock;
    size_t at;

    int error = locks_open(storage, context, &command->scope, command->key, &lock);
    if (error != 0)
        return error;
    if (!locks_find_holder(storage, command->fence, &at, &holder)) {
        result->error = E_LOCK_LOST;
        return 0;
    }
    if (command->operation == COMMAND_LOCK_RELEASE || holder.grants == 1) {
        size_t end = at + LOCK_HOLDER_BYTES + holder.owner.len + holder.idempotency.len;
        memmove(storage->record.data + at, storage->record.data + end, storage->record.len - end);
        storage->record.len -= end - at;
    } else if (holder.grants > 1) {
        holder.grants--;
        lock_holder_put(storage->record.data + at, &holder);
    }
    error = locks_serve(storage, context, &lock);
    return error != 0 ? error : locks_save(storage, context, &lock);
}

static int locks_check(struct storage *storage, const struct apply_context *context,
                       struct command *command, struct worker_result *result)
{
    struct lock_holder holder;
    struct lock lock;
    size_t at;

    int error = locks_open(storage, context, &command->scope, command->key, &lock);
    if (error == 0 && !locks_find_holder(storage, command->fence, &at, &holder))
        result->error = E_LOCK_LOST;
    return error;
}

static int locks_wait_carry(struct storage *storage, const struct apply_context *context,
                            struct command *command, struct worker_result *result)
{
    struct waiter waiter;

    return waiting_carry(&storage->waiting, context, command, result, &waiter);
}

static int locks_cancel(struct storage *storage, const struct apply_context *context,
                        struct command *command, struct worker_result *result)
{
    struct waiting_place place;
    bool has_left;

    int error = waiting_cancel(&storage->waiting, context, command, result, &place, &has_left);
    if (error != 0 || !has_left)
        return error;
    return locks_end_wait(storage, context, &place, result);
}

static int locks_wait_renew(struct storage *storage, const struct apply_context *context,
                            struct command *, struct worker_result *result)
{
    return waiting_renew(&storage->waiting, context, result);
}

/* ---- what is due ---- */

/* Handles the first lock that is due, from this record of lock_wakes on. Returns E_NOT_FOUND if
 * there is none. */
static int locks_wake_first(struct storage *storage, const struct apply_context *context,
                            uint64_t from)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    uint64_t wake_ms;
    struct scope scope;
    struct lock lock;
    MDB_val key;

    int error = locks_seek_wake(storage, context->txn, from, &key, &wake_ms);
    if (error != 0 || wake_ms > context->stamp_ms)
        return error != 0 ? error : E_NOT_FOUND;
    if (key.mv_size <= LOCKS_WAKE_BYTES + SCOPE_BYTES ||
        key.mv_size > LOCKS_WAKE_BYTES + KEY_SCOPED_BYTES)
        return E_CORRUPT;
    memcpy(bytes, (const uint8_t *)key.mv_data + LOCKS_WAKE_BYTES, key.mv_size - LOCKS_WAKE_BYTES);
    memcpy(scope.id, bytes, SCOPE_BYTES);
    error = locks_open(storage, context, &scope,
                       slice_of(bytes + SCOPE_BYTES, key.mv_size - LOCKS_WAKE_BYTES - SCOPE_BYTES),
                       &lock);
    if (error == 0)
        error = locks_serve(storage, context, &lock);
    return error != 0 ? error : locks_save(storage, context, &lock);
}

static int locks_wake_some(struct storage *storage, const struct apply_context *context,
                           uint64_t from, unsigned *locks)
{
    size_t bytes = 0;
    int error = 0;

    while (error == 0 && *locks < LOCKS_WAKE_STEPS && bytes < LOCKS_WAKE_BYTES_MAX) {
        error = locks_wake_first(storage, context, from);
        *locks += error == 0;
        bytes += storage->record.len;
    }
    return error == E_NOT_FOUND ? 0 : error;
}

/* Handles the locks that have waiters first, then those that only have to be removed. */
static int locks_wake(struct storage *storage, const struct apply_context *context,
                      struct command *, struct worker_result *result)
{
    struct waiting_place place;
    unsigned locks = 0, waiters = 0;

    storage->lock_wakings++;
    int error = locks_wake_some(storage, context, 0, &locks);
    if (error == 0)
        error = locks_wake_some(storage, context, LOCK_NO_WAITER_BIT, &locks);
    if (error == 0)
        error = locks_load_wake(storage, context->txn);
    while (error == 0 && waiters < LOCKS_WAKE_STEPS) {
        error = waiting_remove_dead(&storage->waiting, context, &place);
        if (error == 0)
            error = locks_end_wait(storage, context, &place, NULL);
        waiters += error == 0;
    }
    worker_result_add_text(result, (int64_t)locks + waiters);
    return error == E_NOT_FOUND ? 0 : error;
}

/* ---- deleted scopes ---- */

/* Removes a lock and its waiters, as far as the step allows. */
static int locks_remove(struct storage *storage, struct lock *lock, struct scope_purge *step)
{
    const struct apply_context *context = storage->purge;
    struct lock_params params;
    struct waiter waiter;

    while (lock->view.waiters > 0 && !scope_purge_is_over(step)) {
        int error = waiting_first(&storage->waiting, context->txn, lock->view.line, &waiter);
        if (error == 0)
            error = waiting_remove(&storage->waiting, context->txn, &waiter);
        if (error == 0)
            error = locks_read_params(waiter.params, waiter.params_len, &params);
        if (error == 0)
            error = locks_forget_idempotency(storage, context->txn, waiter.line, &params);
        if (error != 0)
            return error == E_NOT_FOUND ? E_CORRUPT : error;
        (void)apply_finish(context, waiter.session, waiter.sequence, E_SCOPE_GONE,
                           slice_of(NULL, 0));
        lock->view.waiters--;
        step->removed++;
    }
    step->removed++;
    step->bytes += storage->record.len;
    storage->record.len = LOCK_HEAD_BYTES;
    return locks_save(storage, context, lock);
}

int locks_remove_some(struct storage *storage, MDB_txn *txn, const struct scope *scope,
                      struct scope_purge *step, bool *is_empty)
{
    int error = 0;

    *is_empty = false;
    while (error == 0 && !scope_purge_is_over(step)) {
        MDB_val key = {SCOPE_BYTES, (void *)scope->id}, stored;
        uint8_t bytes[LIMIT_KEY_BYTES];
        struct lock lock;
        error = key_seek(txn, storage->locks, MDB_SET_RANGE, &key, &stored);
        *is_empty = error == E_NOT_FOUND ||
                    (error == 0 && memcmp(key.mv_data, scope->id, SCOPE_BYTES) != 0);
        if (*is_empty)
            return 0;
        if (error != 0 || key.mv_size > KEY_SCOPED_BYTES)
            return error != 0 ? error : E_CORRUPT;
        const size_t key_len = key.mv_size - SCOPE_BYTES;
        memcpy(bytes, (const uint8_t *)key.mv_data + SCOPE_BYTES, key_len);
        error = locks_open(storage, storage->purge, scope, slice_of(bytes, key_len), &lock);
        if (error == 0)
            error = locks_remove(storage, &lock, step);
    }
    return error;
}

int locks_load(struct storage *storage, const struct map *map, MDB_txn *txn)
{
    storage->locks = map_database(map, MAP_LOCKS);
    storage->lock_wakes = map_database(map, MAP_LOCK_WAKES);
    buf_init(&storage->record, LOCK_HEAD_BYTES + LOCKS_HOLDERS_BYTES);
    return locks_rewind(storage, map, txn);
}

int locks_rewind(struct storage *storage, const struct map *map, MDB_txn *txn)
{
    int error = locks_load_wake(storage, txn);
    return error != 0 ? error : waiting_load(&storage->waiting, map, txn);
}

const struct storage_command locks_commands[] = {
    {COMMAND_LOCK_ACQUIRE, locks_acquire},
    {COMMAND_LOCK_ACQUIRE_IDEMPOTENT, locks_acquire},
    {COMMAND_LOCK_RENEW, locks_renew},
    {COMMAND_LOCK_RELEASE, locks_release},
    {COMMAND_LOCK_CANCEL, locks_cancel},
    {COMMAND_LOCK_WAIT_CARRY, locks_wait_carry},
    {COMMAND_LOCK_WAIT_RENEW, locks_wait_renew},
    {COMMAND_LOCK_WAKE, locks_wake},
    {COMMAND_LOCK_CHECK, locks_check},
    {COMMAND_LOCK_GIVE_BACK, locks_release},
    {0, NULL},
};
