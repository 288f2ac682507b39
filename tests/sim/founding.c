/* founding.c - the founding of a cluster: the product's founding.h on nodes without data, which
 * start, die and start again. There must never be a second cluster. In the end all nodes are in the
 * first.
 *
 *   Nodes ask each other what they are, four times a second. A node that learns of a cluster joins
 *   it, which takes some seconds. Each message names its sender's cluster, and a link keeps the
 *   order.
 *   Some seeds start nodes with --found. Then all links work, and nodes with data stay up, as
 *   docs/internals/peers.md asks for. In the others links are cut, nodes with data die, too, and
 *   they lose their disks while another one still has its data.
 *   In some seeds, nodes begin with the maps of an earlier cluster, but without its log. Only
 *   --found may found a cluster over them, until an operator gives them up.
 */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "procs/raft/members/founding.h"
#include "procs/raft/members/group.h"
#include "tests/sim/sim.h"

#define FOUNDERS_MAX 5
#define FOUNDING_TICK_NS (25 * SIM_MS)
#define FOUNDING_ASK_NS (250 * SIM_MS)
#define FOUNDING_JOIN_NS (8 * NS_PER_S)
#define FOUNDING_DISK_NS (5 * NS_PER_S) /* nobody replaces a disk faster */
#define FOUNDING_TROUBLE_NS (25 * NS_PER_S)
#define FOUNDING_END_NS (50 * NS_PER_S)
#define FOUNDING_MESSAGES 256

enum founding_letter_kind { LETTER_UP, LETTER_DOWN, LETTER_ASK, LETTER_ANSWER };

struct founding_message {
    enum founding_letter_kind kind;
    uint64_t at_ns;
    uint32_t from, to;
    uint8_t cluster;
    /* An answer has a verdict, and the node that is to found a cluster. */
    enum peer_verdict verdict;
    struct slice founder;
};

struct peer {
    struct peer_info info;
};

struct peers { /* one node's view of the others; its own slot is empty */
    struct peer list[FOUNDERS_MAX];
    uint32_t count, self;
};

struct founder {
    bool is_up;
    bool has_old_maps;
    uint8_t cluster; /* the cluster on its disk; 0: none */
    uint8_t joins;   /* the cluster that has accepted it, and whose log arrives at join_ns */
    uint64_t join_ns;
    uint64_t down_until; /* its disk is being replaced */
    uint64_t ask_ns;
    struct founding founding;
    struct peers peers;
};

struct founding_world {
    struct sim_world *sim;
    struct rng rng;
    struct config config;
    bool is_forced; /* some nodes are started with --found */
    uint64_t now_ns, delay_ns;
    uint8_t clusters; /* how many were ever founded */
    struct founder list[FOUNDERS_MAX];
    uint64_t cut_until[FOUNDERS_MAX][FOUNDERS_MAX], link_ns[FOUNDERS_MAX][FOUNDERS_MAX];
    struct founding_message messages[FOUNDING_MESSAGES]; /* in flight */
    uint32_t letter_count;
};

/* ---- what founding.c asks of peers and group ---- */

struct peer *peers_next(const struct peers *peers, const struct peer *peer)
{
    uint32_t next = peer ? (uint32_t)(peer - peers->list) + 1 : 0;
    next += next == peers->self;
    return next < peers->count ? (struct peer *)&peers->list[next] : NULL;
}

const struct peer *peers_too_old(const struct peers *)
{
    return nullptr;
}

struct peer *peers_by_name(const struct peers *peers, struct slice name)
{
    struct peer *peer = peers_next(peers, NULL);
    while (peer && !slice_equal(slice_text(peer->info.name), name))
        peer = peers_next(peers, peer);
    return peer;
}

const struct peer_info *peer_info(const struct peer *peer)
{
    return &peer->info;
}

bool group_is_cluster(const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    return cluster[0] != 0;
}

/* ---- messages ---- */

static void founding_send(struct founding_world *world, struct founding_message message)
{
    uint64_t *link_ns = &world->link_ns[message.from][message.to];
    if (world->cut_until[message.from][message.to] > world->now_ns)
        return;
    message.at_ns = world->now_ns + rng_below(&world->rng, world->delay_ns + 1);
    message.at_ns = message.at_ns <= *link_ns ? *link_ns + 1 : message.at_ns;
    *link_ns = message.at_ns;
    message.cluster = world->list[message.from].cluster;
    CHECK(world->letter_count < FOUNDING_MESSAGES);
    world->messages[world->letter_count++] = message;
}

static void founding_send_all(struct founding_world *world, uint32_t from,
                              enum founding_letter_kind kind)
{
    for (uint32_t to = 0; to < world->config.node_count; to++)
        if (to != from)
            founding_send(world, (struct founding_message){.kind = kind, .from = from, .to = to});
}

static void founding_answer_ask(struct founding_world *world, const struct founding_message *ask)
{
    const struct founder *node = &world->list[ask->to];
    struct peer_join_answer answer = {.verdict = PEER_VERDICT_ACCEPTED};
    if (node->cluster == 0)
        founding_answer(&node->founding, &answer);
    founding_send(world, (struct founding_message){.kind = LETTER_ANSWER,
                                                   .from = ask->to,
                                                   .to = ask->from,
                                                   .verdict = answer.verdict,
                                                   .founder = answer.leader});
}

static void founding_receive(struct founding_world *world, const struct founding_message *message)
{
    struct founder *node = &world->list[message->to];
    struct peer *from = &node->peers.list[message->from];
    if (!node->is_up)
        return;
    from->info.is_up = message->kind != LETTER_DOWN;
    from->info.cluster[0] = message->cluster;
    if (message->kind == LETTER_ASK)
        founding_answer_ask(world, message);
    if (message->kind != LETTER_ANSWER || node->cluster != 0)
        return;
    struct peer_join_answer answer = {.verdict = message->verdict, .leader = message->founder};
    answer.cluster[0] = message->cluster;
    founding_note(&node->founding, from, &answer, world->now_ns);
    if (message->cluster == 0 || node->joins != 0)
        return;
    node->joins = message->cluster;
    node->join_ns = world->now_ns + rng_below(&world->rng, FOUNDING_JOIN_NS);
}

/* ---- nodes ---- */

static void founding_start(struct founding_world *world, uint32_t number)
{
    struct founder *node = &world->list[number];
    const char *name = world->config.nodes[number].id;
    node->is_up = true;
    node->joins = 0;
    node->peers = (struct peers){.count = world->config.node_count, .self = number};
    for (uint32_t i = 0; i < world->config.node_count; i++)
        snprintf(node->peers.list[i].info.name, LIMIT_NODE_ID_BYTES, "%s",
                 world->config.nodes[i].id);
    node->founding =
        (struct founding){.config = &world->config,
                          .node = name,
                          .peers = &node->peers,
                          .is_default = strcmp(name, world->config.default_leader) == 0,
                          .is_forced = world->is_forced && rng_below(&world->rng, 2) == 0,
                          .misses_log = node->has_old_maps,
                          .since_ns = world->now_ns};
    sim_trace(world->sim, "%lu ms: %s starts%s%s%s", world->now_ns / SIM_MS, name,
              node->cluster != 0 ? " with data" : "", node->has_old_maps ? " with old maps" : "",
              node->founding.is_forced ? " with --found" : "");
    founding_send_all(world, number, LETTER_UP);
}

static void founding_stop(struct founding_world *world, uint32_t number)
{
    world->list[number].is_up = false;
    founding_send_all(world, number, LETTER_DOWN);
}

static void founding_found(struct founding_world *world, struct founder *node)
{
    const char *name = node->founding.node;
    node->cluster = ++world->clusters;
    sim_trace(world->sim, "%lu ms: %s founds a cluster", world->now_ns / SIM_MS, name);
    if (world->clusters > 1)
        sim_fail(world->sim, "founding", "%s founds a second cluster", name);
    for (uint32_t i = 0; i < world->config.node_count; i++)
        if (world->list[i].has_old_maps && !node->founding.is_forced)
            sim_fail(world->sim, "founding", "%s founds a cluster over the maps of %s", name,
                     world->config.nodes[i].id);
}

static void founding_turn(struct founding_world *world, uint32_t number)
{
    struct founder *node = &world->list[number];
    if (node->is_up && node->joins != 0 && node->join_ns <= world->now_ns)
        node->cluster = node->joins;
    if (!node->is_up || node->cluster != 0)
        return;
    if (founding_is_due(&node->founding, world->now_ns)) {
        if (node->has_old_maps) { /* as replica_load.c does */
            founding_stop(world, number);
            return;
        }
        founding_found(world, node);
    }
    if (node->ask_ns > world->now_ns)
        return;
    node->ask_ns = world->now_ns + FOUNDING_ASK_NS;
    founding_send_all(world, number, LETTER_ASK);
}

/* ---- faults ---- */

static bool founding_can_lose(const struct founding_world *world, uint32_t number)
{
    for (uint32_t i = 0; i < world->config.node_count; i++)
        if (i != number && world->list[i].cluster != 0)
            return !world->is_forced;
    return false;
}

static void founding_disturb(struct founding_world *world)
{
    uint32_t number = (uint32_t)rng_below(&world->rng, world->config.node_count);
    uint32_t other = (uint32_t)rng_below(&world->rng, world->config.node_count);
    struct founder *node = &world->list[number];
    if (!node->is_up) {
        if (node->down_until <= world->now_ns)
            founding_start(world, number);
    } else if (world->is_forced && node->cluster != 0) {
        return; /* --found may not know of a cluster whose nodes are all down */
    } else if (rng_below(&world->rng, 2) == 0) {
        founding_stop(world, number);
        if (founding_can_lose(world, number) && rng_below(&world->rng, 2) == 0) {
            node->cluster = 0;
            node->down_until = world->now_ns + FOUNDING_DISK_NS;
        }
        sim_trace(world->sim, "%lu ms: %s dies%s", world->now_ns / SIM_MS, node->founding.node,
                  node->cluster == 0 ? ", without data" : "");
    } else if (!world->is_forced) {
        world->cut_until[number][other] = world->now_ns + rng_below(&world->rng, 10 * NS_PER_S);
        sim_trace(world->sim, "%lu ms: %s is not heard by %s until %lu ms", world->now_ns / SIM_MS,
                  world->config.nodes[number].id, world->config.nodes[other].id,
                  world->cut_until[number][other] / SIM_MS);
    }
}

/* The operator gives up the old maps that are left, and starts all nodes. */
static void founding_repair(struct founding_world *world)
{
    for (uint32_t i = 0; i < world->config.node_count; i++) {
        struct founder *node = &world->list[i];
        if (node->has_old_maps && node->is_up && node->cluster == 0)
            founding_stop(world, i);
        node->has_old_maps = false;
        if (!node->is_up)
            founding_start(world, i);
    }
}

/* ---- a seed ---- */

/* The next message that has arrived; NULL: none. */
static struct founding_message *founding_next(struct founding_world *world)
{
    struct founding_message *next = NULL;
    for (uint32_t i = 0; i < world->letter_count; i++) {
        struct founding_message *message = &world->messages[i];
        if (message->at_ns <= world->now_ns && (!next || message->at_ns < next->at_ns))
            next = message;
    }
    return next;
}

static void founding_tick(struct founding_world *world)
{
    for (struct founding_message *next; (next = founding_next(world));) {
        struct founding_message message = *next;
        *next = world->messages[--world->letter_count];
        founding_receive(world, &message);
    }
    for (uint32_t i = 0; i < world->config.node_count; i++)
        founding_turn(world, i);
}

void sim_founding_run(struct sim_world *world)
{
    static char names[FOUNDERS_MAX][LIMIT_NODE_ID_BYTES];
    static struct config_node nodes[FOUNDERS_MAX];
    static struct founding_world founders;
    founders = (struct founding_world){.sim = world, .config.nodes = nodes};
    rng_init(&founders.rng, ~world->seed);
    log_set_level(LOG_LEVEL_ERROR); /* hides the warnings of founding.c */
    for (uint32_t i = 0; i < FOUNDERS_MAX; i++) {
        snprintf(names[i], sizeof(names[i]), "node%u", i);
        nodes[i].id = names[i];
    }
    founders.config.node_count = 1 + (unsigned)rng_below(&founders.rng, FOUNDERS_MAX);
    founders.config.default_leader = nodes[rng_below(&founders.rng, founders.config.node_count)].id;
    founders.is_forced = rng_below(&founders.rng, 2) == 0;
    founders.delay_ns = rng_below(&founders.rng, NS_PER_S / 2);
    if (rng_below(&founders.rng, 4) == 0)
        for (uint32_t i = 0; i < founders.config.node_count; i++)
            founders.list[i].has_old_maps = rng_below(&founders.rng, 2) == 0;
    for (; founders.now_ns < FOUNDING_END_NS; founders.now_ns += FOUNDING_TICK_NS) {
        if (founders.now_ns < FOUNDING_TROUBLE_NS && rng_below(&founders.rng, 40) == 0)
            founding_disturb(&founders);
        if (founders.now_ns == FOUNDING_TROUBLE_NS + FOUNDING_DISK_NS)
            founding_repair(&founders);
        founding_tick(&founders);
    }
    for (uint32_t i = 0; i < founders.config.node_count; i++)
        if (founders.list[i].cluster == 0)
            sim_fail(world, "founding", "%s is in no cluster in the end",
                     founders.config.nodes[i].id);
}
