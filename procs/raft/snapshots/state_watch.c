/* state_watch.c - exchanges state hashes, and acts on a difference. */
#include "procs/raft/snapshots/state_watch.h"

#include "base/clock.h"
#include "base/log.h"
#include "shm/pages/metrics.h"

#define STATE_LOG_NS (60 * NS_PER_S) /* interval between two log lines about states that differ */

static void state_watch_rebuild(struct state_watch *watch, const struct peer_state_hash *right)
{
    if (!worker_streams_rebuild(watch->options.streams, right->worker, right->index))
        return; /* the worker is already rebuilding */
    LOG_ERROR("state_differs", LOG_STR("worker", proc_name(right->worker)),
              LOG_U64("index", right->index), LOG_U64("hash_of_majority", right->hash),
              LOG_STR("reason", "this worker's state differs from the majority's; it is rebuilt"));
    metric_add(&metrics->state_differences_total, 1);
    snapshots_distrust(watch->options.snapshots);
}

static void state_watch_on_differs(void *arg, uint64_t id, const struct peer_state_hash *right)
{
    struct state_watch *watch = arg;
    const struct member *member = members_find(&watch->options.group->members, id);
    LOG_ERROR("state_of_member_differs", LOG_STR("member", member ? member->name : ""),
              LOG_STR("worker", proc_name(right->worker)), LOG_U64("index", right->index));
    if (id == watch->options.group->raft_id) {
        state_watch_rebuild(watch, right);
        return;
    }
    /* If the node is not connected, the next checkpoint will differ too. */
    (void)peer_send_state_differs(peers_by_id(watch->options.peers, id), right);
}

static void state_watch_on_open(void *arg, const struct peer_state_hash *one,
                                const struct peer_state_hash *other)
{
    struct state_watch *watch = arg;
    if (!log_limit_allows(&watch->log_limit, loop_now_ns(watch->options.loop), STATE_LOG_NS))
        return;
    metric_add(&metrics->state_differences_total, 1);
    LOG_ERROR("states_differ", LOG_STR("worker", proc_name(one->worker)),
              LOG_U64("index", one->index), LOG_U64("hash", one->hash),
              LOG_U64("other_hash", other->hash),
              LOG_STR("reason", "the nodes' states differ, and no majority has the same one"));
}

void state_watch_on_checkpoint(struct state_watch *watch, enum proc worker, uint64_t index,
                               uint64_t hash)
{
    const struct peer_state_hash state = {worker, index, hash};
    const struct group *group = watch->options.group;
    if (group_leads(group))
        state_check_note(watch->check, &group->members, group->raft_id, &state);
    else /* if it is not connected, the next report is enough */
        (void)peer_send_state_hash(peers_by_id(watch->options.peers, group->leader), &state);
}

void state_watch_on_message(struct state_watch *watch, struct peer *from, enum peer_message number,
                            struct unpack *body)
{
    uint64_t id = peer_info(from)->id;
    struct peer_state_hash state = {0};
    if (peer_state_hash_decode(&state, body) != 0)
        return;
    if (number == PEER_STATE_HASH && group_leads(watch->options.group))
        state_check_note(watch->check, &watch->options.group->members, id, &state);
    else if (number == PEER_STATE_DIFFERS && id == watch->options.group->leader)
        state_watch_rebuild(watch, &state);
}

void state_watch_turn(struct state_watch *watch)
{
    uint64_t term = group_leads(watch->options.group) ? watch->options.group->term : 0;
    if (term != watch->term)
        state_check_forget(watch->check);
    watch->term = term;
}

void state_watch_init(struct state_watch *watch, const struct state_watch_options *options)
{
    const struct state_check_hooks hooks = {state_watch_on_differs, state_watch_on_open, watch};
    *watch = (struct state_watch){.options = *options, .check = state_check_new(&hooks)};
}

void state_watch_fini(struct state_watch *watch)
{
    state_check_free(&watch->check);
}
