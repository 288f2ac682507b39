/* locks_records.c - reads and writes the record of a lock, and its record in lock_wakes. */
#include "procs/storage/locks_records.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_write.h"

#define LOCKS_LATE_MS 1000 /* if nobody waits, an expired lock is removed this much later */

/* ---- records ---- */

struct slice locks_holders(const struct storage *storage)
{
    return slice_of(storage->record.data + LOCK_HEAD_BYTES, storage->record.len - LOCK_HEAD_BYTES);
}

int locks_open(struct storage *storage, const struct apply_context *context,
               const struct scope *scope, struct slice key, struct lock *lock)
{
    static const uint8_t head[LOCK_HEAD_BYTES];
    struct lock_holder holder;

    *lock = (struct lock){.scope = scope, .key = key};
    buf_clear(&storage->record);
    CHECK(buf_append(&storage->record, head, sizeof(head)) == 0);
    int error = lock_get(context->txn, storage->locks, scope, key, &lock->view);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    lock->stored_wake_ms = lock->view.wake_ms;
    while (lock_holder_next(&lock->view.holders, &holder)) {
        if (holder.deadline_ms > context->stamp_ms)
            lock_holder_append(&storage->record, &holder);
        lock->is_given = lock->is_given || holder.fence == context->index;
    }
    return 0;
}

static MDB_val locks_wake_key(uint8_t bytes[LOCKS_WAKE_BYTES + KEY_SCOPED_BYTES], uint64_t wake_ms,
                              const struct lock *lock)
{
    bytes_put_key_u64(bytes, wake_ms);
    return (MDB_val){
        LOCKS_WAKE_BYTES + key_scoped(bytes + LOCKS_WAKE_BYTES, lock->scope, lock->key), bytes};
}

/* Changes the record in lock_wakes. 0: there is none. */
static int locks_set_wake(struct storage *storage, MDB_txn *txn, const struct lock *lock,
                          uint64_t wake_ms)
{
    uint8_t bytes[LOCKS_WAKE_BYTES + KEY_SCOPED_BYTES];
    MDB_val key = locks_wake_key(bytes, lock->stored_wake_ms, lock), nothing = {0, NULL};

    if (lock->stored_wake_ms == wake_ms)
        return 0;
    int error = lock->stored_wake_ms != 0 ? map_delete(txn, storage->lock_wakes, &key) : 0;
    if (error != 0 || wake_ms == 0)
        return error;
    if ((wake_ms & ~LOCK_NO_WAITER_BIT) < storage->lock_wake_ms)
        storage->lock_wake_ms = wake_ms & ~LOCK_NO_WAITER_BIT;
    key = locks_wake_key(bytes, wake_ms, lock);
    return map_put(txn, storage->lock_wakes, &key, &nothing, 0);
}

/* When the lock needs a LOCK_WAKE; 0: never, because nobody holds it or waits for it. */
static uint64_t locks_find_wake(const struct storage *storage, const struct apply_context *context,
                                const struct lock *lock)
{
    struct slice holders = locks_holders(storage);
    struct lock_holder holder;
    uint64_t wake_ms = UINT64_MAX;

    while (lock_holder_next(&holders, &holder))
        wake_ms = holder.deadline_ms < wake_ms ? holder.deadline_ms : wake_ms;
    if (lock->view.waiters > 0)
        return lock->is_due || wake_ms == UINT64_MAX ? context->stamp_ms + 1 : wake_ms;
    return wake_ms == UINT64_MAX ? 0 : (wake_ms + LOCKS_LATE_MS) | LOCK_NO_WAITER_BIT;
}

int locks_seek_wake(const struct storage *storage, MDB_txn *txn, uint64_t from, MDB_val *key,
                    uint64_t *wake_ms)
{
    uint8_t bytes[LOCKS_WAKE_BYTES];
    MDB_val nothing;

    *key = (MDB_val){sizeof(bytes), bytes};
    bytes_put_key_u64(bytes, from);
    int error = key_seek(txn, storage->lock_wakes, MDB_SET_RANGE, key, &nothing);
    if (error == 0)
        *wake_ms = bytes_get_key_u64(key->mv_data) & ~LOCK_NO_WAITER_BIT;
    return error;
}

int locks_load_wake(struct storage *storage, MDB_txn *txn)
{
    uint64_t waiter_ms = UINT64_MAX, no_waiter_ms = UINT64_MAX;
    MDB_val key;

    int error = locks_seek_wake(storage, txn, 0, &key, &waiter_ms);
    if (error == 0)
        error = locks_seek_wake(storage, txn, LOCK_NO_WAITER_BIT, &key, &no_waiter_ms);
    storage->lock_wake_ms = waiter_ms < no_waiter_ms ? waiter_ms : no_waiter_ms;
    return error == E_NOT_FOUND ? 0 : error;
}

int locks_save(struct storage *storage, const struct apply_context *context, struct lock *lock)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val key = {key_scoped(bytes, lock->scope, lock->key), bytes};

    lock->view.wake_ms = locks_find_wake(storage, context, lock);
    int error = locks_set_wake(storage, context->txn, lock, lock->view.wake_ms);
    if (error != 0)
        return error;
    if (lock->view.wake_ms == 0)
        return lock->stored_wake_ms != 0 ? map_delete(context->txn, storage->locks, &key) : 0;
    lock_head_put(storage->record.data, &lock->view);
    MDB_val stored = {storage->record.len, storage->record.data};
    return map_put(context->txn, storage->locks, &key, &stored, 0);
}

/* ---- holders ---- */

bool locks_has_capacity(const struct storage *storage, uint64_t limit)
{
    struct slice holders = locks_holders(storage);
    struct lock_holder holder;
    uint64_t count = 0;

    while (lock_holder_next(&holders, &holder)) {
        count++;
        limit = holder.limit < limit ? holder.limit : limit;
    }
    return count < limit;
}

bool locks_find_holder(const struct storage *storage, uint64_t fence, size_t *at,
                       struct lock_holder *out)
{
    struct slice holders = locks_holders(storage);

    *at = LOCK_HEAD_BYTES;
    while (lock_holder_next(&holders, out)) {
        if (out->fence == fence)
            return true;
        *at = storage->record.len - holders.len;
    }
    return false;
}

bool locks_find_first(const struct storage *storage, struct lock_holder *out)
{
    struct slice holders = locks_holders(storage);
    struct lock_holder holder;

    *out = (struct lock_holder){.deadline_ms = UINT64_MAX};
    while (lock_holder_next(&holders, &holder))
        *out = holder.deadline_ms < out->deadline_ms ? holder : *out;
    return out->deadline_ms != UINT64_MAX;
}
