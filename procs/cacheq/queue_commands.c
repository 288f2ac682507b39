/* queue_commands.c - creates, fills, reads and deletes queues. The cost of a command does not
 * depend on the length of the queue. */
#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "procs/cacheq/acked.h"
#include "procs/cacheq/delivery.h"
#include "procs/cacheq/entries.h"
#include "procs/cacheq/items.h"
#include "procs/cacheq/leased.h"
#include "procs/cacheq/queue_timers.h"
#include "procs/cacheq/queues.h"
#include "procs/cacheq/state.h"
#include "procs/cacheq/waiters.h"
#include "procs/worker/part.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

static int queues_find(const struct cacheq *cacheq, const struct worker_turn *turn,
                       const struct command *command, struct queue_view *out)
{
    return queue_get(turn->txn, cacheq->queues, &command->scope, command->key, out);
}

/* ---- new queues and their settings ----------------------------------------------------------- */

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
    error = entries_make_room(cacheq, turn, bytes, command->limit_bytes, &fits);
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

/* How much space a QUEUE_SET needs: for the queue, if it is new, and for the name of its queue for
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

/* Refuses a QUEUE_SET unless its scope has quota for the settings, and for the queues it
 * creates. */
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
        error = entries_make_room(cacheq, turn, bytes, command->limit_bytes, &fits);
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

/* ---- pushes ---------------------------------------------------------------------------------- */

/* An item needs space even if a pop waits for it, because that pop may lease it. The first delayed
 * item also makes the queue's record longer. */
static int queues_admit_item(const struct worker_turn *turn, const struct command *command,
                             const struct queue_view *queue, bool is_delayed,
                             struct worker_result *result)
{
    uint64_t bytes = items_quota_cost(command->value.len);

    if (is_delayed) {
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
    bool is_delayed = command->delay_ms > 0, is_fed = false, fits;
    int error = is_delayed ? 0 : delivery_is_behind(cacheq, turn, queue, &is_delayed);

    if (error == 0)
        error = queues_admit_item(turn, command, queue, is_delayed, result);
    if (error != 0 || result->error != 0)
        return error;
    const struct queue_item item = {
        .number = items_number(queue), .index = turn->index, .data = command->value};
    if (!is_delayed)
        error = waiters_feed(cacheq, turn, queue, &item, &is_fed);
    if (error == 0 && is_fed && turn->level == 0)
        items_forgo_number(queue);
    if (error != 0 || is_fed)
        return error;
    error = entries_make_room(cacheq, turn, items_cost(command->value.len), command->limit_bytes,
                              &fits);
    if (error != 0)
        return error;
    if (!fits) {
        items_forgo_number(queue);
        result->error = E_STORAGE_FULL;
        return 0;
    }
    return is_delayed
               ? queue_timers_put(cacheq, turn->txn, queue, turn->stamp_ms + command->delay_ms,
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
    error = delivery_catch_up(cacheq, turn, &command->scope, &queue);
    if (error == 0)
        error = queues_push_item(cacheq, turn, command, &queue, result);
    if (result->error == 0)
        worker_result_add_text(result, (int64_t)(queue.tail - queue.head));
    return error != 0 ? error : queues_save(cacheq, turn, command, &queue);
}

/* ---- reads of transactions ------------------------------------------------------------------- */

/* Does what is due first, as a pop does. So a pop takes the item that a peek before it saw. */
static int queues_open_to_read(struct cacheq *cacheq, const struct worker_turn *turn,
                               const struct command *command, struct queue_view *queue)
{
    int error = queue_get(turn->txn, cacheq->queues, &command->scope, command->key, queue);
    if (error != 0 || !queue_timers_is_due(queue, turn))
        return error;
    error = delivery_catch_up(cacheq, turn, &command->scope, queue);
    return error != 0 ? error : queues_put(cacheq, turn->txn, &command->scope, command->key, queue);
}

static int queues_length(struct cacheq *cacheq, const struct worker_turn *turn,
                         struct command *command, struct worker_result *result)
{
    struct queue_view queue;
    uint8_t others[16];

    int error = queues_open_to_read(cacheq, turn, command, &queue);
    if (error != 0)
        return error == E_QUEUE_NOT_FOUND ? 0 : error;
    bytes_put_u64(others, queue.leased);
    bytes_put_u64(others + 8, queue.delayed);
    const struct part_found found = {queue.tail - queue.head, slice_of(others, sizeof(others))};
    part_answer(turn, command, &found, result);
    return 0;
}

static int queues_peek(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    struct queue_view queue;
    struct value_view item;

    int error = queues_open_to_read(cacheq, turn, command, &queue);
    if (error == 0)
        error = queue_peek(turn->txn, cacheq->items, &queue, &item);
    if (error == 0)
        part_answer(turn, command, &(struct part_found){item.index, item.data}, result);
    return error == E_QUEUE_NOT_FOUND || error == E_QUEUE_EMPTY ? 0 : error;
}

/* ---- deleted queues -------------------------------------------------------------------------- */

static uint64_t queues_purged_cost(const struct cacheq *cacheq, MDB_dbi database,
                                   const MDB_val *stored)
{
    if (database == cacheq->items)
        return items_cost(stored->mv_size - ITEMS_HEAD_BYTES);
    if (database == cacheq->acked)
        return acked_cost(stored->mv_size);
    return queue_timers_cost(stored);
}

/* Returns E_NOT_FOUND if the database has nothing of the queue. */
static int queues_purge_one(struct cacheq *cacheq, MDB_txn *txn, MDB_dbi database,
                            uint64_t queue_id, uint64_t *bytes)
{
    uint8_t key_bytes[QUEUE_PART_BYTES];
    MDB_val key = queue_part_key(key_bytes, queue_id, 0), stored;
    MDB_cursor *cursor;

    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, database, &cursor));
    if (error != 0)
        return error;
    int found = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
    if (found == MDB_NOTFOUND || (found == 0 && bytes_get_key_u64(key.mv_data) != queue_id))
        error = E_NOT_FOUND;
    else
        error = map_error_unless_done("cursor", found);
    if (error == 0) {
        *bytes += stored.mv_size;
        error = database == cacheq->leased
                    ? leased_purge(cacheq, txn, &key, &stored)
                    : cacheq_give_back(cacheq, queues_purged_cost(cacheq, database, &stored));
    }
    if (error == 0)
        error = map_delete_at(cursor);
    mdb_cursor_close(cursor);
    return error;
}

/* Removes the next record of a deleted queue. Returns E_NOT_FOUND if none is left. */
static int queues_purge_next(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                             uint64_t *bytes)
{
    const MDB_dbi databases[] = {cacheq->items, cacheq->leased, cacheq->timers, cacheq->acked};
    int error = E_NOT_FOUND;

    for (size_t i = 0; i < sizeof(databases) / sizeof(databases[0]) && error == E_NOT_FOUND; i++)
        error = queues_purge_one(cacheq, txn, databases[i], queue_id, bytes);
    return error;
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
        error = queues_purge_next(cacheq, turn->txn, id, &bytes);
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
    worker_result_add_text(result, (int64_t)removed);
    return error == E_NOT_FOUND ? 0 : error;
}

const struct cacheq_command queues_commands[] = {
    {COMMAND_QUEUE_NEW, queues_new},
    {COMMAND_QUEUE_SET, queues_set},
    {COMMAND_QUEUE_PUSH, queues_push},
    {COMMAND_QUEUE_DELAY, queues_push},
    {COMMAND_QUEUE_LENGTH, queues_length},
    {COMMAND_QUEUE_PEEK, queues_peek},
    {COMMAND_QUEUE_DELETE, queues_delete},
    {COMMAND_QUEUE_PURGE, queues_purge},
    {0, NULL},
};
