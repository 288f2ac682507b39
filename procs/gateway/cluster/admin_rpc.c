/* admin_rpc.c - see admin_rpc.h. No id is used twice, so an answer to a question of an earlier
 * connection matches no open question. */
#include "procs/gateway/cluster/admin_rpc.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"

static uint64_t admin_rpc_now(const struct admin_rpc *asks)
{
    return asks->wire.now_ns(asks->wire.arg);
}

void admin_rpc_init(struct admin_rpc *asks, const struct admin_rpc_wire *wire)
{
    *asks = (struct admin_rpc){.wire = *wire};
}

/* Uses a new id each time. If the link does not accept the question now, it is sent when the link
 * is up, or after a moment. */
static void ask_send(struct admin_rpc *asks, struct admin_call *ask)
{
    int error;
    ask->id = ++asks->ids;
    if (ask->kind == ADMIN_CALL_CHANGE) {
        ask->change.id = ask->id;
        error = asks->wire.change(asks->wire.arg, &ask->change);
    } else if (ask->kind == ADMIN_CALL_BACKUP) {
        error =
            asks->wire.ask_backup(asks->wire.arg, &(struct msg_backup_ask){ask->id, ask->index});
    } else if (ask->kind == ADMIN_CALL_DISMISS) {
        error = asks->wire.dismiss(asks->wire.arg, &(struct msg_dismiss){ask->id, ask->owner});
    } else {
        error = asks->wire.ask_cluster(asks->wire.arg, &(struct msg_cluster_ask){ask->id});
    }
    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY);
    ask->is_sent = error == 0;
    if (error == E_BUSY)
        asks->retry_ns = admin_rpc_now(asks) + ADMIN_RPC_RETRY_MS * NS_PER_MS;
}

int ask_begin(struct admin_rpc *asks, struct admin_call *ask)
{
    struct admin_call **at = &asks->first;
    CHECK(!ask->is_open);
    if (asks->count == ADMIN_RPC_MAX)
        return E_BUSY;
    while (*at != NULL)
        at = &(*at)->next;
    *at = ask;
    ask->next = NULL;
    ask->is_open = true;
    asks->count++;
    ask_send(asks, ask);
    return 0;
}

void ask_end(struct admin_rpc *asks, struct admin_call *ask)
{
    struct admin_call **at = &asks->first;
    if (!ask->is_open)
        return;
    while (*at != ask)
        at = &(*at)->next;
    *at = ask->next;
    ask->is_open = false;
    asks->count--;
}

static void ask_finish(struct admin_rpc *asks, struct admin_call *ask,
                       const struct admin_result *answer)
{
    ask_end(asks, ask);
    ask->done(ask->arg, answer);
}

static struct admin_call *admin_rpc_find(const struct admin_rpc *asks, uint64_t id,
                                         enum admin_call_kind kind)
{
    struct admin_call *ask = asks->first;
    while (ask != NULL && (!ask->is_sent || ask->id != id || ask->kind != kind))
        ask = ask->next;
    return ask;
}

/* ---- what happens ---------------------------------------------------------------------------- */

static void admin_rpc_send_all(struct admin_rpc *asks)
{
    asks->retry_ns = 0;
    for (struct admin_call *ask = asks->first; ask != NULL && asks->retry_ns == 0;
         ask = ask->next) {
        if (!ask->is_sent)
            ask_send(asks, ask);
    }
}

void admin_rpc_on_up(struct admin_rpc *asks)
{
    admin_rpc_send_all(asks);
}

/* Returns a question that has to end now: its time is over, or it is a change that was lost with
 * the connection. The search starts from the beginning each time, because done may begin and end
 * other questions. */
static struct admin_call *admin_rpc_find_over(const struct admin_rpc *asks, bool is_lost,
                                              uint64_t now_ns)
{
    struct admin_call *ask = asks->first;
    while (ask != NULL &&
           !(is_lost ? ask->is_sent && ask->kind == ADMIN_CALL_CHANGE : ask->deadline_ns <= now_ns))
        ask = ask->next;
    return ask;
}

static void admin_rpc_end_over(struct admin_rpc *asks, bool is_lost)
{
    uint64_t now_ns = admin_rpc_now(asks);
    struct admin_call *ask;
    while ((ask = admin_rpc_find_over(asks, is_lost, now_ns)) != NULL) {
        bool is_unknown = ask->kind == ADMIN_CALL_CHANGE && ask->is_sent;
        const struct admin_result answer = {.error = is_unknown ? E_OUTCOME_UNKNOWN : E_NO_LEADER};
        ask_finish(asks, ask, &answer);
    }
}

void admin_rpc_on_down(struct admin_rpc *asks)
{
    admin_rpc_end_over(asks, true);
    for (struct admin_call *ask = asks->first; ask != NULL; ask = ask->next)
        ask->is_sent = false;
    asks->retry_ns = 0;
}

void admin_rpc_on_cluster(struct admin_rpc *asks, const struct msg_cluster_answer *msg)
{
    struct admin_call *ask = admin_rpc_find(asks, msg->id, ADMIN_CALL_CLUSTER);
    if (ask != NULL)
        ask_finish(asks, ask, &(struct admin_result){.cluster = msg});
}

void admin_rpc_on_change(struct admin_rpc *asks, const struct msg_change_answer *msg)
{
    struct admin_call *ask = admin_rpc_find(asks, msg->id, ADMIN_CALL_CHANGE);
    const struct admin_result answer = {.error = (int)msg->error, .detail = msg->detail};
    if (ask != NULL)
        ask_finish(asks, ask, &answer);
}

void admin_rpc_on_backup(struct admin_rpc *asks, const struct msg_backup_answer *msg)
{
    struct admin_call *ask = admin_rpc_find(asks, msg->id, ADMIN_CALL_BACKUP);
    const struct admin_result answer = {.error = (int)msg->error, .index = msg->index};
    if (ask != NULL)
        ask_finish(asks, ask, &answer);
}

void admin_rpc_on_dismissed(struct admin_rpc *asks, const struct msg_dismiss_answer *msg)
{
    struct admin_call *ask = admin_rpc_find(asks, msg->id, ADMIN_CALL_DISMISS);
    if (ask != NULL)
        ask_finish(asks, ask, &(struct admin_result){.count = msg->count});
}

void admin_rpc_tick(struct admin_rpc *asks)
{
    admin_rpc_end_over(asks, false);
    if (asks->retry_ns != 0 && asks->retry_ns <= admin_rpc_now(asks))
        admin_rpc_send_all(asks);
}

uint64_t admin_rpc_due_ns(const struct admin_rpc *asks)
{
    uint64_t due_ns = asks->retry_ns != 0 && asks->count > 0 ? asks->retry_ns : UINT64_MAX;
    for (const struct admin_call *ask = asks->first; ask != NULL; ask = ask->next) {
        if (ask->deadline_ns < due_ns)
            due_ns = ask->deadline_ns;
    }
    return due_ns;
}
