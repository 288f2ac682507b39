/* hold.c - the hold is an object in the request's memory pool, and its destructor runs when the
 * request is freed. Only there does the gateway learn that a waiting client has left. */
#include "procs/gateway/request/hold.h"

#include "base/check.h"
#include "procs/gateway/http/await.h"
#include "procs/gateway/request/answer.h"
#include "procs/gateway/request/apikeys.h"
#include "procs/gateway/request/audit.h"
#include "procs/gateway/request/unread.h"

struct hold {
    struct request *request;
    bool is_long; /* it has had a long wait, and is in the list of those */
    TAILQ_ENTRY(hold) in_long_waits;
    struct apikey_ref *apikey; /* in long_waits->apikeys; NULL: none */
};

struct long_waits {
    const struct request_shared *shared;
    TAILQ_HEAD(, hold) holds;
    struct apikey_refs apikeys;
    struct apikeys_check check;
    struct timer check_timer, shed_timer;
};

/* ---- long waits ---- */

/* NULL while the request waits for something else, or for nothing. */
static struct wait *hold_long_wait(const struct hold *hold)
{
    struct wait *wait = hold->request->wait;
    return wait != NULL && wait->kind->interrupt != NULL ? wait : NULL;
}

static void hold_interrupt(void *arg)
{
    struct wait *wait = hold_long_wait(arg);
    if (wait != NULL)
        wait_interrupt(wait);
}

/* A pop must not take an item, nor an acquisition a lock, for a client that has left. */
static void hold_interrupt_if_left(struct hold *hold)
{
    if (http_client_has_left(hold->request->http))
        hold_interrupt(hold);
}

static void hold_begin_long_wait(struct hold *hold)
{
    struct request *request = hold->request;
    struct long_waits *waits = request->shared->long_waits;
    if (!hold->is_long) {
        hold->is_long = true;
        TAILQ_INSERT_TAIL(&waits->holds, hold, in_long_waits);
        if (request_has_apikey(request))
            hold->apikey =
                apikey_ref_take(&waits->apikeys, request->token_hash, request->claims.deadline_ms);
    }
    if (hold->apikey != NULL && !timer_is_set(&waits->check_timer))
        timer_set_in(&waits->check_timer, APIKEY_REFS_CHECK_MS);
    http_notify_left(request->http, hold_interrupt, hold);
    hold_interrupt_if_left(hold); /* during an earlier wait */
}

bool request_has_lost_apikey(const struct request *request)
{
    const struct hold *hold = request->hold;
    return hold != NULL && hold->apikey != NULL && hold->apikey->is_gone;
}

static void long_waits_check_apikeys(void *arg)
{
    struct long_waits *waits = arg;
    struct hold *hold;
    if (waits->apikeys.table.count == 0)
        return;
    if (apikeys_check(waits->shared, &waits->check, &waits->apikeys)) {
        timer_set(&waits->check_timer, 0);
        return;
    }
    timer_set_in(&waits->check_timer, APIKEY_REFS_CHECK_MS);
    if (TAILQ_EMPTY(&waits->apikeys.gone))
        return;
    TAILQ_FOREACH (hold, &waits->holds, in_long_waits) {
        if (request_has_lost_apikey(hold->request))
            hold_interrupt(hold);
    }
}

static void long_waits_on_shed(void *arg)
{
    struct long_waits *waits = arg;
    struct hold *hold;
    TAILQ_FOREACH (hold, &waits->holds, in_long_waits) {
        if (hold->request->write.has_pop && unread_overflows(hold->request))
            hold_interrupt(hold);
    }
}

void long_waits_shed_pops(struct long_waits *waits)
{
    timer_set_by(&waits->shed_timer, 0);
}

struct long_waits *long_waits_new(struct request_shared *shared)
{
    struct long_waits *waits = mem_alloc(sizeof(*waits));
    waits->shared = shared;
    TAILQ_INIT(&waits->holds);
    timer_init(&waits->check_timer, shared->timers, long_waits_check_apikeys, waits);
    timer_init(&waits->shed_timer, shared->timers, long_waits_on_shed, waits);
    return waits;
}

void long_waits_sweep(struct long_waits *waits)
{
    struct hold *hold;
    TAILQ_FOREACH (hold, &waits->holds, in_long_waits) {
        if (hold_long_wait(hold) != NULL)
            hold_interrupt_if_left(hold);
    }
}

void long_waits_stop(struct long_waits *waits)
{
    struct hold *hold;
    TAILQ_FOREACH (hold, &waits->holds, in_long_waits) {
        if (hold_long_wait(hold) != NULL)
            wait_expire(hold_long_wait(hold));
    }
}

/* ---- any wait ---- */

static void hold_on_freed(void *memory)
{
    struct hold *hold = memory;
    struct long_waits *waits = hold->request->shared->long_waits;
    wait_cancel(hold->request->wait);
    if (!hold->is_long)
        return;
    TAILQ_REMOVE(&waits->holds, hold, in_long_waits);
    apikey_ref_release(&waits->apikeys, &hold->apikey);
}

void request_hold(struct request *request)
{
    if (request->hold != NULL)
        return;
    request->hold = http_alloc_with_fini(request->http, sizeof(struct hold), hold_on_freed);
    *request->hold = (struct hold){.request = request};
    http_await(request->http);
}

void request_await(struct request *request, struct wait *wait)
{
    CHECK(request->wait == NULL && wait_is_open(wait));
    request_hold(request);
    wait_hold(wait, &request->wait);
    if (wait->kind->interrupt != NULL)
        hold_begin_long_wait(request->hold);
}

/* ---- an answer that is delayed ---- */

struct hold_delay {
    struct wait wait;
    struct request *request;
};

static void hold_delay_cancel(void *arg)
{
    struct hold_delay *delay = arg;
    wait_end(&delay->wait);
}

static void hold_delay_expire(void *arg)
{
    struct hold_delay *delay = arg;
    wait_end(&delay->wait);
    response_send(delay->request);
}

void response_send_at(struct request *request, uint64_t due_ns)
{
    static const struct wait_kind kind = {
        .cancel = hold_delay_cancel, .expire = hold_delay_expire, .is_pause = true};
    struct hold_delay *delay = http_alloc(request->http, sizeof(*delay));
    delay->request = request;
    wait_begin(&delay->wait, &kind, delay, request->shared->timers, due_ns);
    request_await(request, &delay->wait);
}

/* ---- a call to raft or the events worker ---- */

struct hold_rpc {
    struct request *request;
    request_rpc_fn *done;
};

static void hold_on_rpc_done(void *arg, const struct admin_result *result)
{
    const struct hold_rpc *rpc = arg;
    struct request *request = rpc->request;
    rpc->done(request, result);
    if (request->verdict == REQUEST_ANSWERED)
        response_send(request);
}

void request_rpc(struct request *request, const struct admin_call *call, request_rpc_fn *done)
{
    struct request_shared *shared = request->shared;
    struct admin_rpc *table =
        call->kind == ADMIN_CALL_DISMISS ? &shared->events_rpc : &shared->raft_rpc;
    struct hold_rpc *rpc = http_alloc(request->http, sizeof(*rpc));
    struct wait *wait;
    *rpc = (struct hold_rpc){request, done};
    if (call->kind == ADMIN_CALL_CHANGE)
        audit_about_node(request, call->change.name);
    if (admin_rpc_begin(table, call, request->deadline_ns, hold_on_rpc_done, rpc, &wait) == 0)
        request_await(request, wait);
    else
        request_refuse_later(request, "too many requests of this kind are in progress", 0);
}
