/* survivors.c - see survivors.h, whose rules are cited by number. */
#include "procs/raft/recovery/survivors.h"

#include <string.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/log.h"

#define SURVIVORS_POLL_NS (NS_PER_S / 4)
#define SURVIVORS_LOG_NS (10 * NS_PER_S)
#define SURVIVORS_ID_BYTES (2ul * WAL_CLUSTER_BYTES)

/* ---- files ---- */

int survivors_note_used(const struct process *process, const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    char id[SURVIVORS_ID_BYTES + 1];
    hash_hex(cluster, WAL_CLUSTER_BYTES, id);
    return marks_write(&process->paths, MARK_RECOVERY_USED, slice_text(id));
}

bool survivors_is_used(const struct marks *marks, const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    char id[SURVIVORS_ID_BYTES + 1];
    hash_hex(cluster, WAL_CLUSTER_BYTES, id);
    return marks->has[MARK_RECOVERY_USED] &&
           (!marks->recovery_used_for[0] || strcmp(marks->recovery_used_for, id) == 0);
}

static void survivors_log_ignored(const struct survivors_options *options)
{
    char path[PATH_JOIN_BYTES], id[SURVIVORS_ID_BYTES + 1];
    marks_path(path, &options->process->paths, MARK_RECOVERY_USED);
    hash_hex(options->group->cluster, WAL_CLUSTER_BYTES, id);
    LOG_WARN("found_ignored", LOG_STR("cluster", id), LOG_STR("marked", path),
             LOG_STR("reason",
                     "--found-anew was already used for this cluster; start the node "
                     "without it, or run insid --resolve allow-found-anew if most nodes are "
                     "lost again"));
}

/* ---- the decision ---- */

static const struct survivor *survivors_find(const struct survivors *survivors, uint64_t id)
{
    for (unsigned i = 0; i < survivors->count; i++)
        if (survivors->known[i].id == id)
            return &survivors->known[i];
    return NULL;
}

static bool survivors_is_learner(const struct members *members, uint64_t id)
{
    const struct member *member = members_find(members, id);
    return member && !member->voter;
}

/* Rule 2: a connected node that has not yet reported its log, or NULL. */
static const struct peer_info *survivors_silent(const struct survivors *survivors)
{
    const struct group *group = survivors->options.group;
    for (const struct peer *peer = NULL; (peer = peers_next(survivors->options.peers, peer));) {
        const struct peer_info *info = peer_info(peer);
        if (info->is_up && group_is_of(group, info->cluster) &&
            !survivors_is_learner(&group->members, info->id) &&
            !survivors_find(survivors, info->id))
            return info;
    }
    return NULL;
}

/* Rule 3: a node whose log is newer than ours, or NULL. */
static const struct survivor *survivors_newer(const struct survivors *survivors)
{
    const struct raft *core = survivors->options.group->core;
    uint64_t last_index = raft_last_index(core), last_term = raft_term_at(core, last_index);
    for (unsigned i = 0; i < survivors->count; i++) {
        const struct survivor *one = &survivors->known[i];
        if (one->last_term > last_term ||
            (one->last_term == last_term && one->last_index > last_index))
            return one;
    }
    return NULL;
}

static void survivors_refuse(struct survivors *survivors, const char *node, const char *reason)
{
    survivors->is_asked = false;
    LOG_ERROR("founding_anew_refused", LOG_STR("peer", node), LOG_STR("reason", reason));
}

static void survivors_decide(struct survivors *survivors)
{
    const struct survivors_options *options = &survivors->options;
    const struct group *group = options->group;
    const struct survivor *newer = survivors_newer(survivors);
    if (group->is_apart) {
        survivors_refuse(survivors, options->process->node,
                         "another cluster has taken the place of this node's; see 'A cluster was "
                         "replaced' in the runbook");
    } else if (group->leader != RAFT_NONE) {
        (void)survivors_note_used(options->process, group->cluster);
        survivors_refuse(survivors, group_name_of(group, options->peers, group->leader),
                         "the cluster has a leader, so most of its nodes run; this node continues "
                         "as a member");
    } else if (newer) {
        survivors_refuse(survivors, group_name_of(group, options->peers, newer->id),
                         "that node has a newer log; stop this node, and start that one with "
                         "--found-anew");
    } else if (marks_write(&options->process->paths, MARK_RECOVERY_WANTED, slice_text("")) == 0) {
        survivors->is_asked = false;
        options->restart(options->arg);
    }
}

static void survivors_on_timer(void *arg)
{
    struct survivors *survivors = arg;
    uint64_t now_ns = loop_now_ns(survivors->options.loop);
    const struct group *group = survivors->options.group;
    if (!survivors->is_asked || group->is_stopping)
        return;
    if (!group->is_verified) /* this node cannot hear the others yet */
        survivors->due_ns = now_ns + survivors_wait_ns(&survivors->options.process->config);
    const struct peer_info *silent = survivors_silent(survivors);
    bool is_over = group->is_apart || group->leader != RAFT_NONE || survivors_newer(survivors);
    if (is_over || (now_ns >= survivors->due_ns && !silent)) {
        survivors_decide(survivors);
        return;
    }
    if (silent && now_ns >= survivors->due_ns &&
        log_limit_allows(&survivors->wait_log_limit, now_ns, SURVIVORS_LOG_NS))
        LOG_WARN("founding_anew_waits", LOG_STR("peer", silent->name),
                 LOG_STR("reason",
                         "that node has not said how new its log is; if one of the two was "
                         "removed from the cluster, stop it"));
    loop_timer_set(survivors->options.loop, &survivors->timer, now_ns + SURVIVORS_POLL_NS);
}

void survivors_on_vote(struct survivors *survivors, const struct raft_message *message)
{
    struct survivor *one = (struct survivor *)survivors_find(survivors, message->from);
    if (!survivors->is_asked || (!one && survivors->count == RAFT_MEMBERS_MAX))
        return;
    if (!one)
        one = &survivors->known[survivors->count++];
    *one = (struct survivor){message->from, message->vote.last_index, message->vote.last_term};
}

uint64_t survivors_wait_ns(const struct config *config)
{
    uint64_t timeouts_ns = SURVIVORS_TIMEOUTS * config->raft.election_timeout_ms * NS_PER_MS;
    return timeouts_ns > SURVIVORS_WAIT_NS ? timeouts_ns : SURVIVORS_WAIT_NS;
}

void survivors_init(struct survivors *survivors, const struct survivors_options *options)
{
    *survivors = (struct survivors){.options = *options,
                                    .timer = {.fire = survivors_on_timer, .arg = survivors}};
    if (!options->process->found_anew)
        return;
    if (!options->has_log || !group_has_cluster(options->group)) {
        survivors_refuse(survivors, options->process->node,
                         "this node has no data of a cluster; it joins the others");
        return;
    }
    if (survivors_is_used(options->marks, options->group->cluster)) {
        survivors_log_ignored(options);
        return;
    }
    survivors->is_asked = true;
    survivors->due_ns = loop_now_ns(options->loop) + survivors_wait_ns(&options->process->config);
    loop_timer_set(options->loop, &survivors->timer,
                   loop_now_ns(options->loop) + SURVIVORS_POLL_NS);
}
