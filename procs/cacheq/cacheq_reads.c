/* cacheq_reads.c - what a transaction can read and check in cacheq (ipc/transaction.h). */
#include "base/bytes.h"
#include "base/error.h"
#include "procs/cacheq/cacheq.h"
#include "procs/worker/part.h"

static int cacheq_reads_cache(struct cacheq *cacheq, const struct worker_turn *turn,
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

/* Does what is due first, as a pop does. So a pop takes the item that a peek before it saw. */
static int cacheq_reads_open_queue(struct cacheq *cacheq, const struct worker_turn *turn,
                                   const struct command *command, struct queue_view *queue)
{
    int error = queue_get(turn->txn, cacheq->queues, &command->scope, command->key, queue);
    if (error != 0 || !queue_timers_is_due(queue, turn))
        return error;
    error = queue_timers_catch_up(cacheq, turn, &command->scope, queue);
    return error != 0 ? error : queues_put(cacheq, turn->txn, &command->scope, command->key, queue);
}

static int cacheq_reads_length(struct cacheq *cacheq, const struct worker_turn *turn,
                               struct command *command, struct worker_result *result)
{
    struct queue_view queue;
    uint8_t others[16];

    int error = cacheq_reads_open_queue(cacheq, turn, command, &queue);
    if (error != 0)
        return error == E_QUEUE_NOT_FOUND ? 0 : error;
    bytes_put_u64(others, queue.leased);
    bytes_put_u64(others + 8, queue.delayed);
    const struct part_found found = {queue.tail - queue.head, slice_of(others, sizeof(others))};
    part_answer(turn, command, &found, result);
    return 0;
}

static int cacheq_reads_peek(struct cacheq *cacheq, const struct worker_turn *turn,
                             struct command *command, struct worker_result *result)
{
    struct queue_view queue;
    struct value_view item;

    int error = cacheq_reads_open_queue(cacheq, turn, command, &queue);
    if (error == 0)
        error = queue_peek(turn->txn, cacheq->items, &queue, &item);
    if (error == 0)
        part_answer(turn, command, &(struct part_found){item.index, item.data}, result);
    return error == E_QUEUE_NOT_FOUND || error == E_QUEUE_EMPTY ? 0 : error;
}

const struct cacheq_command cacheq_reads_commands[] = {
    {COMMAND_CACHE_GET, cacheq_reads_cache},
    {COMMAND_CACHE_CHECK, cacheq_reads_cache},
    {COMMAND_QUEUE_LENGTH, cacheq_reads_length},
    {COMMAND_QUEUE_PEEK, cacheq_reads_peek},
    {0, NULL},
};
