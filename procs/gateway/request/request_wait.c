/* request_wait.c - see request.h: a request that waits, and what it is told when waiting is useless
 * or has taken too long. */
#include "procs/gateway/http/h2o/await.h"
#include "procs/gateway/request/request_private.h"
#include "shm/standing.h"

struct request_guard {
    struct request *request;
};

static void request_on_gone(void *memory)
{
    struct request_guard *guard = memory;
    struct request *request = guard->request;
    wait_cancel(request->awaited);
    if (request->waits_at != NULL)
        read_wait_end(request->waits_at, &request->wait);
    const struct undelivered_place place = {request->who.scope, request->write.key,
                                            request->route->command == COMMAND_LOCK_ACQUIRE};
    if (request->ticket != 0 && request->write.takes)
        undelivered_follow(&request->shared->returns, &place, request->ticket);
    else if (request->ticket != 0)
        inflight_detach(request->shared->inflight, request->ticket);
    if (request->leases.len > 0 && !http_was_answered(request->http))
        undelivered_give_back(&request->shared->returns, &place, request->leases);
    if (request->fence != 0 && !http_was_answered(request->http))
        undelivered_release(&request->shared->returns, &place, request->fence);
    if (request->pop != NULL)
        pop_leave(request->pop);
    request_leave_revocations(request);
    subscriber_key_release(&request->shared->waiting_keys, &request->followed_key);
    ask_end(request_asks(request->shared, request->ask.kind), &request->ask);
    step_end(&request->shared->steps, &request->step);
}

void request_hold(struct request *request)
{
    if (request->guard != NULL)
        return;
    request->guard =
        h2o_mem_alloc_shared(&request->http->pool, sizeof(*request->guard), request_on_gone);
    request->guard->request = request;
    http_await(request->http);
}

void request_await(struct request *request, struct wait *wait)
{
    request_hold(request);
    wait_hold(wait, &request->awaited);
}

void request_refuse_no_leader(struct request *request, const char *why, const char *after)
{
    char text[MISSING_TEXT_BYTES];
    struct board_lease lease;
    const struct process *process = request->shared->process;
    if (board_read_lease(request->shared->board, &lease) == 0 &&
        standing_describe(text, &process->config, process->node, request->shared->board, &lease))
        why = text;
    request_refuse_about(request, REPLY_NO_LEADER,
                         "no leader or no quorum within the request timeout: ", slice_text(why),
                         after);
}

const char *request_why_outcast(const struct request_shared *shared)
{
    struct board_lease lease;
    if (reads_leader_is_known(request_reads(shared, PROC_STORAGE)) ||
        board_read_lease(shared->board, &lease) != 0)
        return NULL;
    if (lease.standing == BOARD_STANDING_REMOVED)
        return "this node was removed from its cluster; an operator has to add it again";
    if (lease.standing == BOARD_STANDING_REPLACED)
        return "this node's cluster was replaced by a new one; see its log";
    if (lease.standing == BOARD_STANDING_FOREIGN)
        return "this node's data belongs to a different cluster; see its log";
    return NULL;
}

bool request_is_of_outcast(struct request *request)
{
    const char *why = request_why_outcast(request->shared);
    if (why != NULL)
        request_refuse(request, REPLY_NO_LEADER, why);
    return why != NULL;
}

void request_cut_off(struct request *request, const char *why)
{
    if (!request_is_of_outcast(request))
        request_refuse_about(request, REPLY_NO_LEADER,
                             "this node receives no changes: ", slice_text(why),
                             "; try another node");
    request_send(request);
}

static void request_on_wake(void *arg, int error, enum read_mode mode, uint64_t index)
{
    struct request *request = arg;
    if (error != 0) {
        if (!request_is_of_outcast(request))
            request_refuse_no_leader(request, read_wait_obstacle(request->waits_at, &request->wait),
                                     request->route->kind == ROUTE_WRITE ? "; nothing was written"
                                                                         : "");
        request_send(request);
        return;
    }
    if (mode != READ_STALE) { /* a wait for the worker alone leaves the mode as it was */
        request->read.mode = mode;
        request->read.index = mode == READ_AT_INDEX ? index : 0;
    }
    request_run(request);
}

/* If the worker has yet to show its part of a transaction, a read index cannot help. */
static int request_begin_wait(struct request *request)
{
    const struct request_shared *shared = request->shared;
    if (request->read.shared_index > 0 &&
        request->waits_at == request_reads(shared, request->read.worker) &&
        board_read_applied(shared->board, request->read.worker) < request->read.shared_index)
        return read_wait_begin(request->waits_at, &request->wait, READ_STALE,
                               request->read.shared_index);
    return read_wait_begin(request->waits_at, &request->wait, request->read.mode,
                           request->read.index);
}

void request_wait_to_read(struct request *request)
{
    if (request->read.mode != READ_STALE && request_is_of_outcast(request)) {
        request_send(request);
        return;
    }
    request_hold(request);
    request->wait.wake = request_on_wake;
    request->wait.arg = request;
    request->wait.deadline_ns = request->deadline_ns;
    request->wait.needs_level =
        request->verdict == REQUEST_ADMITTED && request_proposes(request->route);
    request->wait.needs_time = route_has(request->route, ROUTE_NEEDS_TIME) ||
                               request->who.expires || request->wait.needs_level;
    request->waits_at = request->obstacle;
    if (request_begin_wait(request) == 0)
        return;
    request_refuse_later(request, "too many requests are waiting for a leader", 0);
    request_send(request);
}
