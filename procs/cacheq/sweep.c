/* sweep.c - deletes and purges queues. Either makes all items vanish at once, because no queue has
 * their id any more. QUEUE_SWEEP removes the records in steps. */
#include "base/bytes.h"
#include "base/error.h"
#include "procs/cacheq/acked.h"
#include "procs/cacheq/items.h"
#include "procs/cacheq/leased.h"
#include "procs/cacheq/queues.h"
#include "procs/cacheq/state.h"
#include "procs/cacheq/waiters.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

/* Before a record is removed: does what else that takes. It writes only to other databases. */
static int sweep_forget(struct cacheq *cacheq, MDB_txn *txn, MDB_dbi database, const MDB_val *key,
                        const MDB_val *stored)
{
    const uint64_t queue_id = bytes_get_key_u64(key->mv_data);
    struct leased_item leased;
    struct queue_timer timer;
    struct queue_item item;
    int error;

    if (database == cacheq->items) {
        error = queue_item_read(key, stored, &item);
        return error != 0 ? error : items_leave(cacheq, txn, queue_id, &item);
    }
    if (database == cacheq->leased) {
        error = leased_item_read(key, stored, &leased);
        return error != 0 ? error : leased_forget(cacheq, txn, queue_id, &leased);
    }
    if (database == cacheq->acked)
        return acked_leave(cacheq, txn, key, stored);
    error = queue_timer_read(key, stored, &timer);
    if (error != 0 || timer.kind != QUEUE_TIMER_ITEM)
        return error;
    return cacheq_give_back(cacheq, items_cost(&timer.item));
}

/* Returns E_NOT_FOUND if the database has nothing of the queue. */
static int sweep_one(struct cacheq *cacheq, MDB_txn *txn, MDB_dbi database, uint64_t queue_id,
                     uint64_t *bytes)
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
        error = sweep_forget(cacheq, txn, database, &key, &stored);
    }
    if (error == 0)
        error = map_delete_at(cursor);
    mdb_cursor_close(cursor);
    return error;
}

/* Removes the next record with this id. Returns E_NOT_FOUND if none is left. */
static int sweep_next(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t *bytes)
{
    const MDB_dbi databases[] = {cacheq->items, cacheq->leased, cacheq->timers, cacheq->acked};
    int error = E_NOT_FOUND;

    for (size_t i = 0; i < sizeof(databases) / sizeof(databases[0]) && error == E_NOT_FOUND; i++)
        error = sweep_one(cacheq, txn, databases[i], queue_id, bytes);
    return error;
}

/* Removes the next part of what has this id. It begins with the waiters in `line`, so that they get
 * their result first. */
static int sweep_part(struct cacheq *cacheq, const struct worker_turn *turn, uint64_t id,
                      uint64_t line, unsigned *removed)
{
    uint8_t id_bytes[8];
    MDB_val key = {sizeof(id_bytes), id_bytes};
    uint64_t bytes = 0;

    int error = waiters_turn_away(cacheq, turn, line, SWEEP_STEP_PARTS, removed);
    while (error == 0 && *removed < SWEEP_STEP_PARTS && bytes < SWEEP_STEP_BYTES) {
        error = sweep_next(cacheq, turn->txn, id, &bytes);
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

/* A transaction leaves even the first part to QUEUE_SWEEP, because it may have a thousand calls. */
static int sweep_first_part(struct cacheq *cacheq, const struct worker_turn *turn, uint64_t id,
                            uint64_t line)
{
    unsigned removed = 0;

    return turn->is_transaction ? 0 : sweep_part(cacheq, turn, id, line, &removed);
}

static int sweep_delete(struct cacheq *cacheq, const struct worker_turn *turn,
                        struct command *command, struct worker_result *result)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    const MDB_val key = {key_scoped(bytes, &command->scope, command->key), bytes};
    struct queue_view queue;

    (void)result;
    int error = queue_get(turn->txn, cacheq->queues, &command->scope, command->key, &queue);
    if (error == E_QUEUE_NOT_FOUND)
        return 0;
    if (error == 0)
        error = queues_mark_deleted(cacheq, turn->txn, &key);
    return error != 0 ? error : sweep_first_part(cacheq, turn, queue.id, queue.line);
}

static int sweep_purge(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    struct queue_view queue;
    bool found;

    int error = queues_open(cacheq, turn, command, &queue, result, &found);
    if (!found || (queue.head == queue.tail && queue.leased == 0 && queue.delayed == 0))
        return error;
    const uint64_t old_id = queue.id;
    error = queues_empty(cacheq, turn, &command->scope, &queue);
    if (error == 0)
        error = queues_save(cacheq, turn, command, &queue);
    return error != 0 ? error : sweep_first_part(cacheq, turn, old_id, QUEUES_NO_LINE);
}

static int sweep_step(struct cacheq *cacheq, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    unsigned removed = 0;
    uint64_t id, line;

    (void)command;
    cacheq->sweeps++;
    int error = queues_first_deleted(cacheq, turn->txn, &id, &line);
    if (error == 0)
        error = sweep_part(cacheq, turn, id, line, &removed);
    worker_result_add_text(result, (int64_t)removed);
    return error == E_NOT_FOUND ? 0 : error;
}

const struct cacheq_command sweep_commands[] = {
    {COMMAND_QUEUE_DELETE, sweep_delete},
    {COMMAND_QUEUE_PURGE, sweep_purge},
    {COMMAND_QUEUE_SWEEP, sweep_step},
    {0, NULL},
};
