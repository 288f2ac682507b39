/* peers.c - creates the peers, follows the members, and ends each turn. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/model/token.h"
#include "procs/raft/peers/peers_private.h"

/* ---- which peers are kept ---- */

static void peers_drop(struct peer *peer)
{
    struct peer **at = &peer->peers->list;
    while (*at != peer)
        at = &(*at)->next;
    *at = peer->next;
    peer->peers->count--;
    if (peer->in)
        peer_in_close(peer->in);
    peer_out_fini(peer);
    free(peer);
}

/* Removes nodes that are not configured and no longer wanted. Only at the end of a turn, when
 * nobody uses a peer. */
static void peers_sweep(struct peers *peers)
{
    peers->sweeps = false;
    for (struct peer *peer = peers->list, *next; peer; peer = next) {
        next = peer->next;
        bool is_idle = peer->out.phase == PEER_PHASE_IDLE && !peer->out.lookup && !peer->in;
        if (is_idle && !peer->is_configured && !peer_is_wanted(peer))
            peers_drop(peer);
    }
}

static void peers_reconsider(struct peers *peers)
{
    for (struct peer *peer = peers->list; peer; peer = peer->next)
        peer_reconsider(peer);
}

void peers_seek(struct peers *peers, bool all)
{
    if (peers->seeks == all)
        return;
    peers->seeks = all;
    peers_reconsider(peers);
}

static void peers_seat(struct peer *peer, const struct member *member)
{
    char *logged = peer->places[PEER_PLACE_LOGGED];
    if (strcmp(logged, member->raft_address) != 0)
        peer->seat.home_start_id = 0;
    snprintf(logged, MEMBER_ADDRESS_BYTES, "%s", member->raft_address);
    peer->seat.member_id = member->id;
    peer->seat.record = member->record;
}

void peers_set_members(struct peers *peers, const struct members *members)
{
    for (struct peer *peer = peers->list; peer; peer = peer->next) {
        if (peer->is_member) /* this node may have to tell a former member about its removal */
            peer->wanted_until_ns = loop_now_ns(peers->loop) + PEERS_LINGER_MS * NS_PER_MS;
        peer->is_member = false;
        peer->seat.member_id = RAFT_NONE;
    }
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        if (strcmp(member->name, peers->node) == 0)
            continue;
        struct peer *peer = peers_find_or_add(peers, slice_text(member->name));
        if (!peer) {
            peers_note_fault(peers, PEER_FAULT_CROWD, member->name, "too many peers");
            continue;
        }
        peer->is_member = true;
        peers_seat(peer, member);
    }
    for (struct peer *peer = peers->list; peer; peer = peer->next) {
        if (peer->in && peer_is_outdated(peer))
            peer_in_close(peer->in);
        if (peer->info.is_up && peer_is_outdated(peer))
            peer_out_redial(peer);
        peer_reconsider(peer);
    }
    peers->sweeps = true;
}

void peers_set_log(struct peers *peers, const struct peer_log *log)
{
    peers->log = *log;
}

void peers_set_settled(struct peers *peers, bool has_leader, bool is_committed)
{
    peers->has_leader = has_leader;
    peers->is_committed = is_committed;
}

void peers_set_leading(struct peers *peers, bool leads)
{
    if (peers->leads == leads)
        return;
    peers->leads = leads;
    peers_reconsider(peers);
}

void peers_set_level(struct peers *peers, uint32_t level)
{
    peers->level = level;
}

void peers_set_cluster(struct peers *peers, const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    memcpy(peers->cluster, cluster, WAL_CLUSTER_BYTES);
}

/* ---- the end of a turn ---- */

void peers_flush(struct peers *peers)
{
    if (peers->has_more)
        peer_in_resume(peers);
    if (peers->sweeps)
        peers_sweep(peers);
    for (struct peer *peer = peers->list; peer; peer = peer->next)
        if (!peer->out.socket.wants_write) /* otherwise its descriptor will report it */
            peer_out_flush(peer);
}

bool peers_are_idle(const struct peers *peers)
{
    bool idle = true;
    for (const struct peer *peer = peers->list; peer; peer = peer->next)
        idle &= peer_out_is_idle(peer);
    return idle;
}

/* ---- lifecycle ---- */

static int peers_load_tls(struct peer_tls **out, const struct config *config)
{
    *out = NULL;
    if (!config->tls.enabled)
        return 0;
    const struct tls_files files = tls_files_of_peers(config);
    return peer_tls_new(out, &files);
}

static void peers_configure(struct peer *peer, const struct config_node *node)
{
    char *place = peer->places[PEER_PLACE_CONFIGURED];
    if (member_print_address(place, &node->raft_address) != 0 || peer_address_is_any(place))
        place[0] = '\0';
    snprintf(peer->domain, sizeof(peer->domain), "%s", node->client_domain);
}

int peers_reload(struct peers *peers, const struct config *config)
{
    struct peer_tls *fresh;
    for (struct peer *peer = peers->list; peer; peer = peer->next) {
        const struct config_node *node = config_find_node(config, peer->info.name);
        if (node)
            peers_configure(peer, node);
    }
    if (config->tls.enabled != (peers->tls != NULL)) {
        LOG_WARN("tls_not_switched",
                 LOG_STR("reason", "enabling or disabling tls requires a restart of the node"));
        return 0;
    }
    int error = peers_load_tls(&fresh, config);
    if (error != 0)
        return error;
    peer_tls_free(&peers->tls);
    peers->tls = fresh;
    return 0;
}

/* The other nodes of the configuration. */
static void peers_add_configured(struct peers *peers, const struct config *config)
{
    for (unsigned i = 0; i < config->node_count; i++) {
        const struct config_node *node = &config->nodes[i];
        if (strcmp(node->id, peers->node) == 0)
            continue;
        struct peer *peer = peers_find_or_add(peers, slice_text(node->id));
        CHECK(peer); /* there are at most LIMIT_NODES */
        peer->is_configured = true;
        peers_configure(peer, node);
    }
}

int peers_new(struct peers **out, const struct peers_options *options, struct loop *loop)
{
    const struct config *config = options->config;
    const struct config_node *self = config_find_node(config, options->node);
    struct peers *peers = mem_alloc(sizeof(*peers));
    uint64_t seed;
    CHECK(self && options->raft_id != RAFT_NONE);
    *out = NULL;
    peers->hooks = options->hooks;
    peers->loop = loop;
    peers->node = options->node;
    peers->raft_id = options->raft_id;
    peers->start_id = options->start_id;
    peers->log.intent = options->rejoins ? PEER_INTENT_REJOIN : PEER_INTENT_TAKE_PART;
    peers->known_level = options->level;
    memcpy(peers->cluster, options->cluster, WAL_CLUSTER_BYTES);
    token_random(&seed, sizeof(seed));
    rng_init(&peers->rng, seed);
    int error = member_print_address(peers->binding, &self->raft);
    error = error != 0 ? error : member_print_address(peers->raft_address, &self->raft_address);
    error = error != 0 ? error : member_print_address(peers->http_address, &self->http_address);
    error = error != 0 ? error : peers_load_tls(&peers->tls, config);
    if (error != 0) {
        free(peers);
        return error;
    }
    peers->key = peer_frame_key(config->instance_secret);
    peers_add_configured(peers, config);
    *out = peers;
    return 0;
}

bool peers_are_listening(const struct peers *peers)
{
    return peers->listener_count > 0;
}

void peers_free(struct peers **peers_pointer)
{
    struct peers *peers = *peers_pointer;
    *peers_pointer = NULL;
    if (!peers)
        return;
    peers->hooks.down = NULL;
    peer_in_close_all(peers);
    if (peers->helper)
        helper_free(&peers->helper);
    while (peers->list)
        peers_drop(peers->list); // NOLINT(clang-analyzer-unix.Malloc): it leaves the list
    hash_key_free(&peers->key);
    peer_tls_free(&peers->tls);
    free(peers);
}
