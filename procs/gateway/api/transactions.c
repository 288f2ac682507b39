/* transactions.c - see transactions.h: from the body to one entry of the log. */
#include "procs/gateway/api/transactions.h"

#include "base/check.h"
#include "base/clock.h"
#include "ipc/transaction.h"
#include "procs/gateway/api/checks.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/routes.h"
#include "procs/gateway/request/admission.h"
#include "procs/gateway/request/idempotency_key.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/request/phases.h"
#include "procs/gateway/request/unknown_fields.h"
#include "shm/metrics.h"

#define TRANSACTIONS_ITEMS 5000
#define TRANSACTIONS_MARKS (3 * BODY_VALUES_MAX) /* enough for the most calls and items together */
#define TRANSACTIONS_CALL_DEPTH 3                /* {"do":[{ */
#define TRANSACTIONS_PACKING_BYTES (1u << 20)    /* more than packing adds to all calls */
#define TRANSACTIONS_DISK_BYTES (64u << 20)
#define TRANSACTIONS_TMPFS_PART 16 /* of the limit of the cache, but at least ... */
#define TRANSACTIONS_TMPFS_BYTES                                                                   \
    (3u << 19) /* ... room for a value of 1 MiB, or a pop of 1000 items */

_Static_assert(LIMIT_BATCH_ITEMS == TRANSACTION_CALLS, "params_array bounds the calls");

/* ---- the body -------------------------------------------------------------------------------- */

static void transactions_on_gone(void *memory)
{
    struct transaction *transaction = memory;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        gather_buf_fini(&transaction->lists[i]);
}

/* The calls are `count` values of the body, from first to end. */
static struct transaction *transactions_new(struct request *request, const struct body_value *first,
                                            const struct body_value *end, size_t count)
{
    size_t bytes =
        sizeof(struct transaction) + count * (1 + CHECKS_MAX) * sizeof(struct transaction_command);
    struct transaction *transaction =
        h2o_mem_alloc_shared(&request->http->pool, bytes, transactions_on_gone);
    *transaction = (struct transaction){.next = first, .end = end};
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        gather_buf_init(&transaction->lists[i], LIMIT_COMMAND_BYTES);
    return transaction;
}

/* NULL: the request is refused, or needs another step. */
static struct transaction *transactions_parse(struct request *request)
{
    struct body *body = &request->body;
    if (request->steps == 0) {
        body_begin(body, &request->http->pool, request->http->entity.base,
                   request->http->entity.len);
        body_keep_raw(body, "data", TRANSACTIONS_CALL_DEPTH); /* of events */
        body->most_marks = TRANSACTIONS_MARKS;
    }
    if (!params_parse(request, REPLY_BATCH_TOO_LARGE)) {
        unsigned place;
        if (body_is_wrong_in(body, "do", &place))
            request_refuse_for_call(request, request, place);
        return NULL;
    }
    if (!params_check_no_encoding(request, body_root(body), "do") ||
        !unknown_fields_check_body(request, body_root(body)))
        return NULL;
    const struct body_value *calls = params_array(request, body_root(body), "do");
    return calls != NULL
               ? transactions_new(request, body_first(calls), body_next(calls), body_count(calls))
               : NULL;
}

/* ---- the calls ------------------------------------------------------------------------------- */

static const struct route *transactions_find_check(struct request *call)
{
    const struct body_value *named = body_find(call->call, "of");
    struct slice text = slice_of(NULL, 0);
    enum change_of of = CHANGE_OF_VALUES;
    if (body_find(call->call, "lock") != NULL)
        return &routes_lock_check;
    body_text(named, &text);
    return named == NULL || params_of(call, text, &of) ? &routes_key_checks[of] : NULL;
}

/* NULL after a refusal. */
static const struct route *transactions_find_route(struct request *call)
{
    struct slice path;
    if (!body_text(body_find(call->call, "call"), &path) || path.len > LIMIT_KEY_BYTES) {
        request_refuse(
            call, REPLY_BAD_REQUEST,
            "each item of 'do' must be an object whose 'call' is a path, such as '/set'");
        return NULL;
    }
    if (slice_equal(path, slice_text("/check")))
        return transactions_find_check(call);
    const struct route *route = routes_find_call(path);
    if (route == NULL)
        request_refuse_about(call, REPLY_BAD_REQUEST, "'", path,
                             "' is not a call that a transaction can have, such as '/set'");
    return route;
}

/* Appends a packed command to the list of its worker. */
static void transactions_append(struct transaction *transaction, struct transaction_command command,
                                const struct gather_buf *packed)
{
    const enum proc worker = command.route->worker;
    struct pack pack;
    pack_init_gather(&pack, &transaction->lists[PROC_WORKER_SLOT(worker)]);
    pack_gather(&pack, packed);
    CHECK(pack_result(&pack) == 0); /* a list may be twice as large as a body */
    transaction->lengths[PROC_WORKER_SLOT(worker)]++;
    transaction->workers |= PROC_WORKER_BIT(worker);
    command.place = transaction->calls;
    transaction->commands[transaction->count++] = command;
}

/* Adds a check for each condition of the call. False: it has a refusal, or needs another step. */
static bool transactions_add_checks(struct transaction *transaction, struct request *call)
{
    struct checks checks;
    if (!checks_take_all(call, &checks))
        return false;
    for (unsigned i = 0; i < checks.count; i++) {
        const struct command *command = &checks.list[i].command;
        struct gather_buf packed;
        struct pack pack;
        gather_buf_init(&packed, LIMIT_COMMAND_BYTES);
        pack_init_gather(&pack, &packed);
        CHECK(command_pack(&pack, command) == 0);
        request_need_level(call, command_level((int)command->operation));
        const struct transaction_command check = {.route = checks.list[i].route,
                                                  .object = call->call,
                                                  .key = command->key,
                                                  .is_condition = true};
        transactions_append(transaction, check, &packed);
        gather_buf_fini(&packed);
    }
    return true;
}

/* Adds the call that has just packed its command. False: the call has a refusal. */
static bool transactions_add(struct transaction *transaction, struct request *call)
{
    const struct route *route = call->route;
    const unsigned slot = PROC_WORKER_SLOT(route->worker);
    transaction->items += call->write.items;
    if (transaction->items > TRANSACTIONS_ITEMS) {
        request_refuse(call, REPLY_BATCH_TOO_LARGE,
                       "the batches, ids and pops of the transaction have more than 5000 items");
        return false;
    }
    /* Only events can outgrow the body: text that arrives in base64 is stored with escapes. */
    if (gather_buf_len(&transaction->lists[slot]) + gather_buf_len(&call->shared->command) >
        call->shared->process->config.limits.max_body_bytes + TRANSACTIONS_PACKING_BYTES) {
        request_refuse(call, REPLY_PAYLOAD_TOO_LARGE,
                       "the events of the transaction are larger than limits.maxBody as JSON");
        return false;
    }
    const struct transaction_command command = {.route = route,
                                                .object = call->call,
                                                .key = call->write.key,
                                                .items = call->write.items,
                                                .is_list = call->write.is_list};
    transactions_append(transaction, command, &call->shared->command);
    transaction->copied_bytes += copying_estimate(call, route->command, call->write.key);
    transaction->rated[route->rate_class]++;
    transaction->writes = transaction->writes || route->right != ROUTE_MAY_READ;
    transaction->calls++;
    return true;
}

/* False: the request is refused, or needs another step. */
static bool transactions_take_calls(struct request *request, struct transaction *transaction)
{
    uint64_t until_ns = clock_boot_ns() + STEP_NS;
    do {
        struct request call;
        request_init_call(&call, request, request->route, transaction->next);
        if (!transaction->is_one_write)
            call.route = transactions_find_route(&call);
        if (call.route == NULL || !request_pack_call(&call) ||
            !transactions_add_checks(transaction, &call) || !transactions_add(transaction, &call)) {
            if (call.verdict == REQUEST_UNFINISHED)
                break;
            transactions_refuse(request, &call, transaction->calls);
            return false;
        }
        request_need_level(request, call.write.level);
        transaction->next = body_next(transaction->next);
        if (transaction->next == transaction->end)
            return true;
    } while (clock_boot_ns() < until_ns);
    request_again(request);
    return false;
}

static bool transactions_pass_limiters(struct request *request,
                                       const struct transaction *transaction)
{
    if (!admission_pass_scope_limiter(request, transaction->calls, 1))
        return false;
    for (unsigned i = 0; i < RATE_CLASS_COUNT; i++) {
        if (transaction->rated[i] > 0 &&
            !admission_pass_limiter(request, (enum rate_class)i, transaction->rated[i]))
            return false;
    }
    return true;
}

/* Storage and cacheq each refuse a part before it copies more than their limit. */
static bool transactions_may_copy(struct request *request, struct transaction *transaction)
{
    const uint64_t most_bytes = 2ull * TRANSACTION_TOUCHED_BYTES;
    uint64_t bytes =
        transaction->copied_bytes < most_bytes ? transaction->copied_bytes : most_bytes;
    return copying_begin(
        request, bytes * COPYING_TRANSACTION_FACTOR,
        "too many transactions with large values are in progress; nothing was written",
        &transaction->copying);
}

/* ---- the entry ------------------------------------------------------------------------------- */

/* The limit_bytes of a part. On tmpfs they must fit next to a full cache (base/room.h). */
static uint64_t transactions_limit(const struct request *request, enum proc worker)
{
    const struct transaction *transaction = request->own;
    if (transaction->is_one_write)
        return TRANSACTION_ONE_WRITE;
    if (worker == PROC_STORAGE)
        return TRANSACTIONS_DISK_BYTES;
    uint64_t bytes = write_cache_limit(request->shared) / TRANSACTIONS_TMPFS_PART;
    return bytes > TRANSACTIONS_TMPFS_BYTES ? bytes : TRANSACTIONS_TMPFS_BYTES;
}

/* Replaces a list of calls with the command that holds it. */
static void transactions_make_part(const struct request *request, enum proc worker,
                                   struct gather_buf *list)
{
    struct gather_buf part;
    struct pack pack;
    gather_buf_init(&part, LIMIT_COMMAND_BYTES);
    pack_init_gather(&pack, &part);
    idempotency_key_pack(request, &pack);
    transaction_pack(&pack, &request->who.scope, transactions_limit(request, worker), list);
    CHECK(pack_result(&pack) == 0);
    gather_buf_fini(list);
    *list = part;
}

static void transactions_propose(struct request *request, struct transaction *transaction)
{
    struct upload_command parts[PROC_WORKER_COUNT];
    unsigned count = 0;
    request_need_level(request, command_level(COMMAND_TRANSACTION));
    if (!transaction->writes)
        request->idempotency_key = NULL;
    /* Another body may concern other workers. One worker must see both to find the key reused. */
    if (request->idempotency_key != NULL)
        transaction->workers |= PROC_WORKER_BIT(request->route->worker);
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        struct gather_buf *list = &transaction->lists[PROC_WORKER_SLOT(worker)];
        if ((transaction->workers & PROC_WORKER_BIT(worker)) == 0)
            continue;
        if (transaction->lengths[PROC_WORKER_SLOT(worker)] > TRANSACTION_CALLS)
            request_need_level(request, TRANSACTION_CONDITIONS_LEVEL);
        transactions_make_part(request, worker, list);
        parts[count++] = (struct upload_command){worker, list};
    }
    write_submit_all(request, parts, count, transactions_answer);
    if (request->verdict == REQUEST_ANSWERED || transaction->is_one_write)
        return;
    metric_size(&metrics->transaction_calls, transaction->calls);
    metric_add(&metrics->transactions_shared_total, count > 1);
}

void call_transaction(struct request *request)
{
    if (request->own == NULL)
        request->own = transactions_parse(request);
    struct transaction *transaction = request->own;
    if (transaction != NULL && transactions_take_calls(request, transaction)) {
        if (transactions_pass_limiters(request, transaction) &&
            transactions_may_copy(request, transaction))
            transactions_propose(request, transaction);
    } else if (request->verdict == REQUEST_ANSWERED) {
        admission_pass_limiter(request, RATE_VALUES,
                               1); /* bad requests count, as for other calls */
    }
}

/* The request was counted for the rate limits when it was admitted. */
bool call_transaction_of_one(struct request *request)
{
    struct transaction *transaction = request->own;
    const struct body_value *body;
    if (!params_body(request, REPLY_BAD_REQUEST, &body))
        return true;
    if (transaction == NULL) {
        if (!checks_are_named(request))
            return false;
        request->own = transaction = transactions_new(request, body, body_next(body), 1);
        transaction->is_one_write = true;
    }
    if (transactions_take_calls(request, transaction) &&
        copying_begin(request, transaction->copied_bytes, COPYING_WRITES, &transaction->copying))
        transactions_propose(request, transaction);
    return true;
}
