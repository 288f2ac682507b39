/* supervise_stop.c - the planned stop of a node. Raft first hands over leadership while all workers
 * still serve. Then the workers stop in rounds. */
#include "base/check.h"
#include "base/log.h"
#include "insid-supervisor/supervise_private.h"

static struct child *supervise_raft(struct supervisor *supervisor)
{
    struct child *raft = &supervisor->children[0];
    CHECK(raft->proc == PROC_RAFT);
    return raft;
}

/* The time that raft took to yield counts towards the gateways' time limit. */
static void supervise_begin_rounds(struct supervisor *supervisor)
{
    const struct child_limits *limits = supervisor->options.limits;
    uint64_t now = supervise_now_ms(supervisor);
    uint64_t until = supervisor->stop_began_ms + limits->stop_gateway_ms;
    supervisor->yield_until_ms = 0;
    supervisor->in_rounds = true;
    for (unsigned i = 0; i < supervisor->child_count; i++) {
        struct child *child = &supervisor->children[i];
        if (children_stop_round(child->proc) != 0)
            continue;
        supervise_event(supervisor, child, CHILD_EVENT_STOP);
        if (child->state == CHILD_STATE_STOPPING)
            child->deadline_ms = until > now ? until : now + 1;
    }
}

/* While raft hands over leadership, all workers continue to serve, and raft forwards new requests
 * to the new leader. If raft is not running, it cannot be the leader. */
void supervise_stop(struct supervisor *supervisor)
{
    struct child *raft = supervise_raft(supervisor);
    if (supervisor->stopping)
        return;
    LOG_INFO("node_stopping");
    supervisor->stopping = true;
    supervisor->stop_began_ms = supervise_now_ms(supervisor);
    if (raft->state == CHILD_STATE_READY && child_tell(raft, PROC_CONTROL_YIELD, -1) == 0)
        supervisor->yield_until_ms =
            supervisor->stop_began_ms + supervisor->options.limits->yield_ms;
    else
        supervise_begin_rounds(supervisor);
}

void supervise_on_yielded(struct supervisor *supervisor, const struct child *child)
{
    if (child->proc == PROC_RAFT && supervisor->yield_until_ms != 0)
        supervise_begin_rounds(supervisor);
}

static void supervise_wait_for_yield(struct supervisor *supervisor)
{
    uint64_t now = supervise_now_ms(supervisor);
    bool is_over = now >= supervisor->yield_until_ms;
    if (is_over)
        LOG_WARN("yield_not_answered");
    if (is_over || supervise_raft(supervisor)->state != CHILD_STATE_READY)
        supervise_begin_rounds(supervisor);
}

/* The last round also waits for workers that earlier rounds did not wait for. */
static bool supervise_waits_for(const struct supervisor *supervisor, const struct child *child)
{
    if (supervisor->round == CHILDREN_STOP_ROUNDS - 1)
        return child->state != CHILD_STATE_STOPPED;
    return children_stop_round(child->proc) == supervisor->round &&
           child->state != CHILD_STATE_STOPPED && child->state != CHILD_STATE_OVERDUE;
}

/* Gateways stop first, because they need the other workers to finish their requests. State workers
 * follow, because they still apply what raft has sent. */
static void supervise_next_round(struct supervisor *supervisor)
{
    for (; supervisor->round < CHILDREN_STOP_ROUNDS; supervisor->round++) {
        bool waiting = false;
        for (unsigned i = 0; i < supervisor->child_count; i++)
            waiting |= supervise_waits_for(supervisor, &supervisor->children[i]);
        if (waiting)
            return;
        for (unsigned i = 0; i < supervisor->child_count; i++) {
            struct child *child = &supervisor->children[i];
            if (children_stop_round(child->proc) == supervisor->round + 1)
                supervise_event(supervisor, child, CHILD_EVENT_STOP);
        }
    }
}

void supervise_continue_stop(struct supervisor *supervisor)
{
    if (supervisor->yield_until_ms != 0)
        supervise_wait_for_yield(supervisor);
    if (supervisor->in_rounds)
        supervise_next_round(supervisor);
}
