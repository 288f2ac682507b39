/* request_propose.c - see request.h: what a request sends to raft. That is a command, a pop that
 * waits, or a question about the cluster. */
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/gateway/http/h2o/await.h"
#include "procs/gateway/request/request_private.h"
#include "shm/metrics.h"

void request_need_level(struct request *request, uint32_t level)
{
    request->write.level = level > request->write.level ? level : request->write.level;
}

struct pack *request_command(struct request *request)
{
    struct request_shared *shared = request->shared;
    gather_buf_clear(&shared->command, SIZE_MAX);
    pack_init_gather(&shared->command_pack, &shared->command);
    request_pack_key(request, &shared->command_pack);
    return &shared->command_pack;
}

static void request_applied(struct request *request, const struct inflight_outcome *outcome)
{
    const struct route *route = request->route;
    (route->applied != NULL ? route->applied : write_answer)(request, outcome);
}

void request_refuse_outcome(struct request *request, int error)
{
    const char *message;
    enum reply_error type = reply_of_outcome(error, &message);
    if (error == E_CONFLICT && request->route->conflict.message != NULL) {
        message = request->route->conflict.message;
        type = request->route->conflict.reason;
    }
    if (error == E_NOT_FOUND && request->route->not_found != NULL)
        message = request->route->not_found;
    if (error == E_UPGRADE_PENDING && request->write.has_bytes)
        message = "some nodes take only UTF-8 text as a value: upgrade them; nothing was written";
    if (type == REPLY_INTERNAL)
        LOG_ERROR("write_refused", LOG_STR("path", request->route->path),
                  LOG_STR("error", error_name(error)));
    if (type == REPLY_RATE_LIMITED)
        request_refuse_later(request, message, 0);
    else if (error == E_NO_LEADER)
        request_refuse_no_leader(request,
                                 reads_obstacle(request_reads(request->shared, PROC_STORAGE)),
                                 "; nothing was written");
    else
        request_refuse(request, type, message);
}

static void request_refuse_quota(struct request *request, struct slice limit)
{
    metric_add(&metrics->quota_refused_writes_total, 1);
    request_refuse_about(request, REPLY_QUOTA_EXCEEDED, "the write would exceed the scope's ",
                         limit, "; nothing was written; see GET /limits");
}

void request_show_outcome(struct request *request, const struct inflight_outcome *outcome)
{
    if (outcome->error == 0)
        request_applied(request, outcome);
    else if (outcome->error == E_STORAGE_FULL && outcome->index == 0) /* the leader refused it */
        request_refuse(request, REPLY_STORAGE_FULL,
                       "the disk or tmpfs of a node is nearly full; nothing was written; "
                       "the leader's log names it (member_lacks_room, writes_refused)");
    else if (outcome->error == E_QUOTA_EXCEEDED)
        request_refuse_quota(request, outcome->detail);
    else if (request->route->refused != NULL &&
             (outcome->error == E_CONFLICT || outcome->error == E_KEY_MISSING ||
              outcome->error == E_QUEUE_EMPTY))
        request->route->refused(request, outcome);
    else
        request_refuse_outcome(request, outcome->error);
}

void request_on_outcome(void *arg, const struct inflight_outcome *outcome)
{
    struct request *request = arg;
    struct inflight_outcome first;
    request->ticket = 0;
    request->pop = NULL;
    if (outcome->error == E_QUEUE_EMPTY && request_key_has_ended(request)) {
        request_refuse_token(request);
    } else if (request->write.ended != NULL) {
        request->write.ended(request, outcome);
    } else {
        bool is_replay = request_take_replay(outcome, &first, &request->write.age_ms);
        request_show_outcome(request, &first);
        request->reply.is_replay = is_replay;
    }
    if (route_has(request->route,
                  ROUTE_REVOKES)) /* also after a 404: another request may just have done it */
        request_await_revocation(request);
    else
        request_send(request);
}

/* If the worker of this node has no room, only the other nodes would apply the write, and this
 * client would get no answer in time. Then builds a refusal, and returns true. */
static bool request_finds_no_room(struct request *request, enum proc worker)
{
    if (board_read_lack(request->shared->board, worker) != BOARD_LACKS_ALL)
        return false;
    request_refuse(request, REPLY_STORAGE_FULL,
                   worker == PROC_STORAGE
                       ? "this node's disk is full; nothing was written; see its log"
                       : "this node's tmpfs is full; nothing was written; see its log");
    return true;
}

/* If the worker that would apply the write cannot start, builds a refusal, and returns true. */
static bool request_finds_it_broken(struct request *request, enum proc worker)
{
    const char *why = read_broken(request->shared->board, worker);
    if (why)
        request_refuse_about(request, REPLY_NO_LEADER, "", slice_text(why),
                             "; nothing was written");
    return why != NULL;
}

bool request_may_propose(struct request *request, enum proc worker)
{
    return !request_is_of_outcast(request) && !request_finds_it_broken(request, worker) &&
           !request_finds_no_room(request, worker);
}

static int request_upload(struct request *request, const struct upload_command *commands,
                          unsigned count)
{
    const struct command_upload_params params = {
        commands,
        count,
        request->write.level,
        {request->shared->process->config.limits.request_timeout_ms, request_on_outcome, request}};
    struct upload *upload;
    int error = command_upload_begin(&request->shared->pieces, &params, &upload);
    if (error == 0)
        request_await(request, &upload->wait);
    return error;
}

static int request_add(struct request *request, const struct upload_command *commands,
                       unsigned count)
{
    struct entry_part parts[PROC_WORKER_COUNT];
    for (unsigned i = 0; i < count; i++) {
        CHECK(gather_buf_settle(commands[i].bytes) == 0);
        parts[i] = (struct entry_part){commands[i].worker, buf_slice(&commands[i].bytes->own)};
    }
    const struct inflight_write write = {.parts = parts,
                                         .part_count = count,
                                         .level = request->write.level,
                                         .origin = request->http->conn->id,
                                         .deadline_ns = request->deadline_ns,
                                         .done = request_on_outcome,
                                         .arg = request};
    return inflight_add(request->shared->inflight, &write, &request->ticket);
}

void request_propose_all(struct request *request, const struct upload_command *commands,
                         unsigned count, request_outcome_fn *ended)
{
    size_t len = 0;
    request->write.ended = ended;
    if (request_is_of_outcast(request))
        return;
    for (unsigned i = 0; i < count; i++) {
        if (request_finds_it_broken(request, commands[i].worker) ||
            request_finds_no_room(request, commands[i].worker))
            return;
        len += gather_buf_len(commands[i].bytes);
    }
    request_hold(request);
    int error = len > COMMAND_UPLOAD_FROM_BYTES ? request_upload(request, commands, count)
                                                : request_add(request, commands, count);
    if (error != 0)
        request_refuse_outcome(request, error);
}

void request_propose(struct request *request, enum proc worker)
{
    const struct upload_command command = {worker, &request->shared->command};
    if (request->call == NULL)
        request_propose_all(request, &command, 1, NULL);
}

/* The guard needs the key when the body may be freed already. */
static void request_keep(struct request *request, struct slice bytes)
{
    void *copy = h2o_mem_alloc_pool(&request->http->pool, bytes.len);
    memcpy(copy, bytes.data, bytes.len);
    request->write.key = slice_of(copy, bytes.len);
}

static void request_on_left(void *arg)
{
    struct request *request = arg;
    if (request->pop != NULL)
        pop_end(request->pop);
}

static void request_wait_in_line(struct request *request, const struct command *command)
{
    const enum proc worker = request->route->worker;
    const enum blocking_kind kind = worker == PROC_STORAGE ? BLOCKING_OF_LOCKS : BLOCKING_OF_ITEMS;
    const struct pop_params params = {
        .command = command,
        .patience_ms = request->shared->process->config.limits.request_timeout_ms,
        .origin = request->http->conn->id,
        .done = request_on_outcome,
        .arg = request};
    if (request_is_of_outcast(request) || request_finds_it_broken(request, worker) ||
        request_finds_no_room(request, worker))
        return;
    request->may_wait = true;
    request_hold(request);
    request_follow_key(request);
    int error = pop_begin(request->shared->pops[kind], &params, &request->pop);
    if (error != 0)
        request_refuse_outcome(request, error);
    else
        http_tell_left(request->http, request_on_left, request);
}

/* What a client gets here goes back if it leaves. So a first answer may no longer be true, and only
 * the worker can tell. */
void request_pop(struct request *request, const struct command *wanted)
{
    uint8_t once[IDEMPOTENCY_HASH_BYTES];
    struct command command = *wanted;
    bool is_pop = command.operation == COMMAND_QUEUE_POP || command.operation == COMMAND_QUEUE_TAKE;
    if (request->idempotency_key.len > 0) {
        request_hash_key(request, once);
        request->idempotency_key =
            slice_of(NULL, 0); /* this command has it, and needs none around it */
        command.operation =
            is_pop ? COMMAND_QUEUE_TAKE_IDEMPOTENT : COMMAND_LOCK_ACQUIRE_IDEMPOTENT;
        command.idempotency_hash = slice_of(once, sizeof(once));
        command.body_hash = request->body_hash;
    }
    request_keep(request, command.key);
    request->write.takes =
        command.operation != COMMAND_QUEUE_POP &&
        command.operation != COMMAND_LOCK_ACQUIRE_IDEMPOTENT; /* its client may ask again */
    if (command.wait_ms > 0) {
        request_wait_in_line(request, &command);
        return;
    }
    CHECK(command_pack(request_command(request), &command) == 0);
    request_propose(request, request->route->worker);
}

bool request_hand_over(struct request *request, struct slice popped)
{
    const struct undelivered_place place = {.scope = request->who.scope, .key = request->write.key};
    struct buf leases;
    buf_init(&leases, popped.len);
    undelivered_find_leases(&leases, popped);
    bool has_left = leases.len > 0 && http_client_has_ended(request->http);
    if (has_left) {
        undelivered_give_back(&request->shared->returns, &place, buf_slice(&leases));
    } else if (leases.len > 0) {
        request->leases =
            slice_of(h2o_mem_alloc_pool(&request->http->pool, leases.len), leases.len);
        memcpy((void *)request->leases.data, leases.data, leases.len);
    }
    buf_fini(&leases);
    return !has_left;
}

bool request_hand_over_lock(struct request *request, uint64_t fence)
{
    const struct undelivered_place place = {
        .scope = request->who.scope, .key = request->write.key, .is_lock = true};
    bool has_left = request->write.takes && http_client_has_ended(request->http);
    if (has_left)
        undelivered_release(&request->shared->returns, &place, fence);
    else if (request->write.takes)
        request->fence = fence;
    return !has_left;
}

bool request_client_has_left(void *arg)
{
    const struct request *request = arg;
    return http_client_has_left(request->http);
}

/* ---- asking ------------------------------------------------------------------------------------
 */

static void request_on_asked(void *arg, const struct admin_result *answer)
{
    struct request *request = arg;
    request->called(request, answer);
    if (request->verdict == REQUEST_ANSWERED) /* otherwise the handler sends it itself */
        request_send(request);
}

void request_rpc(struct request *request, const struct admin_call *call, request_rpc_fn *done)
{
    request->ask = *call;
    request->called = done;
    request->ask.deadline_ns = request->deadline_ns;
    request->ask.done = request_on_asked;
    request->ask.arg = request;
    request_hold(request);
    if (ask_begin(request_asks(request->shared, request->ask.kind), &request->ask) != 0)
        request_refuse_later(request, "too many requests of this kind are in progress", 0);
}
