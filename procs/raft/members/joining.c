/* joining.c - asks the other nodes for a cluster, and acts on their answers and invitations. */
#include "procs/raft/members/joining.h"

#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/log.h"
#include "procs/raft/members/absent.h"
#include "procs/raft/members/recovery_id.h"

#define JOINING_ASK_NEW_NS (NS_PER_S / 4)
#define JOINING_ASK_NS NS_PER_S
#define JOINING_SILENCE_NS (3 * JOINING_ASK_NS)
#define JOINING_LOG_NS (60 * NS_PER_S) /* interval between two equal log lines */
/* Before a log line about missing nodes: most starts need none. */
#define JOINING_WAIT_NS (3 * NS_PER_S)
#define JOINING_NEWS_NS (10 * NS_PER_S) /* interval between two different log lines */
#define JOINING_MEET_MS 10000           /* how long to dial a leader that another node named */

/* ---- this node's standing ---- */

static bool joining_is_new(const struct joining *joining)
{
    return !group_has_cluster(joining->options.group) && !joining->was_member;
}

/* A running peer that does not answer this new node (rule 5 of admission.h), or nullptr. */
static const struct peer *joining_other_prefix(const struct joining *joining)
{
    const struct peer *peer = nullptr;
    while (!joining->was_member && (peer = peers_next(joining->options.peers, peer)))
        if (peer_info(peer)->is_up && peer_info(peer)->has_other_prefix)
            break;
    return peer;
}

/* The nodes that a new cluster waits for; none if a cluster exists already. */
static uint64_t joining_missing(const struct joining *joining)
{
    if (!joining_is_new(joining) || founding_member(&joining->founding))
        return 0;
    return founding_missing(&joining->founding, loop_now_ns(joining->options.loop));
}

/* Every running peer answers the questions of a node without a leader. A frozen one does not. */
bool joining_list_absent(const struct joining *joining, char out[MISSING_LIST_BYTES])
{
    uint64_t now_ns = loop_now_ns(joining->options.loop), since_ns = joining->asks_since_ns;
    bool is_due = since_ns != 0 && now_ns - since_ns >= JOINING_SILENCE_NS;
    return absent_list_voters(out, joining->options.group, joining->options.peers,
                              is_due ? now_ns - JOINING_SILENCE_NS : 0);
}

/* Missing nodes may run, and only DNS be down. But a stopped container has no name either, so the
 * usual advice stays. */
static void joining_blame_dns(const struct joining *joining, char text[MISSING_TEXT_BYTES])
{
    const char *address = peers_unresolved_address(joining->options.peers);
    const size_t len = strlen(text);
    if (address)
        snprintf(text + len, MISSING_TEXT_BYTES - len,
                 ". This node cannot resolve the host name of %s, so check DNS first", address);
}

/* absent: NULL if there is a majority. */
static void joining_log_minority(struct joining *joining, const char *absent)
{
    char text[MISSING_TEXT_BYTES];
    uint64_t now_ns = loop_now_ns(joining->options.loop);
    if (!absent) {
        joining->minority = (struct joining_minority){0};
        return;
    }
    if (joining->minority.since_ns == 0) {
        joining->minority.since_ns = now_ns;
        joining->minority.since_ms = clock_wall_ms();
    }
    if (now_ns - joining->minority.since_ns < JOINING_WAIT_NS ||
        !log_limit_allows(&joining->minority.log_limit, now_ns, JOINING_LOG_NS))
        return;
    missing_describe_members(text, joining->options.node, absent, joining->minority.since_ms,
                             peers_are_refused(joining->options.peers));
    joining_blame_dns(joining, text);
    LOG_WARN("majority_lost", LOG_STR("reason", text));
}

static enum board_standing joining_why_waiting(const struct joining *joining)
{
    if (joining_other_prefix(joining))
        return BOARD_STANDING_OTHER_PREFIX;
    if (joining_missing(joining) != 0)
        return BOARD_STANDING_WAITING; /* any cluster that has refused this node is gone */
    switch (joining->refusal) {
    case PEER_VERDICT_NAME_TAKEN:
        return BOARD_STANDING_NAME_TAKEN;
    case PEER_VERDICT_FULL:
        return BOARD_STANDING_CLUSTER_FULL;
    case PEER_VERDICT_OLD:
        return BOARD_STANDING_OLD_RELEASE;
    default:
        return BOARD_STANDING_WAITING;
    }
}

static void joining_stand(struct joining *joining)
{
    enum board_standing standing = BOARD_STANDING_MEMBER;
    char absent[MISSING_LIST_BYTES];
    uint64_t missing = 0;
    if (joining->is_replaced)
        standing = BOARD_STANDING_REPLACED;
    else if (joining->options.group->is_apart && !joining->options.group->is_sealed)
        standing = BOARD_STANDING_FOREIGN;
    else if (joining->options.group->leader != RAFT_NONE)
        standing = BOARD_STANDING_MEMBER;
    else if (joining->refusal == PEER_VERDICT_REMOVED)
        standing = BOARD_STANDING_REMOVED;
    else if (joining->refusal == PEER_VERDICT_FOREIGN)
        standing = BOARD_STANDING_FOREIGN;
    else if (!group_is_member(joining->options.group))
        standing = joining_why_waiting(joining);
    else if (!joining_list_absent(joining, absent))
        standing = BOARD_STANDING_MINORITY;
    if (standing == BOARD_STANDING_WAITING)
        missing = joining_missing(joining);
    joining->options.hooks.set_standing(joining->options.hooks.arg, standing, missing);
    joining_log_minority(joining, standing == BOARD_STANDING_MINORITY ? absent : NULL);
}

static void joining_log_verdict(const struct joining *joining, const struct peer *from,
                                const struct peer_join_answer *answer)
{
    char own[2 * WAL_CLUSTER_BYTES + 1], other[2 * WAL_CLUSTER_BYTES + 1];
    const char *name = peer_info(from)->name;
    hash_hex(joining->options.group->cluster, WAL_CLUSTER_BYTES, own);
    hash_hex(answer->cluster, WAL_CLUSTER_BYTES, other);
    switch (answer->verdict) {
    case PEER_VERDICT_REMOVED:
        LOG_ERROR("node_removed", LOG_STR("cluster", own), LOG_STR("peer", name),
                  LOG_STR("reason", "this node was removed from its cluster; it does not rejoin "
                                    "until an operator runs insic join"),
                  LOG_STR("help", PROC_DIAGNOSE_HELP));
        break;
    case PEER_VERDICT_FOREIGN:
        LOG_ERROR("cluster_differs", LOG_STR("cluster", own), LOG_STR("peer", name),
                  LOG_STR("peer_cluster", other),
                  LOG_STR("reason", "this node and the peer have data of different clusters"),
                  LOG_STR("help", PROC_DIAGNOSE_HELP));
        break;
    case PEER_VERDICT_NAME_TAKEN:
        LOG_WARN("node_not_let_in", LOG_STR("peer", name),
                 LOG_STR("reason",
                         "a member with this name is still running, or was until a moment ago"));
        break;
    case PEER_VERDICT_OLD:
        LOG_WARN("node_not_let_in", LOG_STR("peer", name),
                 LOG_STR("reason", "this release is too old for the cluster; install the release "
                                   "of the other nodes"));
        break;
    default:
        LOG_WARN("node_not_let_in", LOG_STR("peer", name),
                 LOG_STR("reason", "the cluster has reached its maximum number of members"));
    }
}

static void joining_log_foreign(struct joining *joining, const struct peer *peer)
{
    struct peer_join_answer answer = {.verdict = PEER_VERDICT_FOREIGN};
    if (!log_limit_allows(&joining->foreign_log_limit, loop_now_ns(joining->options.loop),
                          JOINING_LOG_NS))
        return;
    memcpy(answer.cluster, peer_info(peer)->cluster, sizeof(answer.cluster));
    joining_log_verdict(joining, peer, &answer);
}

/* Each node counts with the cluster that it last reported, so restarts of nodes change nothing. */
static bool joining_is_of_most(const struct joining *joining, const uint8_t *cluster)
{
    const struct config *config = joining->options.config;
    unsigned count = 0;
    for (unsigned i = 0; i < config->node_count; i++) {
        const struct peer *peer =
            peers_by_name(joining->options.peers, slice_text(config->nodes[i].id));
        count += peer && memcmp(peer_info(peer)->cluster, cluster, WAL_CLUSTER_BYTES) == 0;
    }
    return count > config->node_count / 2;
}

/* Rule 5: stops serving for good, because a recovered cluster has replaced this one. */
static void joining_be_replaced(struct joining *joining, const struct peer_info *info)
{
    if (joining->is_replaced)
        return;
    joining->is_replaced = true;
    joining->options.hooks.end(joining->options.hooks.arg, info->cluster, info->name);
    joining_stand(joining);
}

static void joining_log_old_member(struct joining *joining, const struct peer_info *info)
{
    if (log_limit_allows(&joining->foreign_log_limit, loop_now_ns(joining->options.loop),
                         JOINING_LOG_NS))
        LOG_WARN("old_member_kept_out", LOG_STR("peer", info->name),
                 LOG_STR("reason",
                         "the peer has data of the cluster that this one replaces, maybe "
                         "with newer writes; see 'A cluster was replaced' in the runbook"));
}

/* Rule 3. If nodes of two clusters know each other, one of the clusters was founded by mistake. */
void joining_on_heard(struct joining *joining, const struct peer *peer)
{
    const struct peer_info *info = peer_info(peer);
    const struct group *group = joining->options.group;
    if (!group_has_cluster(group) || !group_is_cluster(info->cluster) ||
        group_is_of(group, info->cluster))
        return;
    if (recovery_id_replaces(info->cluster, group->cluster)) {
        joining_be_replaced(joining, info);
        return;
    }
    if (recovery_id_replaces(group->cluster, info->cluster)) {
        joining_log_old_member(joining, info);
        return;
    }
    joining_log_foreign(joining, peer);
    if (group->is_apart || recovery_id_is_one(group->cluster) ||
        !joining_is_of_most(joining, info->cluster))
        return;
    LOG_WARN("node_stands_apart", LOG_STR("peer", info->name),
             LOG_STR("reason", "most nodes of the configuration belong to the peer's cluster; "
                               "this node refuses requests until it is restarted"),
             LOG_STR("help", PROC_DIAGNOSE_HELP));
    joining->options.hooks.stand_apart(joining->options.hooks.arg);
    joining_stand(joining);
}

static void joining_hear_verdict(struct joining *joining, const struct peer *from,
                                 const struct peer_join_answer *answer)
{
    if (joining->refusal != answer->verdict)
        joining->refusal_log_limit = (struct log_limit){0};
    if (log_limit_allows(&joining->refusal_log_limit, loop_now_ns(joining->options.loop),
                         JOINING_LOG_NS))
        joining_log_verdict(joining, from, answer);
    joining->refusal = answer->verdict;
}

/* ---- founding ---- */

/* Logs that a cluster exists: once, until that node is met without a cluster. */
static void joining_log_cluster(struct joining *joining)
{
    const struct peer *member = founding_member(&joining->founding);
    char id[2 * WAL_CLUSTER_BYTES + 1];
    bool is_news = member && !joining->knows_cluster;
    joining->knows_cluster = member != NULL;
    if (!is_news)
        return;
    hash_hex(peer_info(member)->cluster, WAL_CLUSTER_BYTES, id);
    LOG_INFO("cluster_found", LOG_STR("peer", peer_info(member)->name), LOG_STR("cluster", id));
    if (joining->founding.is_forced)
        LOG_WARN("founding_refused", LOG_STR("peer", peer_info(member)->name),
                 LOG_STR("cluster", id),
                 LOG_STR("reason", "the peer already belongs to a cluster; this node joins it and "
                                   "ignores --found"));
}

static void joining_log_missing(struct joining *joining)
{
    char text[MISSING_TEXT_BYTES];
    uint64_t now_ns = loop_now_ns(joining->options.loop), missing = joining_missing(joining);
    uint64_t pause_ns = joining->logged_missing == 0         ? JOINING_WAIT_NS
                        : joining->logged_missing != missing ? JOINING_NEWS_NS
                                                             : JOINING_LOG_NS;
    if (missing == 0 || joining->founding.is_forced || now_ns - joining->logged_ns < pause_ns)
        return;
    joining->logged_ns = now_ns;
    joining->logged_missing = missing;
    missing_describe(text, joining->options.config, missing,
                     peers_are_refused(joining->options.peers));
    joining_blame_dns(joining, text);
    LOG_WARN("founding_waits", LOG_STR("reason", text));
}

/* Returns whether there is such a peer. */
static bool joining_log_other_prefix(struct joining *joining)
{
    const struct peer *peer = joining_other_prefix(joining);
    if (peer && log_limit_allows(&joining->prefix_log_limit, loop_now_ns(joining->options.loop),
                                 JOINING_LOG_NS))
        LOG_WARN("root_prefix_differs", LOG_STR("peer", peer_info(peer)->name),
                 LOG_STR("reason", "this node forms no cluster with a node of another rootPrefix; "
                                   "give each new node that of the cluster, and restart it"));
    return peer != nullptr;
}

/* True: this node alone is now a cluster. */
static bool joining_found(struct joining *joining)
{
    if (!joining_is_new(joining) || joining->options.group->is_stopping)
        return false;
    joining_log_cluster(joining);
    if (!founding_is_due(&joining->founding, loop_now_ns(joining->options.loop)))
        return false;
    joining->options.hooks.found(joining->options.hooks.arg);
    return true;
}

/* ---- requests ---- */

/* A node that is not connected is asked when it is. */
static void joining_ask(const struct joining *joining, struct peer *peer)
{
    (void)peer_send_join(peer, joining->was_member);
}

/* The random part keeps nodes that stopped together from asking at the same moments. */
static void joining_ask_later(struct joining *joining, uint64_t wait_ns)
{
    uint64_t now_ns = loop_now_ns(joining->options.loop);
    uint64_t spread_ns = (joining->options.group->raft_id ^ now_ns) % (wait_ns / 2 + 1);
    loop_timer_set(joining->options.loop, &joining->timer, now_ns + wait_ns * 3 / 4 + spread_ns);
}

static void joining_on_timer(void *arg)
{
    struct joining *joining = arg;
    if (joining->options.group->leader != RAFT_NONE || joining->options.group->is_stopping ||
        joining_found(joining))
        return;
    if (!joining_log_other_prefix(joining))
        joining_log_missing(joining);
    joining->seeks = true;
    if (joining->asks_since_ns == 0)
        joining->asks_since_ns = loop_now_ns(joining->options.loop);
    for (struct peer *peer = NULL; (peer = peers_next(joining->options.peers, peer));)
        joining_ask(joining, peer);
    joining_stand(joining);
    joining_ask_later(joining, joining->was_member ? JOINING_ASK_NS : JOINING_ASK_NEW_NS);
}

void joining_on_leader(struct joining *joining)
{
    uint64_t timeout_ns = joining->options.config->raft.election_timeout_ms * NS_PER_MS;
    if (joining->options.group->leader != RAFT_NONE) {
        joining->seeks = false;
        joining->asks_since_ns = 0;
        joining->refusal = PEER_VERDICT_NO_CLUSTER;
        loop_timer_clear(joining->options.loop, &joining->timer);
    } else if (joining->timer.due_ns == 0) { /* a failed election must not postpone the question */
        joining_ask_later(joining, joining->was_member ? 2 * timeout_ns : JOINING_ASK_NEW_NS);
    }
    joining_stand(joining);
}

void joining_on_up(struct joining *joining, struct peer *peer)
{
    if (peer_info(peer)->level >= ROOT_SCOPE_LEVEL)
        (void)peer_send_root_scope(peer, &joining->root_scope); /* a new connection has space */
    if (joining->options.group->leader != RAFT_NONE)
        return;
    if (peer_info(peer)->knows_successor) {
        const struct peer_join_answer answer = {
            .verdict = joining->was_member ? PEER_VERDICT_REMOVED : PEER_VERDICT_NAME_TAKEN};
        joining_hear_verdict(joining, peer, &answer);
        joining_stand(joining);
    } else if (joining->seeks) {
        joining_ask(joining, peer);
    }
}

/* ---- answers ---- */

void joining_meet_leader(struct peers *peers, const char *node,
                         const struct peer_join_answer *answer)
{
    char address[MEMBER_ADDRESS_BYTES];
    if (answer->leader.len == 0 || slice_equal(answer->leader, slice_text(node)))
        return;
    snprintf(address, sizeof(address), "%.*s", (int)answer->leader_address.len,
             (const char *)answer->leader_address.data);
    (void)peers_meet(peers, answer->leader, address, JOINING_MEET_MS);
}

static void joining_on_answer(struct joining *joining, const struct peer *from, struct unpack *body)
{
    struct peer_join_answer answer;
    if (peer_join_answer_decode(&answer, body) != 0 || joining->options.group->leader != RAFT_NONE)
        return;
    founding_note(&joining->founding, from, &answer, loop_now_ns(joining->options.loop));
    if (joining_found(joining))
        return;
    if (joining->refusal == PEER_VERDICT_FOREIGN &&
        group_is_of(joining->options.group, answer.cluster))
        joining->refusal = PEER_VERDICT_NO_CLUSTER;
    switch (answer.verdict) {
    case PEER_VERDICT_ASK_LEADER:
        joining_meet_leader(joining->options.peers, joining->options.node, &answer);
        break;
    case PEER_VERDICT_ACCEPTED:
        if (!group_has_cluster(joining->options.group) && group_is_cluster(answer.cluster))
            joining->options.hooks.enter(joining->options.hooks.arg, answer.cluster);
        joining->refusal = PEER_VERDICT_NO_CLUSTER;
        break;
    case PEER_VERDICT_REMOVED:
    case PEER_VERDICT_FOREIGN:
    case PEER_VERDICT_NAME_TAKEN:
    case PEER_VERDICT_FULL:
    case PEER_VERDICT_OLD:
        joining_hear_verdict(joining, from, &answer);
        break;
    default:
        break; /* this node asks again */
    }
    joining_stand(joining);
}

/* ---- invitations ---- */

/* An operator has invited this node, through the leader. A removed node begins as a new one. A node
 * that believes it is a member first learns that it is not. */
static enum peer_invited joining_be_invited(struct joining *joining, struct peer *from)
{
    if (group_has_cluster(joining->options.group) &&
        !group_is_of(joining->options.group, peer_info(from)->cluster))
        return PEER_INVITED_FOREIGN;
    if (joining->options.group->leader != RAFT_NONE)
        return PEER_INVITED_MEMBER;
    if (joining->was_member && joining->refusal == PEER_VERDICT_REMOVED) {
        joining->options.hooks.discard(joining->options.hooks.arg);
        return PEER_INVITED_STARTS;
    }
    joining_ask(joining, from);
    return joining->was_member ? PEER_INVITED_MEMBER : PEER_INVITED_COMES;
}

static void joining_on_invite(struct joining *joining, struct peer *from, struct unpack *body)
{
    if (unpack_end(body) != 0)
        return;
    LOG_INFO("node_invited", LOG_STR("peer", peer_info(from)->name));
    /* If the connection is lost, the leader asks again. */
    (void)peer_send_invite_answer(from, joining_be_invited(joining, from));
}

/* ---- messages ---- */

static void joining_on_root_scope(const struct joining *joining, struct peer *from,
                                  struct unpack *body)
{
    struct scope scope;
    if (peer_root_scope_decode(&scope, body) == 0 &&
        memcmp(scope.id, joining->root_scope.id, SCOPE_BYTES) != 0)
        peer_note_other_prefix(from);
}

void joining_on_message(struct joining *joining, struct peer *from, enum peer_message number,
                        struct unpack *body)
{
    if (number == PEER_ROOT_SCOPE)
        joining_on_root_scope(joining, from, body);
    else if (number == PEER_JOIN_ANSWER)
        joining_on_answer(joining, from, body);
    else
        joining_on_invite(joining, from, body);
}

bool joining_is_left_out(const struct joining *joining)
{
    return joining->is_replaced || joining->refusal == PEER_VERDICT_REMOVED;
}

void joining_note_member(struct joining *joining)
{
    joining->was_member = true;
}

void joining_init(struct joining *joining, const struct joining_options *options)
{
    *joining = (struct joining){.options = *options,
                                .timer = {.fire = joining_on_timer, .arg = joining},
                                .was_member = options->has_log,
                                .is_replaced = options->is_replaced};
    token_root_scope(slice_text(options->config->root_prefix), &joining->root_scope);
    joining->founding =
        (struct founding){.config = options->config,
                          .node = options->node,
                          .peers = options->peers,
                          .is_default = strcmp(options->config->default_leader, options->node) == 0,
                          .is_forced = options->is_forced,
                          .misses_log = options->misses_log};
}

void joining_begin(struct joining *joining)
{
    joining->founding.since_ns = joining->logged_ns = loop_now_ns(joining->options.loop);
    joining->seeks = !joining->was_member;
    if (joining->options.group->leader == RAFT_NONE)
        joining_on_leader(joining);
}
