/* wake.c - QUEUE_WAKE, which does what is due in all queues and batches. They take turns. */
#include <string.h>
#include <sys/param.h>

#include "base/bytes.h"
#include "procs/cacheq/queues/batch_commands.h"
#include "procs/cacheq/queues/queue_timers.h"
#include "procs/cacheq/queues/queues.h"
#include "procs/cacheq/queues/ready.h"

/* `stored` is the queue's record in "wakes". */
static int wake_queue(struct cacheq *cacheq, const struct apply_context *context,
                      const MDB_val *stored, struct ready_step *step)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    struct queue_view queue;
    struct scope scope;

    if (stored->mv_size <= SCOPE_BYTES || stored->mv_size > sizeof(bytes))
        return E_CORRUPT;
    memcpy(bytes, stored->mv_data, stored->mv_size);
    memcpy(scope.id, bytes, SCOPE_BYTES);
    const struct slice name = slice_of(bytes + SCOPE_BYTES, stored->mv_size - SCOPE_BYTES);
    int error = queue_get(context->txn, cacheq->queues, &scope, name, &queue);
    if (error != 0)
        return error == E_QUEUE_NOT_FOUND ? E_CORRUPT : error;
    error = ready_run(cacheq, context, &queue, step);
    if (queue_timers_is_due(&queue, context))
        queue.next_ms = context->stamp_ms;
    return error != 0 ? error : queues_put(cacheq, context->txn, &scope, name, &queue);
}

/* Does some of the due work of the first queue or batch. The rest waits until the others have had
 * their turn. Returns E_NOT_FOUND if nothing is due. */
static int wake_first(struct cacheq *cacheq, const struct apply_context *context,
                      struct ready_step *step)
{
    const unsigned work = MIN(step->work_left, WAKE_TURN_PARTS);
    struct ready_step turn = {work, step->bytes};
    MDB_val key, stored;

    cacheq->wake_ms = UINT64_MAX;
    int error = key_seek(context->txn, cacheq->wakes, MDB_FIRST, &key, &stored);
    if (error != 0)
        return error;
    cacheq->wake_ms = bytes_get_key_u64(key.mv_data);
    if (cacheq->wake_ms > context->stamp_ms)
        return E_NOT_FOUND;
    const uint64_t id = bytes_get_key_u64((const uint8_t *)key.mv_data + sizeof(uint64_t));
    error = stored.mv_size == 0 ? batches_wake(cacheq, context, id, &turn)
                                : wake_queue(cacheq, context, &stored, &turn);
    step->work_left -= work - turn.work_left;
    step->bytes = turn.bytes;
    return error;
}

static int wake_all(struct cacheq *cacheq, const struct apply_context *context, struct command *,
                    struct worker_result *result)
{
    struct ready_step step = {.work_left = WAKE_STEP_PARTS};
    unsigned visits = 0; /* even those that found nothing due */
    int error = 0;

    cacheq->wakings++;
    cacheq->applying.handover.is_wake = true;
    while (error == 0 && !ready_step_is_over(&step) && visits++ < WAKE_STEP_PARTS)
        error = wake_first(cacheq, context, &step);
    worker_result_add_text(result, (int64_t)(WAKE_STEP_PARTS - step.work_left));
    return error == E_NOT_FOUND ? 0 : error;
}

const struct cacheq_command wake_commands[] = {
    {COMMAND_QUEUE_WAKE, wake_all},
    {0, NULL},
};
