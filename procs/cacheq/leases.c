/* leases.c - pops with a lease, and what becomes of it: ack, nack, extend.
 *
 * An item that was handed out with a lease is held until it is acked or comes back. The id of a
 * lease has the number of the item and how often it was handed out (ipc/popped.h). So the id stays
 * valid after the lease has ended, until the item is handed out again.
 */
#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "procs/cacheq/cacheq.h"
#include "shm/map/map_write.h"

#define LEASES_KEEP_BYTES (64u << 10) /* result memory that is kept for reuse */
#define LEASES_LATE_NACK_LEVEL 3 /* from which a nack delays an item that is no longer leased */

/* ---- ids ---- */

struct lease_id leases_id(const struct cacheq *cacheq, uint64_t queue_id, uint64_t number,
                          uint32_t hand)
{
    return (struct lease_id){queue_id, number + eras_offset(&cacheq->eras, hand), hand};
}

/* The reverse: the id with the number of its item. If another cluster has handed it out, no item
 * has that number. */
static struct lease_id leases_resolve(const struct cacheq *cacheq, struct lease_id id)
{
    id.number -= eras_offset(&cacheq->eras, id.hand);
    return id;
}

/* ---- handing out ---- */

static void leases_begin_result(struct cacheq *cacheq)
{
    buf_clear(&cacheq->brief);
    buf_clear(&cacheq->popped);
    buf_shrink(&cacheq->popped, LEASES_KEEP_BYTES);
}

struct take_params leases_params(const struct command *command)
{
    struct take_params params = {.lease_ms = command->lease_ms,
                                 .is_once = command->operation == COMMAND_QUEUE_TAKE_IDEMPOTENT,
                                 .body_hash = command->body_hash};

    if (params.is_once)
        memcpy(params.once, command->idempotency_hash.data, IDEMPOTENCY_HASH_BYTES);
    return params;
}

/* The record of the item begins at this place in cacheq->popped, and its data are there. */
static int leases_complete(struct cacheq *cacheq, const struct worker_turn *turn,
                           struct queue_view *queue, const struct queue_item *item,
                           const struct take_params *params, size_t place)
{
    struct popped popped = {.lease_ms = params->lease_ms == QUEUE_LEASE_KEPT ? queue->lease_ms
                                                                             : params->lease_ms};
    struct held_item held = {
        .item = *item, .until_ms = turn->stamp_ms + popped.lease_ms, .is_once = params->is_once};

    held.item.hand =
        turn->level >= ERAS_LEVEL ? eras_next_hand(&cacheq->eras, item->hand) : item->hand + 1;
    held.item.attempts++;
    held.item.is_refunded = false;
    popped.id = leases_id(cacheq, queue->id, item->number, held.item.hand);
    popped.attempt = held.item.attempts;
    popped_end(&cacheq->popped, place, &popped);
    if (popped.lease_ms == 0)
        return 0;
    CHECK(popped_begin(&cacheq->brief, &place) == 0);
    popped_end(&cacheq->brief, place, &popped);
    memcpy(held.once, params->once, IDEMPOTENCY_HASH_BYTES);
    int error = held_put(cacheq, turn, queue, &held);
    return error != 0 || !params->is_once
               ? error
               : repeats_add(cacheq, turn, queue->id, item->number, params);
}

int leases_hand_out(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                    const struct queue_item *item, const struct take_params *params)
{
    size_t place;

    leases_begin_result(cacheq);
    CHECK(popped_begin(&cacheq->popped, &place) == 0);
    CHECK(buf_append(&cacheq->popped, item->data.data, item->data.len) == 0);
    return leases_complete(cacheq, turn, queue, item, params, place);
}

static int leases_take(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    const struct take_params params = leases_params(command);
    struct queue_view queue;
    bool found, is_done = false;

    int error = queues_open(cacheq, turn, command, &queue, result, &found);
    if (!found)
        return error;
    error = queue_timers_catch_up(cacheq, turn, &command->scope, &queue);
    if (error == 0 && params.is_once)
        error = repeats_answer(cacheq, turn, command, &queue, result, &is_done);
    if (error == 0 && is_done)
        return queues_put(cacheq, turn->txn, &command->scope, command->key, &queue);
    if (error != 0)
        return error;
    if (queue.head == queue.tail)
        return queues_wait(cacheq, turn, command, &queue, result);
    leases_begin_result(cacheq);
    for (uint64_t i = 0; i < command->count && error == 0 && queue.head < queue.tail &&
                         cacheq->popped.len < QUEUE_TAKE_BYTES;
         i++) {
        struct queue_item item;
        size_t place;
        CHECK(popped_begin(&cacheq->popped, &place) == 0);
        error = items_take(cacheq, turn, &queue, NULL, &cacheq->popped, &item);
        if (error == 0)
            error = leases_complete(cacheq, turn, &queue, &item, &params, place);
    }
    result->detail = buf_slice(&cacheq->popped);
    result->brief = buf_slice(&cacheq->brief);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    return queues_put(cacheq, turn->txn, &command->scope, command->key, &queue);
}

/* A gateway asks again after a restart of this process, for example. An item that is no longer
 * leased may have been handed out again. */
int leases_recall(void *arg, MDB_txn *txn, struct slice brief, struct worker_result *result)
{
    struct cacheq *cacheq = arg;
    struct popped popped;

    leases_begin_result(cacheq);
    while (popped_next(&brief, &popped)) {
        const struct queue_view queue = {.id = popped.id.queue};
        struct held_item held;
        size_t place;
        int error = held_get(cacheq, txn, &queue, leases_resolve(cacheq, popped.id).number, &held);
        if (error != 0 && error != E_NOT_FOUND)
            return error;
        if (error != 0 || held.is_delayed || held.item.hand != popped.id.hand)
            continue;
        CHECK(popped_begin(&cacheq->popped, &place) == 0);
        CHECK(buf_append(&cacheq->popped, held.item.data.data, held.item.data.len) == 0);
        popped_end(&cacheq->popped, place, &popped);
    }
    result->detail = buf_slice(&cacheq->popped);
    result->error = result->detail.len > 0 ? 0 : E_QUEUE_EMPTY;
    return 0;
}

/* ---- what becomes of a lease ---- */

/* Does the command to one lease, whose id is resolved. Returns E_NOT_FOUND if it is lost. *index:
 * when it was done. */
typedef int lease_fn(struct cacheq *cacheq, const struct worker_turn *turn,
                     const struct command *command, struct queue_view *queue,
                     const struct lease_id *lease, uint64_t *index);

/* Returns E_NOT_FOUND if the item is not held since this lease. Then it may have come back. */
static int leases_find_held(const struct cacheq *cacheq, const struct worker_turn *turn,
                            const struct queue_view *queue, const struct lease_id *lease,
                            struct held_item *held)
{
    int error = held_get(cacheq, turn->txn, queue, lease->number, held);

    return error == 0 && held->item.hand != lease->hand ? E_NOT_FOUND : error;
}

static int lease_ack(struct cacheq *cacheq, const struct worker_turn *turn,
                     const struct command *command, struct queue_view *queue,
                     const struct lease_id *lease, uint64_t *index)
{
    const struct lease_id id = leases_id(cacheq, lease->queue, lease->number, lease->hand);
    struct held_item held;
    struct queue_item item;

    (void)command;
    int error = leases_find_held(cacheq, turn, queue, lease, &held);
    if (error == 0) {
        error = held_drop(cacheq, turn->txn, queue, &held);
    } else if (error == E_NOT_FOUND) {
        buf_clear(&cacheq->item);
        error = items_take(cacheq, turn, queue, lease, &cacheq->item, &item);
    }
    if (error == E_NOT_FOUND && !turn->is_transaction)
        return acked_find(cacheq, turn, &id, index);
    return error != 0 ? error : acked_add(cacheq, turn, queue, &id);
}

/* Takes an item that has come back from this lease out of its queue, to hold it again. */
static int leases_take_returned(struct cacheq *cacheq, const struct worker_turn *turn,
                                struct queue_view *queue, const struct lease_id *lease,
                                struct held_item *held)
{
    *held = (struct held_item){0};
    buf_clear(&cacheq->item);
    return items_take(cacheq, turn, queue, lease, &cacheq->item, &held->item);
}

/* The attempt of an item that is in no database has failed. */
static int leases_fail(struct cacheq *cacheq, const struct worker_turn *turn,
                       const struct command *command, struct queue_view *queue,
                       struct held_item *held)
{
    if (command->delay_ms == 0 || queues_gives_up(queue, &held->item))
        return queues_take_back(cacheq, turn, &command->scope, queue, &held->item);
    held->is_delayed = true;
    held->is_once = false;
    held->until_ms = turn->stamp_ms + command->delay_ms;
    return held_put(cacheq, turn, queue, held);
}

/* An item that came back already, or is delayed by an earlier nack, only takes a new delay. One
 * that a gateway returns because its client has left stays, if that client has asked again. */
static int lease_nack(struct cacheq *cacheq, const struct worker_turn *turn,
                      const struct command *command, struct queue_view *queue,
                      const struct lease_id *lease, uint64_t *index)
{
    const bool delays_anyway = command->delay_ms > 0 && turn->level >= LEASES_LATE_NACK_LEVEL;
    struct held_item held;
    bool is_repeated = false;

    (void)index;
    int error = leases_find_held(cacheq, turn, queue, lease, &held);
    if (error == E_NOT_FOUND && !delays_anyway)
        return items_take(cacheq, turn, queue, lease, NULL, &held.item);
    if (error == E_NOT_FOUND) {
        error = leases_take_returned(cacheq, turn, queue, lease, &held);
        return error != 0 ? error : leases_fail(cacheq, turn, command, queue, &held);
    }
    if (error == 0 && command->uncounted)
        error = repeats_find(cacheq, turn->txn, queue->id, &held, &is_repeated);
    if (error != 0 || (held.is_delayed && !delays_anyway) || is_repeated)
        return error;
    error = held_take(cacheq, turn, queue, &held);
    if (error != 0)
        return error;
    if (!command->uncounted)
        return leases_fail(cacheq, turn, command, queue, &held);
    if (!held.item.is_refunded && held.item.attempts > 0) /* 0: returned, and then extended */
        held.item.attempts--;
    return queues_offer(cacheq, turn, queue, &held.item);
}

/* A nack that gives the attempt back, even if the lease has ended or another nack came first. The
 * item remembers that until it is handed out again, so it happens once. */
static int lease_refund(struct cacheq *cacheq, const struct worker_turn *turn,
                        const struct command *command, struct queue_view *queue,
                        const struct lease_id *lease, uint64_t *index)
{
    struct held_item held;

    (void)index;
    int error = leases_find_held(cacheq, turn, queue, lease, &held);
    if (error == 0)
        error = held_take(cacheq, turn, queue, &held);
    else if (error == E_NOT_FOUND)
        error = leases_take_returned(cacheq, turn, queue, lease, &held);
    if (error != 0)
        return error;
    if (!held.item.is_refunded && held.item.attempts > 0)
        held.item.attempts--;
    held.item.is_refunded = true;
    held.is_once = false;
    if (command->delay_ms > 0) {
        held.is_delayed = true;
        held.until_ms = turn->stamp_ms + command->delay_ms;
    }
    return held.is_delayed ? held_put(cacheq, turn, queue, &held)
                           : queues_offer(cacheq, turn, queue, &held.item);
}

/* A lease that has ended begins again, if nobody else has got the item. */
static int lease_extend(struct cacheq *cacheq, const struct worker_turn *turn,
                        const struct command *command, struct queue_view *queue,
                        const struct lease_id *lease, uint64_t *index)
{
    struct held_item held;

    (void)index;
    int error = leases_find_held(cacheq, turn, queue, lease, &held);
    if (error == 0 && held.is_delayed)
        return E_NOT_FOUND;
    const uint64_t until_ms = turn->stamp_ms + command->lease_ms;
    if (error == 0)
        return held_extend(cacheq, turn, queue, &held, until_ms);
    if (error != E_NOT_FOUND)
        return error;
    error = leases_take_returned(cacheq, turn, queue, lease, &held);
    held.until_ms = until_ms;
    return error != 0 ? error : held_put(cacheq, turn, queue, &held);
}

static int leases_do(struct cacheq *cacheq, const struct worker_turn *turn, struct command *command,
                     struct worker_result *result, lease_fn *function)
{
    uint8_t first[8] = {0}, bytes[LEASE_ID_BYTES];
    const struct slice ids = command->leases;
    uint64_t first_index = turn->index;
    struct queue_view queue;
    struct buf *lost = &cacheq->lost;
    bool found;

    int error = queues_open(cacheq, turn, command, &queue, result, &found);
    if (!found)
        return error;
    buf_clear(lost);
    CHECK(buf_append(lost, first, sizeof(first)) == 0);
    for (size_t at = 0; at < ids.len && error == 0; at += LEASE_ID_BYTES) {
        const struct lease_id id = lease_id_get((const uint8_t *)ids.data + at);
        const struct lease_id lease = leases_resolve(cacheq, id);
        uint64_t index = turn->index;
        error = lease.queue == queue.id ? function(cacheq, turn, command, &queue, &lease, &index)
                                        : E_NOT_FOUND;
        first_index = index < first_index ? index : first_index;
        if (error != E_NOT_FOUND)
            continue;
        lease_id_put(bytes, &id);
        CHECK(buf_append(lost, bytes, sizeof(bytes)) == 0);
        error = 0;
    }
    bytes_put_u64(lost->data, first_index);
    result->detail = buf_slice(lost);
    if (turn->is_transaction && lost->len > sizeof(first))
        result->error = E_LEASE_LOST;
    return error != 0 ? error
                      : queues_put(cacheq, turn->txn, &command->scope, command->key, &queue);
}

static int leases_ack(struct cacheq *cacheq, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    return leases_do(cacheq, turn, command, result, lease_ack);
}

static int leases_nack(struct cacheq *cacheq, const struct worker_turn *turn,
                       struct command *command, struct worker_result *result)
{
    return leases_do(cacheq, turn, command, result, lease_nack);
}

static int leases_refund(struct cacheq *cacheq, const struct worker_turn *turn,
                         struct command *command, struct worker_result *result)
{
    return leases_do(cacheq, turn, command, result, lease_refund);
}

static int leases_extend(struct cacheq *cacheq, const struct worker_turn *turn,
                         struct command *command, struct worker_result *result)
{
    if (command->lease_ms != 0 && command->lease_ms != QUEUE_LEASE_KEPT)
        return leases_do(cacheq, turn, command, result, lease_extend);
    result->error = E_BAD_COMMAND;
    return 0;
}

const struct cacheq_command leases_commands[] = {
    {COMMAND_QUEUE_TAKE, leases_take},
    {COMMAND_QUEUE_TAKE_IDEMPOTENT, leases_take},
    {COMMAND_QUEUE_ACK, leases_ack},
    {COMMAND_QUEUE_NACK, leases_nack},
    {COMMAND_QUEUE_EXTEND, leases_extend},
    {COMMAND_QUEUE_NACK_REFUND, leases_refund},
    {0, NULL},
};
