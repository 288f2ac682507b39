/* queues.c - queues: records and settings, pushes and pops, and the removal of deleted queues. The
 * cost of a command does not depend on the length of the queue. */
#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "procs/cacheq/cacheq.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define QUEUES_KEEP_BYTES (64u << 10) /* item memory that is kept for reuse */

static const char queues_meta_last[] = "last_queue";

/* ---- records ---- */

int queues_put(struct cacheq *cacheq, MDB_txn *txn, const struct scope *scope, struct slice key,
               const struct queue_view *queue)
{
    uint8_t key_bytes[KEY_SCOPED_BYTES], bytes[QUEUE_RECORD_BYTES];
    MDB_val where = {key_scoped(key_bytes, scope, key), key_bytes};
    MDB_val stored = {queue_record(bytes, queue), bytes};

    CHECK(queue->head <= queue->tail);
    int error = queue_timers_wake(cacheq, txn, queue, &where);
    return error != 0 ? error : map_put(txn, cacheq->queues, &where, &stored, 0);
}

static int queues_find(const struct cacheq *cacheq, const struct worker_turn *turn,
                       const struct command *command, struct queue_view *out)
{
    return queue_get(turn->txn, cacheq->queues, &command->scope, command->key, out);
}

int queues_open(const struct cacheq *cacheq, const struct worker_turn *turn,
                const struct command *command, struct queue_view *queue,
                struct worker_result *result, bool *found)
{
    int error = queues_find(cacheq, turn, command, queue);

    *found = error == 0;
    if (error != E_QUEUE_NOT_FOUND)
        return error;
    result->error = error;
    return 0;
}

static int queues_save(struct cacheq *cacheq, const struct worker_turn *turn,
                       const struct command *command, const struct queue_view *queue)
{
    return queues_put(cacheq, turn->txn, &command->scope, command->key, queue);
}

static int queues_load_newest(struct cacheq *cacheq, MDB_txn *txn)
{
    MDB_val key, stored;

    int error = key_seek(txn, cacheq->items, MDB_LAST, &key, &stored);
    if (error == 0)
        cacheq->newest_queue = bytes_get_key_u64(key.mv_data);
    return error == E_NOT_FOUND ? 0 : error;
}

int queues_load(struct cacheq *cacheq, const struct map *map, MDB_txn *txn)
{
    MDB_stat stat;

    int error = map_error_unless_done("stat", mdb_stat(txn, cacheq->deleted, &stat));
    if (error != 0)
        return error;
    cacheq->deleted_count = stat.ms_entries;
    error = map_meta_get(map, txn, queues_meta_last, &cacheq->last_queue);
    return error != 0 ? error : queues_load_newest(cacheq, txn);
}

/* An id that no other queue has, not even one that the same entry created. Only then it differs
 * from the index, and has to be remembered. */
static int queues_new_id(struct cacheq *cacheq, const struct worker_turn *turn, uint64_t *id)
{
    bool is_first = turn->index > cacheq->last_queue;

    *id = cacheq->last_queue = is_first ? turn->index : cacheq->last_queue + 1;
    return is_first ? 0 : map_meta_put(cacheq->map, turn->txn, queues_meta_last, *id);
}

static uint64_t queues_cost(size_t key_len, const struct queue_view *queue)
{
    return key_len + queue->dead_len + QUEUE_BYTES;
}

/* As a part of its scope's queue_bytes. */
static uint64_t queues_quota_cost(size_t key_len, const struct queue_view *queue)
{
    uint8_t bytes[QUEUE_RECORD_BYTES];

    return usage_cost(MAP_QUEUES, SCOPE_BYTES + key_len, queue_record(bytes, queue));
}

static int queues_create(struct cacheq *cacheq, const struct worker_turn *turn,
                         const struct scope *scope, size_t key_len, struct queue_view *queue)
{
    *queue = (struct queue_view){0};
    cacheq->used_bytes += queues_cost(key_len, queue);
    int error = queues_new_id(cacheq, turn, &queue->id);
    return error != 0 ? error : usage_add_queue(turn, queue->id, scope);
}

/* ---- items that arrive ---- */

int queues_offer(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                 const struct queue_item *item)
{
    bool is_fed;

    int error = waiters_feed(cacheq, turn, queue, item, &is_fed);
    return error != 0 || is_fed ? error : items_put(cacheq, turn, queue, item);
}

/* Moves an item to the queue for dead ones. It needs no room. */
static int queues_bury(struct cacheq *cacheq, const struct worker_turn *turn,
                       const struct scope *scope, struct slice key, const struct queue_item *item)
{
    struct queue_view dead;

    int error = queue_get(turn->txn, cacheq->queues, scope, key, &dead);
    if (error == E_QUEUE_NOT_FOUND)
        error = queues_create(cacheq, turn, scope, key.len, &dead);
    if (error != 0)
        return error;
    const struct queue_item moved = {
        .number = items_number(&dead), .index = turn->index, .data = item->data};
    cacheq->dead_items++;
    error = queues_offer(cacheq, turn, &dead, &moved);
    return error != 0 ? error : queues_put(cacheq, turn->txn, scope, key, &dead);
}

bool queues_gives_up(const struct queue_view *queue, const struct queue_item *item)
{
    return queue->max_attempts != 0 && queue->dead_len > 0 && !item->is_refunded &&
           item->attempts >= queue->max_attempts;
}

int queues_take_back(struct cacheq *cacheq, const struct worker_turn *turn,
                     const struct scope *scope, struct queue_view *queue,
                     const struct queue_item *item)
{
    if (!queues_gives_up(queue, item))
        return queues_offer(cacheq, turn, queue, item);
    return queues_bury(cacheq, turn, scope, slice_of(queue->dead, queue->dead_len), item);
}

/* ---- commands ---- */

static int queues_new(struct cacheq *cacheq, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    struct queue_view queue = {0};
    bool fits;

    int error = queues_find(cacheq, turn, command, &queue);
    if (error != E_QUEUE_NOT_FOUND)
        return error;
    error = usage_admit_put(turn, MAP_QUEUES, command, QUEUE_HEAD_BYTES, result);
    if (error != 0 || result->error != 0)
        return error;
    uint64_t bytes = queues_cost(command->key.len, &queue);
    error = expiry_make_room(cacheq, turn, bytes, command->limit_bytes, &fits);
    if (error != 0)
        return error;
    if (!fits) {
        result->error = E_STORAGE_FULL;
        return 0;
    }
    error = queues_create(cacheq, turn, &command->scope, command->key.len, &queue);
    return error != 0 ? error : queues_save(cacheq, turn, command, &queue);
}

/* Creates the queue for dead items, if it is missing. */
static int queues_prepare_dead(struct cacheq *cacheq, const struct worker_turn *turn,
                               const struct command *command)
{
    struct queue_view dead;

    int error = queue_get(turn->txn, cacheq->queues, &command->scope, command->dead, &dead);
    if (error != E_QUEUE_NOT_FOUND)
        return error;
    error = queues_create(cacheq, turn, &command->scope, command->dead.len, &dead);
    return error != 0 ? error
                      : queues_put(cacheq, turn->txn, &command->scope, command->dead, &dead);
}

/* How much room a QUEUE_SET needs: for the queue, if it is new, and for the name of its queue for
 * dead items, and that queue, if it is missing. */
static int queues_growth(const struct cacheq *cacheq, const struct worker_turn *turn,
                         const struct command *command, const struct queue_view *queue, bool is_new,
                         uint64_t *bytes)
{
    const size_t len = command->dead.len;
    struct queue_view dead;

    *bytes = is_new ? queues_cost(command->key.len, queue) : 0;
    *bytes += len > queue->dead_len ? len - queue->dead_len : 0;
    if (len == 0)
        return 0;
    int error = queue_get(turn->txn, cacheq->queues, &command->scope, command->dead, &dead);
    if (error != E_QUEUE_NOT_FOUND)
        return error;
    *bytes += len + QUEUE_BYTES;
    return 0;
}

static void queues_configure(const struct command *command, struct queue_view *queue)
{
    if (command->lease_ms != QUEUE_LEASE_KEPT)
        queue->lease_ms = command->lease_ms;
    if (command->max_attempts != QUEUE_ATTEMPTS_KEPT)
        queue->max_attempts = command->max_attempts;
    if (command->dead.len == 0)
        return;
    queue->dead_len = command->dead.len;
    memcpy(queue->dead, command->dead.data, command->dead.len);
}

/* Refuses a QUEUE_SET unless its scope has room for the settings, and for the queues it creates. */
static int queues_admit_set(const struct cacheq *cacheq, const struct worker_turn *turn,
                            const struct command *command, const struct queue_view *queue,
                            bool is_new, struct worker_result *result)
{
    const uint64_t old_bytes = is_new ? 0 : queues_quota_cost(command->key.len, queue);
    struct queue_view changed = *queue, dead = {0};
    int error = 0;

    queues_configure(command, &changed);
    uint64_t bytes = queues_quota_cost(command->key.len, &changed);
    if (command->dead.len > 0)
        error = queue_get(turn->txn, cacheq->queues, &command->scope, command->dead, &dead);
    if (error == E_QUEUE_NOT_FOUND)
        bytes += queues_quota_cost(command->dead.len, &dead);
    else if (error != 0)
        return error;
    return usage_admit(turn, &command->scope, QUOTA_QUEUES,
                       bytes > old_bytes ? bytes - old_bytes : 0, result);
}

static int queues_set(struct cacheq *cacheq, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    struct queue_view queue = {0};
    uint64_t bytes;
    bool fits = true;

    if (slice_equal(command->key, command->dead)) {
        result->error = E_BAD_COMMAND;
        return 0;
    }
    int error = queues_find(cacheq, turn, command, &queue);
    bool is_new = error == E_QUEUE_NOT_FOUND;
    if (error != 0 && !is_new)
        return error;
    error = queues_admit_set(cacheq, turn, command, &queue, is_new, result);
    if (error != 0 || result->error != 0)
        return error;
    error = queues_growth(cacheq, turn, command, &queue, is_new, &bytes);
    if (error == 0 && bytes > 0)
        error = expiry_make_room(cacheq, turn, bytes, command->limit_bytes, &fits);
    if (error == 0 && !fits)
        result->error = E_STORAGE_FULL;
    if (error == 0 && fits && is_new)
        error = queues_create(cacheq, turn, &command->scope, command->key.len, &queue);
    if (error == 0 && fits && command->dead.len > 0)
        error = queues_prepare_dead(cacheq, turn, command);
    if (error != 0 || !fits)
        return error;
    error = cacheq_give_back(cacheq, queue.dead_len);
    queues_configure(command, &queue);
    cacheq->used_bytes += queue.dead_len;
    return error != 0 ? error : queues_save(cacheq, turn, command, &queue);
}

/* An item needs room even if a pop waits for it, because that pop may lease it. The first delayed
 * item also makes the queue's record longer. */
static int queues_admit_item(const struct worker_turn *turn, const struct command *command,
                             const struct queue_view *queue, bool is_later,
                             struct worker_result *result)
{
    uint64_t bytes = items_quota_cost(command->value.len);

    if (is_later) {
        struct queue_view changed = *queue;
        changed.delayed++;
        bytes = queue_timers_quota_cost(command->value.len) + queues_quota_cost(0, &changed) -
                queues_quota_cost(0, queue);
    }
    return usage_admit(turn, &command->scope, QUOTA_QUEUES, bytes, result);
}

/* If delayed items are still due, more than this command could move, the item gets in line after
 * them. */
static int queues_push_item(struct cacheq *cacheq, const struct worker_turn *turn,
                            const struct command *command, struct queue_view *queue,
                            struct worker_result *result)
{
    bool is_later = command->delay_ms > 0, is_fed = false, fits;
    int error = is_later ? 0 : queue_timers_find_item(cacheq, turn, queue, &is_later);

    if (error == 0)
        error = queues_admit_item(turn, command, queue, is_later, result);
    if (error != 0 || result->error != 0)
        return error;
    const struct queue_item item = {
        .number = items_number(queue), .index = turn->index, .data = command->value};
    if (!is_later)
        error = waiters_feed(cacheq, turn, queue, &item, &is_fed);
    if (error == 0 && is_fed && turn->level == 0)
        items_forgo_number(queue);
    if (error != 0 || is_fed)
        return error;
    error =
        expiry_make_room(cacheq, turn, items_cost(command->value.len), command->limit_bytes, &fits);
    if (error != 0)
        return error;
    if (!fits) {
        items_forgo_number(queue);
        result->error = E_STORAGE_FULL;
        return 0;
    }
    return is_later ? queue_timers_put(cacheq, turn->txn, queue, turn->stamp_ms + command->delay_ms,
                                       item.number, QUEUE_TIMER_ITEM, &item)
                    : items_put(cacheq, turn, queue, &item);
}

static int queues_push(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    struct queue_view queue;
    bool found;

    int error = queues_open(cacheq, turn, command, &queue, result, &found);
    if (!found)
        return error;
    error = queue_timers_catch_up(cacheq, turn, &command->scope, &queue);
    if (error == 0)
        error = queues_push_item(cacheq, turn, command, &queue, result);
    if (result->error == 0)
        result->detail = cacheq_number(cacheq, queue.tail - queue.head);
    return error != 0 ? error : queues_save(cacheq, turn, command, &queue);
}

int queues_wait(struct cacheq *cacheq, const struct worker_turn *turn,
                const struct command *command, struct queue_view *queue,
                struct worker_result *result)
{
    bool is_fed;
    int error = 0;

    /* Nobody could receive the result of a pop without a session later. */
    if (command->wait_ms == 0 || turn->session == 0) {
        result->error = E_QUEUE_EMPTY;
        return queues_save(cacheq, turn, command, queue);
    }
    if (queue->waiters >= QUEUE_WAITERS)
        error = waiters_feed(cacheq, turn, queue, NULL, &is_fed);
    result->error = queue->waiters < QUEUE_WAITERS ? E_QUEUE_WAITING : E_QUEUE_EMPTY;
    if (error == 0 && result->error == E_QUEUE_WAITING)
        error = waiters_add(cacheq, turn, command, queue);
    return error != 0 ? error : queues_save(cacheq, turn, command, queue);
}

static int queues_pop(struct cacheq *cacheq, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    struct queue_view queue;
    struct queue_item item;
    bool found;

    int error = queues_open(cacheq, turn, command, &queue, result, &found);
    if (!found)
        return error;
    if (queue.lease_ms != 0) {
        result->error = E_LEASES_ONLY;
        return 0;
    }
    error = queue_timers_catch_up(cacheq, turn, &command->scope, &queue);
    if (error != 0)
        return error;
    if (queue.head == queue.tail)
        return queues_wait(cacheq, turn, command, &queue, result);
    buf_clear(&cacheq->item);
    buf_shrink(&cacheq->item, QUEUES_KEEP_BYTES);
    error = items_take(cacheq, turn, &queue, NULL, &cacheq->item, &item);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    result->detail = item.data;
    return queues_save(cacheq, turn, command, &queue);
}

/* ---- deleted queues ---- */

int queues_mark_deleted(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key)
{
    uint8_t bytes[8];
    MDB_val where = *key, stored, id = {sizeof(bytes), bytes}, nothing = {0, NULL};
    struct queue_view queue;

    int error = map_error_unless_done("get", mdb_get(txn, cacheq->queues, &where, &stored));
    if (error == 0)
        error = queue_view_of(&stored, &queue);
    if (error != 0)
        return error;
    bytes_put_key_u64(bytes, queue.id);
    error = map_put(txn, cacheq->deleted, &id, &nothing, 0);
    if (error != 0)
        return error;
    cacheq->deleted_count++;
    queue.next_ms = 0;
    error = queue_timers_wake(cacheq, txn, &queue, key);
    if (error == 0)
        error = cacheq_give_back(cacheq, queues_cost(where.mv_size - SCOPE_BYTES, &queue));
    return error != 0 ? error : map_delete(txn, cacheq->queues, &where);
}

/* Removes the next part of one deleted queue, beginning with its waiters, so that they get their
 * result first. */
static int queues_remove_part(struct cacheq *cacheq, const struct worker_turn *turn, uint64_t id,
                              unsigned *removed)
{
    uint8_t id_bytes[8];
    MDB_val key = {sizeof(id_bytes), id_bytes};
    uint64_t bytes = 0;

    int error = waiters_turn_away(cacheq, turn, id, PURGE_STEP_PARTS, removed);
    while (error == 0 && *removed < PURGE_STEP_PARTS && bytes < PURGE_STEP_BYTES) {
        error = items_purge(cacheq, turn->txn, id, &bytes);
        if (error == 0)
            ++*removed;
    }
    if (error != E_NOT_FOUND)
        return error;
    bytes_put_key_u64(id_bytes, id);
    cacheq->deleted_count--;
    error = usage_remove_queue(turn, id);
    return error != 0 ? error : map_delete(turn->txn, cacheq->deleted, &key);
}

/* Removes the first part at once; QUEUE_PURGE removes the rest. A transaction leaves all of it to
 * QUEUE_PURGE, because it may delete a thousand queues. */
static int queues_delete(struct cacheq *cacheq, const struct worker_turn *turn,
                         struct command *command, struct worker_result *result)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    const MDB_val key = {key_scoped(bytes, &command->scope, command->key), bytes};
    struct queue_view queue;
    unsigned removed = 0;

    (void)result;
    int error = queues_find(cacheq, turn, command, &queue);
    if (error == E_QUEUE_NOT_FOUND)
        return 0;
    if (error == 0)
        error = queues_mark_deleted(cacheq, turn->txn, &key);
    if (error != 0 || turn->is_transaction)
        return error;
    return queues_remove_part(cacheq, turn, queue.id, &removed);
}

static int queues_purge(struct cacheq *cacheq, const struct worker_turn *turn,
                        struct command *command, struct worker_result *result)
{
    MDB_val key, stored;
    unsigned removed = 0;

    (void)command;
    cacheq->sweeps++;
    int error = key_seek(turn->txn, cacheq->deleted, MDB_FIRST, &key, &stored);
    uint64_t id = error == 0 && key.mv_size == 8 ? bytes_get_key_u64(key.mv_data) : 0;
    if (error == 0)
        error = queues_remove_part(cacheq, turn, id, &removed);
    result->detail = cacheq_number(cacheq, removed);
    return error == E_NOT_FOUND ? 0 : error;
}

const struct cacheq_command queues_commands[] = {
    {COMMAND_QUEUE_NEW, queues_new},       {COMMAND_QUEUE_SET, queues_set},
    {COMMAND_QUEUE_DELETE, queues_delete}, {COMMAND_QUEUE_PUSH, queues_push},
    {COMMAND_QUEUE_DELAY, queues_push},    {COMMAND_QUEUE_POP, queues_pop},
    {COMMAND_QUEUE_PURGE, queues_purge},   {0, NULL},
};
