/* admin_rpc.c - a list of open calls. No id is used twice, so an answer to a call of an earlier
 * connection matches no open call. */
#include "procs/gateway/cluster/admin_rpc.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"
#include "shm/pages/metrics.h"

struct admin_progress { /* progress of this node's snapshots */
    uint64_t bytes, failures;
};

struct admin_open_call {
    struct wait wait;
    struct admin_rpc *rpc;
    TAILQ_ENTRY(admin_open_call) line;
    struct admin_call call;
    uint64_t id; /* 0: it was not sent over this connection */
    admin_done_fn *done;
    void *arg;
    struct admin_progress progress; /* progress when the present period of a backup began */
    unsigned failed_periods;
};

/* If the link does not accept the call now, it is sent when the link is up, or after a moment. */
static int admin_rpc_send(struct admin_rpc *rpc, struct admin_open_call *open)
{
    int error = rpc->wire.send(rpc->wire.arg, &open->call, ++rpc->last_id);
    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY);
    if (error == 0)
        open->id = rpc->last_id;
    else if (error == E_BUSY)
        timer_set_in(&rpc->retry_timer, ADMIN_RPC_RETRY_MS);
    return error;
}

static void admin_rpc_send_all(void *arg)
{
    struct admin_rpc *rpc = arg;
    struct admin_open_call *open;
    TAILQ_FOREACH (open, &rpc->calls, line) {
        if (open->id == 0 && admin_rpc_send(rpc, open) != 0)
            return;
    }
}

static void admin_rpc_remove(void *arg)
{
    struct admin_open_call *open = arg;
    wait_end(&open->wait);
    TAILQ_REMOVE(&open->rpc->calls, open, line);
    open->rpc->count--;
    free(open);
}

static void admin_rpc_finish(struct admin_open_call *open, const struct admin_result *result)
{
    admin_done_fn *done = open->done;
    void *arg = open->arg;
    admin_rpc_remove(open);
    done(arg, result);
}

static bool admin_rpc_may_have_changed(const struct admin_open_call *open)
{
    return open->call.kind == ADMIN_CALL_CHANGE && open->id != 0;
}

static struct admin_progress admin_rpc_progress(void)
{
    const struct metrics_page *page = metrics_page();
    struct admin_progress now;
    metrics_sum(page, offsetof(struct metrics, snapshot_progress_bytes_total), 1, &now.bytes);
    metrics_sum(page, offsetof(struct metrics, snapshot_failures_total), 1, &now.failures);
    return now;
}

/* The call stays open, because raft would answer a new one only with a still newer snapshot. */
static bool admin_rpc_extend_backup(struct admin_open_call *open)
{
    const struct admin_progress before = open->progress;
    open->progress = admin_rpc_progress();
    if (open->progress.failures != before.failures)
        open->failed_periods++;
    if (open->progress.bytes == before.bytes || open->failed_periods == ADMIN_RPC_BACKUP_FAILURES)
        return false;
    timer_set_in(&open->wait.deadline, ADMIN_RPC_BACKUP_MS);
    return true;
}

static void admin_rpc_expire(void *arg)
{
    struct admin_open_call *open = arg;
    if (open->call.kind == ADMIN_CALL_BACKUP && admin_rpc_extend_backup(open))
        return;
    const int error = admin_rpc_may_have_changed(open) ? E_OUTCOME_UNKNOWN : E_NO_LEADER;
    admin_rpc_finish(open, &(struct admin_result){.error = error});
}

void admin_rpc_init(struct admin_rpc *rpc, const struct admin_rpc_wire *wire)
{
    *rpc = (struct admin_rpc){.wire = *wire};
    TAILQ_INIT(&rpc->calls);
    timer_init(&rpc->retry_timer, wire->timers, admin_rpc_send_all, rpc);
}

int admin_rpc_begin(struct admin_rpc *rpc, const struct admin_call *call, uint64_t deadline_ns,
                    admin_done_fn *done, void *arg, struct wait **out)
{
    static const struct wait_kind kind = {.cancel = admin_rpc_remove, .expire = admin_rpc_expire};
    if (rpc->count == ADMIN_RPC_MAX)
        return E_BUSY;
    struct admin_open_call *open = mem_alloc(sizeof(*open));
    *open = (struct admin_open_call){.rpc = rpc, .call = *call, .done = done, .arg = arg};
    if (call->kind == ADMIN_CALL_BACKUP)
        open->progress = admin_rpc_progress();
    wait_begin(&open->wait, &kind, open, rpc->wire.timers, deadline_ns);
    TAILQ_INSERT_TAIL(&rpc->calls, open, line);
    rpc->count++;
    admin_rpc_send(rpc, open);
    *out = &open->wait;
    return 0;
}

void admin_rpc_on_up(struct admin_rpc *rpc)
{
    admin_rpc_send_all(rpc);
}

/* A change that was sent keeps its id, so it is not repeated, and ends in the next turn. */
void admin_rpc_on_down(struct admin_rpc *rpc)
{
    struct admin_open_call *open;
    TAILQ_FOREACH (open, &rpc->calls, line) {
        if (admin_rpc_may_have_changed(open))
            timer_set(&open->wait.deadline, 0);
        else
            open->id = 0;
    }
    timer_clear(&rpc->retry_timer);
}

void admin_rpc_on_result(struct admin_rpc *rpc, enum admin_call_kind kind, uint64_t id,
                         const struct admin_result *result)
{
    struct admin_open_call *open = TAILQ_FIRST(&rpc->calls);
    while (open != NULL && (open->id == 0 || open->id != id || open->call.kind != kind))
        open = TAILQ_NEXT(open, line);
    if (open != NULL)
        admin_rpc_finish(open, result);
}
