/* transactions_answer.c - see transactions.h: makes one answer of the results of all parts. */
#include <limits.h>

#include "base/error.h"
#include "ipc/transaction.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/transactions.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/idempotency_key.h"
#include "procs/gateway/request/long_answer.h"
#include "procs/gateway/request/phases.h"
#include "shm/metrics.h"

#define TRANSACTIONS_NO_CALL UINT_MAX

/* What a worker says of its part. The first in this order decides the answer. */
enum part_rank {
    PART_KEY_REUSED, /* by the row's worker, which knows the key of every applied request */
    PART_REPLAYED, /* a worker that aborted has not remembered the key, and may now say anything */
    PART_FAILED,   /* as a whole */
    PART_REFUSED,  /* because of one call */
    PART_ABORTED,
    PART_APPLIED,
    PART_NONE /* the worker had no part */
};

struct part_result {
    enum part_rank rank;
    struct inflight_outcome outcome; /* of a replay: the first one; of a refusal: the call's */
    unsigned call; /* the refused one in transaction->commands, or TRANSACTIONS_NO_CALL */
    uint64_t age_ms;
};

/* ---- which result counts --------------------------------------------------------------------- */

/* Turns a place in a worker's part into the place in transaction->commands. */
static unsigned transactions_place(const struct transaction *transaction, enum proc worker,
                                   uint64_t place)
{
    for (unsigned i = 0; i < transaction->count; i++) {
        if (transaction->commands[i].route->worker == worker && place-- == 0)
            return i;
    }
    return TRANSACTIONS_NO_CALL;
}

static enum part_rank transactions_rank(bool knows_keys, int error, unsigned call)
{
    switch (error) {
    case 0:
        return PART_APPLIED;
    case E_ABORTED:
        return PART_ABORTED;
    case E_REPLAYED:
        return PART_REPLAYED;
    case E_KEY_REUSED:
        return knows_keys ? PART_KEY_REUSED : PART_FAILED;
    default:
        return call != TRANSACTIONS_NO_CALL ? PART_REFUSED : PART_FAILED;
    }
}

static struct part_result transactions_read_result(const struct request *request, enum proc worker,
                                                   const struct inflight_outcome *outcome)
{
    const struct transaction *transaction = request->own;
    struct part_result result = {.rank = PART_NONE, .call = TRANSACTIONS_NO_CALL};
    struct transaction_refusal refusal;
    if ((transaction->workers & PROC_WORKER_BIT(worker)) == 0)
        return result;
    if (outcome->parts != NULL)
        outcome = &outcome->parts[PROC_WORKER_SLOT(worker)];
    idempotency_key_take_replay(outcome, &result.outcome, &result.age_ms);
    if (result.outcome.error != 0 && result.outcome.detail.len > 0 &&
        transaction_refusal_decode(&refusal, result.outcome.detail) == 0) {
        result.call = transactions_place(transaction, worker, refusal.call);
        result.outcome.detail = refusal.detail;
    }
    result.rank = transactions_rank(worker == request->route->worker, outcome->error, result.call);
    return result;
}

static bool transactions_precedes(const struct part_result *one, const struct part_result *other)
{
    if (one->rank != other->rank)
        return one->rank < other->rank;
    if (one->rank == PART_REPLAYED && one->outcome.index != other->outcome.index)
        return one->outcome.index < other->outcome.index;
    return one->call < other->call;
}

/* A success needs the results of all parts, and an error must not hide a part that was applied. */
static bool transactions_is_certain(const struct part_result *results,
                                    const struct part_result *first)
{
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        const struct part_result *result = &results[i];
        bool is_missing = result->rank != PART_NONE &&
                          (result->outcome.error != 0 || result->rank != first->rank);
        if (first->outcome.error == 0 ? is_missing : result->rank == PART_APPLIED)
            return false;
    }
    return first->outcome.error != E_ABORTED;
}

/* ---- the answer ------------------------------------------------------------------------------ */

/* Lets the row of the command at this place build its answer, in *call. */
static void transactions_answer_call(struct request *call, const struct request *request,
                                     unsigned place, const struct inflight_outcome *outcome)
{
    const struct transaction *transaction = request->own;
    const struct transaction_command *taken = &transaction->commands[place];
    request_init_call(call, request, taken->route, taken->object);
    call->write.key = taken->key;
    call->write.items = taken->items;
    call->write.is_list = taken->is_list;
    write_show_outcome(call, outcome);
}

/* Takes the next detail off the list of the command's worker. */
static int transactions_next_outcome(const struct transaction_command *command,
                                     struct part_result *results, struct inflight_outcome *out)
{
    struct inflight_outcome *part = &results[PROC_WORKER_SLOT(command->route->worker)].outcome;
    *out = (struct inflight_outcome){.index = part->index};
    return transaction_next(&part->detail, &out->detail) ? 0 : E_TRUNCATED;
}

/* Appends the answer of the command at this place. A condition has none. */
static int transactions_say_result(struct buf *out, const struct request *request, unsigned place,
                                   struct part_result *results)
{
    const struct transaction *transaction = request->own;
    const struct transaction_command *command = &transaction->commands[place];
    struct inflight_outcome outcome;
    struct request call;
    int error = transactions_next_outcome(command, results, &outcome);
    if (error != 0 || command->is_condition)
        return error;
    if (command->route->kind == ROUTE_READ && outcome.detail.len == 0) {
        json_put_null(out, NULL);
        return 0;
    }
    json_put_name(out, NULL);
    long_answer_begin_part(request->long_answer, out->len);
    transactions_answer_call(&call, request, place, &outcome);
    return buf_append(out, call.reply.body.base, call.reply.body.len);
}

static void transactions_say_results(struct request *request, uint64_t index,
                                     struct part_result *results)
{
    const struct transaction *transaction = request->own;
    struct buf out;
    buf_init(&out, request->shared->answer.max);
    request->long_answer = long_answer_new(request->http, &request->shared->steps);
    int error = 0;
    json_begin(&out);
    json_put_uint(&out, "index", index);
    json_open_array(&out, "results");
    for (unsigned i = 0; i < transaction->count && error == 0; i++)
        error = transactions_say_result(&out, request, i, results);
    json_close_array(&out);
    if (error == 0 && json_end(&out) == 0)
        request_reply_with(request, &out);
    else
        request_refuse_outcome(request, E_OUTCOME_UNKNOWN);
    buf_fini(&out);
}

/* The write follows its checks, and the request's own row answers it. */
static void transactions_say_write(struct request *request, struct part_result *results)
{
    const struct transaction *transaction = request->own;
    struct inflight_outcome outcome;
    int error = 0;
    for (unsigned i = 0; i < transaction->count && error == 0; i++)
        error = transactions_next_outcome(&transaction->commands[i], results, &outcome);
    request->write.key = transaction->commands[transaction->count - 1].key;
    if (error == 0)
        write_show_outcome(request, &outcome);
    else
        request_refuse_outcome(request, E_OUTCOME_UNKNOWN);
}

void transactions_refuse(struct request *request, const struct request *call, unsigned place)
{
    const struct transaction *transaction = request->own;
    if (!transaction->is_one_write) {
        request_refuse_for_call(request, call, place);
        return;
    }
    request->reply = call->reply;
    request->verdict = REQUEST_ANSWERED;
}

void transactions_answer(struct request *request, const struct inflight_outcome *outcome)
{
    struct part_result results[PROC_WORKER_COUNT];
    const struct part_result *first = &results[0];
    const struct transaction *transaction = request->own;
    copying_end(transaction->copying); /* a client that reads slowly must not keep others out */
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        results[i] = transactions_read_result(request, (enum proc)(PROC_FIRST_WORKER + i), outcome);
        first = transactions_precedes(&results[i], first) ? &results[i] : first;
    }
    if (!transactions_is_certain(results, first)) {
        request_refuse_outcome(request, E_OUTCOME_UNKNOWN);
        return;
    }
    request->write.age_ms = first->age_ms;
    if (first->outcome.error == 0 && transaction->is_one_write) {
        transactions_say_write(request, results);
    } else if (first->outcome.error == 0) {
        transactions_say_results(request, first->outcome.index, results);
    } else if (first->call != TRANSACTIONS_NO_CALL) {
        struct request call;
        transactions_answer_call(&call, request, first->call, &first->outcome);
        transactions_refuse(request, &call, transaction->commands[first->call].place);
    } else {
        write_show_outcome(request, &first->outcome);
    }
    request->reply.is_replay = first->rank == PART_REPLAYED;
    if (transaction->is_one_write)
        return;
    metric_add(&metrics->transactions_applied_total, first->rank == PART_APPLIED);
    metric_add(&metrics->transactions_refused_total, first->rank == PART_REFUSED);
}
