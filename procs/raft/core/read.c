/* read.c - read indexes, at the leader and at followers (thesis 6.4).
 *
 * The leader answers a request with its commit index at the time of the request, under two
 * conditions: an entry of its own term is committed, and it knows that it still led after the
 * request arrived. It knows that by its lease, or by a majority's answers to a round that began
 * later (L10, G4). Requests that arrive while such a round is in flight share the next one.
 *
 * A follower forwards its requests to the leader in a READ with a nonce. Nonces count up from a
 * random start, so none is used twice, not even after a restart (L10). The answer to a nonce is
 * good for all requests that were open when that READ was sent. If a READ is repeated, the first
 * answer is enough; otherwise a slow leader's answers would always come too late.
 *
 * Requests end with the term and the leader, and after an election timeout. Then their owner asks
 * again.
 */
#include <string.h>

#include "procs/raft/core/mutation.h"
#include "procs/raft/core/state.h"

static struct raft_read_request *raft_read_add(struct raft *raft, uint64_t from, uint64_t id)
{
    if (raft->request_count == RAFT_READS_MAX)
        return NULL;
    struct raft_read_request *request = &raft->requests[raft->request_count++];
    *request = (struct raft_read_request){
        .id = id,
        .from = from,
        .until_ns = raft->now_ns + raft->options.election_timeout_ns,
    };
    return request;
}

void raft_read_on_request(struct raft *raft, uint64_t id)
{
    if (raft->leader == RAFT_NONE)
        raft->update->refusal = RAFT_REFUSED_NOT_LEADER;
    else if (!raft_read_add(raft, raft->self, id))
        raft->update->refusal = RAFT_REFUSED_BUSY;
}

/* A follower's request for a read index. */
void raft_read_on_message(struct raft *raft, const struct raft_message *message)
{
    if (raft->role == RAFT_LEADER && message->term == raft->term)
        raft_read_add(raft, message->from,
                      message->read.id); /* too many: the follower asks again */
}

/* ---- answers ---- */

static void raft_read_answer(struct raft *raft, const struct raft_read_request *request,
                             uint64_t index, bool refused)
{
    if (request->from == raft->self) {
        raft->reads[raft->read_count++] =
            (struct raft_read){.id = request->id, .index = index, .refused = refused};
    } else if (!refused) {
        struct raft_message reply = {.kind = RAFT_MESSAGE_READ_REPLY, .to = request->from};
        reply.read_reply.id = request->id;
        reply.read_reply.index = index;
        raft_send(raft, &reply, RAFT_NONE);
    }
}

void raft_read_refuse_all(struct raft *raft)
{
    for (uint32_t i = 0; i < raft->request_count; i++)
        raft_read_answer(raft, &raft->requests[i], 0, true);
    raft->request_count = 0;
}

void raft_read_on_reply(struct raft *raft, const struct raft_message *message)
{
    if (raft->role == RAFT_LEADER || message->term != raft->term || message->from != raft->leader)
        return;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < raft->request_count; i++) {
        struct raft_read_request *request = &raft->requests[i];
        uint64_t id = message->read_reply.id;
        if (request->nonce != 0 && request->nonce <= id && id <= raft->read_nonce)
            raft_read_answer(raft, request, message->read_reply.index, false);
        else
            raft->requests[kept++] = *request;
    }
    raft->request_count = kept;
}

/* ---- at the end of a step ---- */

static void raft_read_expire(struct raft *raft)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < raft->request_count; i++) {
        if (raft->now_ns >= raft->requests[i].until_ns)
            raft_read_answer(raft, &raft->requests[i], 0, true);
        else
            raft->requests[kept++] = raft->requests[i];
    }
    raft->request_count = kept;
}

/* Requests without a round join the one that this step begins, unless another is in flight. */
static void raft_read_join_round(struct raft *raft, uint64_t confirmed)
{
    bool waiting = false;
    for (uint32_t i = 0; i < raft->request_count; i++)
        waiting |= raft->requests[i].round == 0;
    if (!waiting || raft->read_round > confirmed)
        return;
    raft->read_round = raft->round + 1;
    if (RAFT_MUTANT(READ_OLD_ROUND) && raft->round > 0)
        raft->read_round = raft->round;
    for (uint32_t i = 0; i < raft->request_count; i++) {
        if (raft->requests[i].round != 0)
            continue;
        raft->requests[i].round = raft->read_round;
        raft->requests[i].index = raft->commit_index;
    }
    raft_append_wake_all(raft);
}

static void raft_read_lead(struct raft *raft)
{
    if (!raft_lease_ready(raft))
        return;
    bool leased = raft_lease_end(raft) > raft->now_ns;
    uint64_t confirmed = raft_lease_confirmed_round(raft);
    if (!leased)
        raft_read_join_round(raft, confirmed);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < raft->request_count; i++) {
        struct raft_read_request *request = &raft->requests[i];
        if (leased)
            raft_read_answer(raft, request, raft->commit_index, false);
        else if (request->round != 0 && request->round <= confirmed)
            raft_read_answer(raft, request, request->index, false);
        else
            raft->requests[kept++] = *request;
    }
    raft->request_count = kept;
}

static void raft_read_pass_on(struct raft *raft)
{
    bool retry = raft->now_ns >= raft->read_retry_ns;
    bool ask = false;
    for (uint32_t i = 0; i < raft->request_count; i++) {
        struct raft_read_request *request = &raft->requests[i];
        ask |= request->nonce == 0 || retry;
        if (request->nonce == 0)
            request->nonce = raft->read_nonce + 1;
    }
    if (!ask)
        return;
    raft->read_retry_ns = raft->now_ns + raft->options.heartbeat_ns;
    struct raft_message message = {.kind = RAFT_MESSAGE_READ, .to = raft->leader};
    message.read.id = ++raft->read_nonce;
    raft_send(raft, &message, RAFT_NONE);
}

void raft_read_serve(struct raft *raft)
{
    raft_read_expire(raft);
    if (raft->request_count == 0)
        return;
    if (raft->role == RAFT_LEADER)
        raft_read_lead(raft);
    else if (raft->leader != RAFT_NONE)
        raft_read_pass_on(raft);
}
