/* locks.c - encodes and decodes the record of a lock and its holders. */
#include "shm/records/locks.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"

static int lock_view_of(const MDB_val *stored, struct lock_view *out)
{
    const uint8_t *bytes = stored->mv_data;

    if (stored->mv_size < LOCK_HEAD_BYTES)
        return E_CORRUPT;
    *out = (struct lock_view){
        .wake_ms = bytes_get_u64(bytes),
        .line = bytes_get_u64(bytes + 8),
        .waiters = bytes_get_u64(bytes + 16),
        .holders = slice_of(bytes + LOCK_HEAD_BYTES, stored->mv_size - LOCK_HEAD_BYTES),
    };
    return 0;
}

int lock_get(MDB_txn *txn, MDB_dbi locks, const struct scope *scope, struct slice key,
             struct lock_view *out)
{
    MDB_val stored;

    int error = key_find(txn, locks, scope, key, &stored);
    return error != 0 ? error : lock_view_of(&stored, out);
}

struct lock_walk {
    lock_visit_fn *visit;
    void *arg;
};

static int lock_walk_visit(struct slice key, const MDB_val *stored, void *arg)
{
    const struct lock_walk *walk = arg;
    struct lock_view lock;

    int error = lock_view_of(stored, &lock);
    if (error != 0)
        return error;
    return walk->visit(key, &lock, walk->arg) ? 0 : E_CLOSED;
}

int lock_scan(MDB_txn *txn, MDB_dbi locks, const struct scope *scope, const struct key_range *range,
              lock_visit_fn *visit, void *arg)
{
    struct lock_walk walk = {visit, arg};

    return key_scan_range(txn, locks, scope, range, lock_walk_visit, &walk);
}

struct slice lock_waiter_owner(struct slice params)
{
    const struct slice head = slice_cut(&params, LOCK_PARAMS_BYTES);

    if (head.len == LOCK_PARAMS_BYTES &&
        (bytes_get_u32((const uint8_t *)head.data + 8) & LOCK_IDEMPOTENCY_BIT) != 0)
        slice_cut(&params, LOCK_IDEMPOTENCY_BYTES);
    return params;
}

bool lock_holder_next(struct slice *holders, struct lock_holder *out)
{
    const uint8_t *bytes = holders->data;

    if (holders->len < LOCK_HOLDER_BYTES)
        return false;
    uint32_t limit = bytes_get_u32(bytes + 16);
    uint32_t owner_len_and_grants = bytes_get_u32(bytes + 20);
    size_t owner_len = owner_len_and_grants & UINT16_MAX;
    size_t idempotency_len = (limit & LOCK_IDEMPOTENCY_BIT) != 0 ? LOCK_IDEMPOTENCY_BYTES : 0;
    if (owner_len + idempotency_len > holders->len - LOCK_HOLDER_BYTES)
        return false;
    *out = (struct lock_holder){
        .fence = bytes_get_u64(bytes),
        .deadline_ms = bytes_get_u64(bytes + 8),
        .limit = limit & ~LOCK_IDEMPOTENCY_BIT,
        .grants = (uint16_t)(owner_len_and_grants >> 16),
        .owner = slice_of(bytes + LOCK_HOLDER_BYTES, owner_len),
        .idempotency = slice_of(bytes + LOCK_HOLDER_BYTES + owner_len, idempotency_len)};
    const size_t len = LOCK_HOLDER_BYTES + owner_len + idempotency_len;
    *holders = slice_of(bytes + len, holders->len - len);
    return true;
}

void lock_head_put(uint8_t out[LOCK_HEAD_BYTES], const struct lock_view *lock)
{
    bytes_put_u64(out, lock->wake_ms);
    bytes_put_u64(out + 8, lock->line);
    bytes_put_u64(out + 16, lock->waiters);
}

void lock_holder_put(uint8_t out[LOCK_HOLDER_BYTES], const struct lock_holder *holder)
{
    bytes_put_u64(out, holder->fence);
    bytes_put_u64(out + 8, holder->deadline_ms);
    bytes_put_u32(out + 16,
                  holder->limit | (holder->idempotency.len > 0 ? LOCK_IDEMPOTENCY_BIT : 0));
    bytes_put_u32(out + 20, (uint32_t)holder->owner.len | (uint32_t)holder->grants << 16);
}

void lock_holder_append(struct buf *out, const struct lock_holder *holder)
{
    uint8_t head[LOCK_HOLDER_BYTES];

    lock_holder_put(head, holder);
    CHECK(buf_append(out, head, sizeof(head)) == 0);
    CHECK(buf_append(out, holder->owner.data, holder->owner.len) == 0);
    CHECK(buf_append(out, holder->idempotency.data, holder->idempotency.len) == 0);
}
