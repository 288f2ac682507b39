/* founding.c - judges the other nodes' answers before a cluster is founded. */
#include "procs/raft/members/founding.h"

#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "procs/raft/core/mutation.h"
#include "procs/raft/members/group.h"

#define FOUNDING_LOG_NS (60 * NS_PER_S)

/* ---- answers ---- */

static bool founding_leaves_it_to_us(const struct founding *founding,
                                     const struct peer_join_answer *answer)
{
    return answer->verdict != PEER_VERDICT_WAIT &&
           slice_equal(answer->leader, slice_text(founding->node));
}

static void founding_log_dispute(struct founding *founding, const struct peer *from,
                                 const struct peer_join_answer *answer, uint64_t now_ns)
{
    char founder[LIMIT_NODE_ID_BYTES];
    if (!log_limit_allows(&founding->dispute_log_limit, now_ns, FOUNDING_LOG_NS))
        return;
    snprintf(founder, sizeof(founder), "%.*s", (int)answer->leader.len,
             (const char *)answer->leader.data);
    LOG_WARN("founding_disputed", LOG_STR("peer", peer_info(from)->name),
             LOG_STR("founder", founder),
             LOG_STR("reason", answer->verdict == PEER_VERDICT_WAIT
                                   ? "that node was started with --found"
                                   : "its configuration has a different defaultLeader, or its log "
                                     "is missing; do not use --found, and run insid --diagnose "
                                     "there"));
}

void founding_note(struct founding *founding, const struct peer *from,
                   const struct peer_join_answer *answer, uint64_t now_ns)
{
    const struct config *config = founding->config;
    const char *name = peer_info(from)->name;
    if (group_is_cluster(answer->cluster))
        return;
    if (answer->verdict == PEER_VERDICT_WAIT && strcmp(name, founding->node) < 0)
        founding->rival_ns = now_ns;
    if (founding->is_default && !founding->misses_log &&
        !founding_leaves_it_to_us(founding, answer)) {
        founding_log_dispute(founding, from, answer, now_ns);
        return;
    }
    for (unsigned i = 0; i < config->node_count; i++)
        if (strcmp(config->nodes[i].id, name) == 0)
            founding->agreed_ns[i] = now_ns;
}

void founding_answer(const struct founding *founding, struct peer_join_answer *answer)
{
    const bool objects =
        founding->is_forced || (founding->misses_log && !RAFT_MUTANT(FOUND_OVER_MAPS));
    answer->verdict = founding->is_forced ? PEER_VERDICT_WAIT : PEER_VERDICT_NO_CLUSTER;
    answer->leader = slice_text(objects ? founding->node : founding->config->default_leader);
}

/* ---- the verdict ---- */

const struct peer *founding_member(const struct founding *founding)
{
    const struct peer *peer = peers_next(founding->peers, NULL);
    while (peer && !group_is_cluster(peer_info(peer)->cluster))
        peer = peers_next(founding->peers, peer);
    return peer;
}

static bool founding_is_fresh(uint64_t answered_ns, uint64_t now_ns)
{
    return answered_ns != 0 &&
           (now_ns - answered_ns < FOUNDING_FRESH_NS || RAFT_MUTANT(FOUND_BY_OLD_ANSWERS));
}

uint64_t founding_missing(const struct founding *founding, uint64_t now_ns)
{
    const struct config *config = founding->config;
    uint64_t missing = 0;
    for (unsigned i = 0; i < config->node_count; i++) {
        const char *name = config->nodes[i].id;
        const struct peer *peer = peers_by_name(founding->peers, slice_text(name));
        bool agrees =
            peer && peer_info(peer)->is_up && founding_is_fresh(founding->agreed_ns[i], now_ns);
        if (!agrees && strcmp(name, founding->node) != 0)
            missing |= 1ull << i;
    }
    return missing;
}

bool founding_is_due(const struct founding *founding, uint64_t now_ns)
{
    if ((!founding->is_default && !founding->is_forced) || peers_too_old(founding->peers) ||
        (founding_member(founding) && !RAFT_MUTANT(FOUND_BESIDE)))
        return false;
    if (founding->is_default && founding_missing(founding, now_ns) == 0)
        return true;
    return founding->is_forced && now_ns - founding->since_ns >= FOUNDING_GRACE_NS &&
           (!founding_is_fresh(founding->rival_ns, now_ns) || RAFT_MUTANT(FOUND_BEFORE_RIVALS));
}
