/* expiries.c - the records of the database "expiries", and the cursor that completes them. */
#include "procs/cacheq/queues/expiries.h"

#include <sys/param.h>

#include "base/bytes.h"
#include "base/version.h"
#include "shm/map/map_write.h"

#define EXPIRIES_KEY_BYTES 24

static MDB_val expiries_key(uint8_t bytes[EXPIRIES_KEY_BYTES], uint64_t queue_id, uint64_t since_ms,
                            uint64_t number)
{
    bytes_put_key_u64(bytes, queue_id);
    bytes_put_key_u64(bytes + 8, since_ms);
    bytes_put_key_u64(bytes + 16, number);
    return (MDB_val){EXPIRIES_KEY_BYTES, bytes};
}

static bool expiries_rests(const struct queue_item *item)
{
    return item->expirations >= EXPIRIES_MOVES;
}

static bool expiries_is_in_sequence(const struct queue_item *item)
{
    return item->hand == 0 && item->expiry_from_ms == 0 && !expiries_rests(item);
}

uint64_t expiries_since_ms(const struct queue_item *item)
{
    if (item->hand != 0) /* it has returned, perhaps after its expiry_delay */
        return MAX(item->expiry_from_ms, item->ready_ms);
    return item->expiry_from_ms != 0 ? item->expiry_from_ms : item->ready_ms;
}

int expiries_due_ms(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                    const struct queue_item *item, uint64_t *due_ms)
{
    uint64_t since_ms = expiries_since_ms(item);

    int error = since_ms == 0 ? map_meta_get(cacheq->map, txn, MAP_META_RAISED, &since_ms) : 0;
    *due_ms = expiries_rests(item) ? UINT64_MAX : since_ms + queue->expire_ms;
    return error;
}

/* ---- the records ---- */

static int expiries_put(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                        const struct queue_item *item)
{
    uint8_t bytes[EXPIRIES_KEY_BYTES];
    MDB_val key = expiries_key(bytes, queue->id, expiries_since_ms(item), item->number);

    if (expiries_is_in_sequence(item) || expiries_rests(item))
        return 0;
    int error = map_put(txn, cacheq->expiry_times, &key, &(MDB_val){0, bytes}, MDB_NOOVERWRITE);
    if (error != 0)
        return error == E_EXISTS ? 0 : error;
    queue->expiries++;
    cacheq->used_bytes += QUEUE_JOB_BYTES;
    return 0;
}

/* A time in the past would put the queue before all others in "wakes". */
int expiries_add(struct cacheq *cacheq, const struct apply_context *context,
                 struct queue_view *queue, const struct queue_item *item)
{
    const uint64_t due_ms = expiries_since_ms(item) + queue->expire_ms;

    if (context->level < EXPIRY_LEVEL) {
        queue_wake_by(queue, due_ms);
        return 0;
    }
    queue_wake_by(queue, MAX(due_ms, context->stamp_ms));
    return expiries_put(cacheq, context->txn, queue, item);
}

int expiries_drop(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                  const struct queue_item *item)
{
    uint8_t bytes[EXPIRIES_KEY_BYTES];
    bool existed = false;

    if (expiries_is_in_sequence(item))
        return 0;
    MDB_val key = expiries_key(bytes, queue->id, expiries_since_ms(item), item->number);
    int error = map_delete_found(txn, cacheq->expiry_times, &key, &existed);
    if (error != 0 || !existed)
        return error;
    queue->expiries--;
    return cacheq_give_back(cacheq, QUEUE_JOB_BYTES);
}

int expiries_pass(struct cacheq *cacheq, const struct apply_context *context,
                  struct queue_view *queue, const struct queue_item *item)
{
    queue->expiry_cursor = queue_number_with(item->number, 0) + 1;
    return expiries_put(cacheq, context->txn, queue, item);
}

/* ---- the next one ---- */

bool expiries_cover_blocked(const struct apply_context *context, const struct queue_view *queue)
{
    return queue->expire_ms != 0 && (context->level < EXPIRY_LEVEL || queue->dead_len == 0);
}

struct expiries_walk {
    struct expiries_next *next;
    uint64_t expire_ms;
    uint64_t first_ms; /* when the first item was blocked; also for items from below level 7 */
    unsigned passes;   /* renewed or delayed items that it may still pass */
};

/* Implements queue_job_fn. No later item expires before one whose time counts from its arrival. */
static bool expiries_note_blocked(const struct queue_job *job, void *arg)
{
    struct expiries_walk *walk = arg;
    const uint64_t blocked_ms = MAX(job->item.blocked_ms, walk->first_ms);
    /* Its own delay does not count as waiting. */
    const uint64_t since_ms = MAX(MAX(blocked_ms, job->until_ms), job->item.expiry_from_ms);

    if (since_ms + walk->expire_ms < walk->next->due_ms)
        *walk->next = (struct expiries_next){*job, .due_ms = since_ms + walk->expire_ms};
    if (since_ms == blocked_ms || walk->passes == 0)
        return false;
    walk->passes--;
    return true;
}

/* Replaces *next by a blocked item that expires earlier. If both are equally old, the ready one
 * expires first, because it may hold the other's key. */
static int expiries_compare_blocked(const struct cacheq *cacheq, MDB_txn *txn,
                                    const struct queue_view *queue, unsigned passes,
                                    struct expiries_next *next)
{
    struct expiries_walk walk = {next, queue->expire_ms, .passes = passes};
    struct queue_place place = {0};
    struct queue_job first;
    bool has_more;

    int error = queue_find_oldest(cacheq->map, txn, queue, QUEUE_BLOCKED, &first, &walk.first_ms);
    if (error != 0 || walk.first_ms == 0)
        return error;
    return queue_scan_items(cacheq->map, txn, queue, QUEUE_BLOCKED, &place, expiries_note_blocked,
                            &walk, &has_more);
}

static int expiries_find_at_level_7(const struct cacheq *cacheq, MDB_txn *txn,
                                    const struct queue_view *queue, struct expiries_next *out)
{
    uint64_t since_ms;

    int error = queue_find_oldest(cacheq->map, txn, queue, QUEUE_READY, &out->job, &since_ms);
    if (since_ms != 0)
        out->due_ms = since_ms + queue->expire_ms;
    return error != 0 ? error : expiries_compare_blocked(cacheq, txn, queue, 0, out);
}

/* Implements queue_job_fn, for the first job only. */
static bool expiries_note_first(const struct queue_job *job, void *arg)
{
    struct expiries_next *next = arg;

    next->job = *job;
    next->due_ms = 0;
    next->is_at_cursor = !expiries_is_in_sequence(&job->item);
    return false;
}

static int expiries_find_recorded(const struct cacheq *cacheq, MDB_txn *txn,
                                  const struct queue_view *queue, struct expiries_next *out)
{
    uint8_t bytes[EXPIRIES_KEY_BYTES];
    MDB_val key = expiries_key(bytes, queue->id, 0, 0), stored;

    int error = key_seek(txn, cacheq->expiry_times, MDB_SET_RANGE, &key, &stored);
    if (error == 0 && (key.mv_size != sizeof(bytes) || bytes_get_key_u64(key.mv_data) != queue->id))
        return E_CORRUPT;
    if (error == 0)
        error = queue_find_ready(cacheq->map, txn, queue,
                                 bytes_get_key_u64((const uint8_t *)key.mv_data + 16), &out->job);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    return expiries_due_ms(cacheq, txn, queue, &out->job.item, &out->due_ms);
}

int expiries_find_next(const struct cacheq *cacheq, const struct apply_context *context,
                       const struct queue_view *queue, struct expiries_next *out)
{
    const unsigned passes = context->level >= EXPIRY_DELAY_LEVEL ? EXPIRIES_PASSES : 0;
    struct expiries_next recorded = {.due_ms = UINT64_MAX};
    MDB_txn *txn = context->txn;

    *out = recorded;
    if (context->level < EXPIRY_LEVEL)
        return expiries_find_at_level_7(cacheq, txn, queue, out);
    int error = queue_scan_by_arrival(cacheq->map, txn, queue, queue->expiry_cursor,
                                      expiries_note_first, out);
    if (error != 0 || out->is_at_cursor)
        return error;
    if (out->due_ms != UINT64_MAX)
        error = expiries_due_ms(cacheq, txn, queue, &out->job.item, &out->due_ms);
    if (error == 0 && queue->expiries > 0)
        error = expiries_find_recorded(cacheq, txn, queue, &recorded);
    if (recorded.due_ms < out->due_ms)
        *out = recorded;
    if (error == 0 && expiries_cover_blocked(context, queue))
        error = expiries_compare_blocked(cacheq, txn, queue, passes, out);
    return error;
}
