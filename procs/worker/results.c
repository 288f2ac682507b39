/* results.c - the sessions of each gateway, and the messages with their results. */
#include "procs/worker/results.h"

#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/worker/worker.h"

#define REPLIES_FIRST 64
#define DETAILS_KEEP_BYTES (64u << 10)

/* Returns the position of the session, or session_count if the gateway has not named it. */
static unsigned gateway_find_session(const struct worker_gateway *gateway, uint64_t session)
{
    unsigned at = 0;

    while (at < gateway->session_count && gateway->sessions[at] != session)
        at++;
    return at;
}

static bool gateway_has_session(const struct worker_gateway *gateway, uint64_t session)
{
    return gateway_find_session(gateway, session) < gateway->session_count;
}

/* Adds the session as the newest one. If the array is full, the oldest one is dropped. */
static void gateway_learn_session(struct worker_gateway *gateway, uint64_t session)
{
    unsigned at = gateway_find_session(gateway, session);

    if (at == WORKER_GATEWAY_SESSIONS)
        at = 0;
    else if (at == gateway->session_count)
        gateway->session_count++;
    memmove(&gateway->sessions[at], &gateway->sessions[at + 1],
            (gateway->session_count - at - 1) * sizeof(gateway->sessions[0]));
    gateway->sessions[gateway->session_count - 1] = session;
}

static struct worker_gateway *results_find_gateway(struct worker *worker, uint64_t session)
{
    for (unsigned i = 0; session != 0 && i < worker->gateway_count; i++) {
        if (gateway_has_session(&worker->gateways[i], session))
            return &worker->gateways[i];
    }
    return NULL;
}

/* Drops the result if the link is full. The gateway has then not read for so long that its clients
 * have got "outcome unknown". */
static void gateway_send_result(struct worker_gateway *gateway, const struct msg_result *msg)
{
    int error = msg_result_send(gateway->link, msg);

    if (error == E_TOO_LARGE) /* it would never arrive, so its client need not wait */
        error = msg_result_send(gateway->link, &(struct msg_result){.session = msg->session,
                                                                    .sequence = msg->sequence,
                                                                    .index = msg->index,
                                                                    .error = E_OUTCOME_UNKNOWN});
    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY);
    if (error != E_BUSY || gateway->drops_results)
        return;
    gateway->drops_results = true;
    LOG_WARN("results_dropped", LOG_U64("gateway", results_gateway_index(gateway)),
             LOG_U64("queued_bytes", link_queued_bytes(gateway->link)));
}

bool results_are_idle(struct worker *worker)
{
    for (unsigned i = 0; i < worker->gateway_count; i++) {
        if (!link_is_idle(worker->gateways[i].link))
            return false;
    }
    return true;
}

/* ---- the applied index ---- */

/* Sends the index that the board shows, because reads depend on the board. */
static void gateway_send_applied(struct worker_gateway *gateway)
{
    const struct worker *worker = gateway->worker;
    const struct msg_applied_at msg = {.index =
                                           board_read_applied(worker->board, worker->kind->proc)};

    int error = msg_applied_at_send(gateway->link, &msg);
    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY);
    gateway->lacks_applied = error == E_BUSY;
    if (error == 0 && msg.index >= gateway->awaited_index)
        gateway->awaited_index = 0;
}

void results_send_applied(struct worker *worker)
{
    for (unsigned i = 0; i < worker->gateway_count; i++) {
        if (worker->gateways[i].awaited_index != 0)
            gateway_send_applied(&worker->gateways[i]);
    }
}

void results_retry_applied(struct worker *worker)
{
    for (unsigned i = 0; i < worker->gateway_count; i++) {
        if (worker->gateways[i].lacks_applied)
            gateway_send_applied(&worker->gateways[i]);
    }
}

void results_await(struct worker_gateway *gateway, uint64_t index)
{
    const struct worker *worker = gateway->worker;

    if (index <= board_read_applied(worker->board, worker->kind->proc))
        gateway_send_applied(gateway);
    else if (index > gateway->awaited_index)
        gateway->awaited_index = index;
}

/* ---- results of the open transaction ---- */

void results_note(struct worker *worker, uint64_t session, uint64_t sequence,
                  const struct session_result *result)
{
    if (results_find_gateway(worker, session) == NULL)
        return;
    if (worker->reply_count == worker->reply_capacity)
        worker->replies = mem_grow(worker->replies, &worker->reply_capacity,
                                   sizeof(worker->replies[0]), REPLIES_FIRST);
    worker->replies[worker->reply_count++] = (struct worker_reply){
        .session = session,
        .sequence = sequence,
        .index = result->index,
        .error = result->error,
        .detail_at = worker->details.len,
        .detail_len = result->detail.len,
    };
    CHECK(buf_append(&worker->details, result->detail.data, result->detail.len) == 0);
}

void results_send(struct worker *worker)
{
    for (unsigned i = 0; i < worker->reply_count; i++) {
        const struct worker_reply *reply = &worker->replies[i];
        struct worker_gateway *gateway = results_find_gateway(worker, reply->session);
        if (gateway == NULL)
            continue; /* the gateway has gone; it gets the results if it comes back */
        const struct msg_result msg = {
            .session = reply->session,
            .sequence = reply->sequence,
            .index = reply->index,
            .error = (uint64_t)reply->error,
            .detail = reply->detail_len > 0
                          ? slice_of(worker->details.data + reply->detail_at, reply->detail_len)
                          : slice_of(NULL, 0),
        };
        gateway_send_result(gateway, &msg);
    }
    worker->reply_count = 0;
    buf_clear(&worker->details);
    buf_shrink(&worker->details, DETAILS_KEEP_BYTES);
}

/* ---- earlier results ---- */

struct results_recall { /* a recall for the results of one session */
    struct worker_gateway *gateway;
    uint64_t session;
};

static void results_on_remembered(void *arg, uint64_t sequence, const struct session_result *result)
{
    const struct results_recall *recall = arg;
    const struct msg_result msg = {.session = recall->session,
                                   .sequence = sequence,
                                   .index = result->index,
                                   .error = (uint64_t)result->error,
                                   .detail = result->detail};

    gateway_send_result(recall->gateway, &msg);
}

static void gateway_push_to(struct worker_gateway *gateway, uint64_t session)
{
    struct worker *worker = gateway->worker;
    struct results_recall recall = {gateway, session};

    int error = applier_recall_all(&worker->applier, session, results_on_remembered, &recall);
    if (error != 0)
        worker_fail(worker, "recall", error);
}

void results_push(struct worker *worker)
{
    for (unsigned i = 0; i < worker->gateway_count; i++) {
        struct worker_gateway *gateway = &worker->gateways[i];
        for (unsigned j = 0; j < gateway->session_count; j++)
            gateway_push_to(gateway, gateway->sessions[j]);
    }
}

void results_add_session(struct worker_gateway *gateway, uint64_t session)
{
    bool is_new = !gateway_has_session(gateway, session);

    gateway_learn_session(gateway, session);
    if (is_new)
        gateway_push_to(gateway, session);
}

void results_recall(struct worker_gateway *gateway, uint64_t session, uint64_t sequence)
{
    struct results_recall recall = {gateway, session};
    struct session_result result;

    if (!gateway_has_session(gateway, session)) /* the link was full when it sent its SESSION */
        gateway_learn_session(gateway, session);
    int error = applier_recall(&gateway->worker->applier, session, sequence, &result);
    if (error == E_NOT_FOUND)
        return; /* not applied yet; the result follows, or the gateway proposes again */
    if (error != 0)
        worker_fail(gateway->worker, "recall", error);
    results_on_remembered(&recall, sequence, &result);
}
