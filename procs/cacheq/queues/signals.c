/* signals.c - the commands that signal a job, which they find by its id or its order key. */
#include "base/error.h"
#include "ipc/popped.h"
#include "procs/cacheq/queues/jobs.h"
#include "procs/cacheq/queues/journals.h"
#include "procs/cacheq/queues/queue_commands.h"
#include "procs/cacheq/queues/queues.h"
#include "procs/cacheq/queues/ready.h"
#include "procs/cacheq/queues/sealed.h"
#include "shm/records/queue_keyed.h"

#define SIGNALS_SKIP_BYTES 64 /* work that is counted for each job that a search passes over */

/* Finds the command's job in its own queue, or with `from` among the dead letters of that queue.
 * E_NOT_FOUND. E_TOO_LARGE: the search by its order key has given up. */
static int signals_find(const struct cacheq *cacheq, const struct apply_context *context,
                        const struct command *command, const struct queue_view *queue,
                        struct slice from, struct queue_job *out)
{
    struct slice ids = command->jobs;
    unsigned skips = 0;
    struct job_id id;

    if (job_id_next(&ids, &id))
        return queue_find_job(cacheq->map, context->txn, queue, &id, out);
    int error =
        queue_keyed_find(cacheq->map, context->txn, queue, command->order_key, from, out, &skips);
    apply_keeps(context, (size_t)skips * SIGNALS_SKIP_BYTES);
    return error;
}

/* QUEUE_SIGNAL has no detail. */
static void signals_answer(const struct command *command, enum signalled outcome,
                           const struct job_id *job, struct worker_result *result)
{
    uint8_t bytes[1 + JOB_ID_BYTES] = {outcome};

    if (command->operation == COMMAND_QUEUE_SIGNAL_OPTIONS)
        worker_result_add(result, slice_of(bytes, 1 + job_id_put(bytes + 1, job)));
}

/* No handler has seen the job. Its steps show that it is a copy of one that has run. */
static bool signals_is_unstarted(const struct queue_item *item)
{
    return !queue_item_has_run(item) && !journals_have_step(item);
}

/* Signals a job that was found in this queue. */
static int signals_deliver(struct cacheq *cacheq, const struct apply_context *context,
                           const struct command *command, struct queue_view *queue,
                           struct queue_job *job, struct worker_result *result)
{
    const struct command in_queue = {.scope = queue->scope, .key = queue->key};
    const struct job_id id = job->item.job;
    bool is_repeated;

    if (command->removes_unstarted && signals_is_unstarted(&job->item)) {
        signals_answer(command, SIGNALLED_REMOVED, &id, result);
        int error = jobs_discard(cacheq, context, queue, job, DEPARTURE_REMOVED);
        return error != 0 ? error : ready_save(cacheq, context, &in_queue, queue);
    }
    int error =
        sealed_has_entry(cacheq, context->txn, &job->item, command->journal_entry, &is_repeated);
    if (error == 0 && !is_repeated)
        error = journals_admit(cacheq, context, command, &job->item, result);
    if (error != 0 || result->error != 0)
        return error;
    signals_answer(command, SIGNALLED_JOB, &id, result);
    if (is_repeated)
        return 0;
    error = queue_find_job(cacheq->map, context->txn, queue, &id, job);
    if (error == 0)
        error = jobs_signal(cacheq, context, queue, job, command->journal_entry);
    if (error == 0)
        error = ready_save(cacheq, context, &in_queue, queue);
    return error == E_NOT_FOUND ? E_CORRUPT : error;
}

/* A dead letter gets its signals too, because somebody may retry it. Errors as for signals_find. */
static int signals_deliver_dead(struct cacheq *cacheq, const struct apply_context *context,
                                const struct command *command, const struct queue_view *queue,
                                struct worker_result *result)
{
    uint8_t space[LIMIT_KEY_BYTES];
    const struct slice name = queue_dead_name(queue, context->level, space);
    struct queue_view dead;
    struct queue_job job;

    int error = name.len > 0 ? queue_get(context->txn, cacheq->queues, &queue->scope, name, &dead)
                             : E_NOT_FOUND;
    if (error == 0)
        error = signals_find(cacheq, context, command, &dead, queue->key, &job);
    if (error != 0)
        return error == E_QUEUE_NOT_FOUND ? E_NOT_FOUND : error;
    return signals_deliver(cacheq, context, command, &dead, &job, result);
}

/* The command has the operands of the push. */
static int signals_start(struct cacheq *cacheq, const struct apply_context *context,
                         struct command *command, struct worker_result *result)
{
    struct job_id job;

    int error = queues_push(cacheq, context, command, result);
    if (error != 0 || result->error != 0)
        return error;
    (void)pushed_split(buf_slice(&result->detail), &job);
    buf_clear(&result->detail);
    signals_answer(command, SIGNALLED_STARTED, &job, result);
    return 0;
}

static bool signals_is_valid(const struct command *command)
{
    struct slice ids = command->jobs;
    const bool has_id = job_id_next(&ids, &(struct job_id){});

    return ids.len == 0 && has_id != (command->order_key.len > 0) && !(has_id && command->starts) &&
           command->journal_entry.len > 0;
}

static int signals_signal(struct cacheq *cacheq, const struct apply_context *context,
                          struct command *command, struct worker_result *result)
{
    struct queue_view queue;
    struct queue_job job;
    bool found;

    if (command->operation == COMMAND_QUEUE_SIGNAL_OPTIONS) {
        command->journal_entry = command->value;
        slice_cut(&command->journal_entry, command->value.len - command->journal_len);
    }
    if (!signals_is_valid(command)) {
        result->error = E_BAD_COMMAND;
        return 0;
    }
    int error = queues_open(cacheq, context, command, &queue, result, &found);
    if (!found)
        return error;
    error = signals_find(cacheq, context, command, &queue, (struct slice){}, &job);
    if (error == 0)
        return signals_deliver(cacheq, context, command, &queue, &job, result);
    if (error == E_NOT_FOUND && command->starts)
        return signals_start(cacheq, context, command, result);
    if (error == E_NOT_FOUND)
        error = signals_deliver_dead(cacheq, context, command, &queue, result);
    if (error != E_NOT_FOUND && error != E_TOO_LARGE)
        return error;
    result->error = error == E_TOO_LARGE ? E_CONFLICT : command->is_optional ? 0 : E_NOT_FOUND;
    return 0;
}

const struct cacheq_command signals_commands[] = {
    {COMMAND_QUEUE_SIGNAL, signals_signal},
    {COMMAND_QUEUE_SIGNAL_OPTIONS, signals_signal},
    {0, nullptr},
};
