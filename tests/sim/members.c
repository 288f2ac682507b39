/* members.c - an operator: joins, removals, promotions, transfers, and machines that die for ever
 * and are replaced under a new id. It never asks for what would leave no living majority: that is
 * the operator's duty, the core can only refuse what it sees. */
#include "base/check.h"
#include "tests/sim/sim.h"

/* Whether a majority is left without the lost nodes and without this member. */
static bool sim_members_live(struct sim_world *world, const struct raft_config *config,
                             uint64_t removed)
{
    uint32_t voters = 0, alive = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        const struct raft_member *member = &config->members[i];
        if (!member->voter || member->id == removed)
            continue;
        voters++;
        alive += !sim_node_by_id(world, member->id)->gone;
    }
    return voters > 0 && alive > voters / 2;
}

struct sim_node *sim_members_leader(struct sim_world *world)
{
    uint32_t first = (uint32_t)sim_below(world, world->node_count);
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct sim_node *node = &world->nodes[(first + i) % world->node_count];
        if (sim_node_leads(node) && node->paused_until <= world->now_ns &&
            node->raft_paused_until <= world->now_ns)
            return node;
    }
    return NULL;
}

bool sim_members_change(struct sim_world *world, struct sim_node *leader,
                        enum raft_change_kind kind, uint64_t id, uint64_t asked_ns)
{
    struct raft_event event = {.kind = RAFT_EVENT_CHANGE, .change = {kind, id, asked_ns}};
    struct raft_update update;
    sim_trace(world, "change %d of %lu at %lu", (int)kind, id, leader->id);
    sim_node_step(world, leader, &event, &update);
    if (update.refusal == RAFT_TAKEN)
        sim_nemesis_chase(world);
    else
        SIM_MARK(world, config_refused);
    return update.refusal == RAFT_TAKEN;
}

static struct sim_node *sim_members_new(struct sim_world *world)
{
    sim_node_init(world, world->node_count + 1,
                  sim_keep_config(world, &(struct raft_config){.count = 0}));
    struct sim_node *node = &world->nodes[world->node_count - 1];
    sim_node_start_machine(world, node);
    return node;
}

/* A node that was never a member; a new one when there is none. */
static struct sim_node *sim_members_spare(struct sim_world *world, const struct raft_config *config)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct sim_node *node = &world->nodes[i];
        bool member = false;
        for (uint32_t k = 0; k < config->count; k++)
            member |= config->members[k].id == node->id;
        if (!member && !node->removed && !node->gone && i >= world->profile.voters)
            return node;
    }
    if (world->node_count >= world->profile.voters + world->profile.spares ||
        world->node_count == SIM_NODES_MAX)
        return NULL;
    return sim_members_new(world);
}

static void sim_members_add(struct sim_world *world, struct sim_node *leader)
{
    struct sim_node *spare = sim_members_spare(world, leader->config);
    if (spare)
        sim_members_change(world, leader, RAFT_CHANGE_ADD, spare->id, 0);
}

/* Removes a member; lost nodes come first. */
static void sim_members_remove(struct sim_world *world, struct sim_node *leader)
{
    const struct raft_config *config = leader->config;
    uint64_t id = config->members[sim_below(world, config->count)].id;
    if (sim_chance(world, config->count == 2 ? 600 : 300))
        id = leader->id;
    for (uint32_t i = 0; i < config->count; i++)
        if (sim_node_by_id(world, config->members[i].id)->gone)
            id = config->members[i].id;
    if (sim_members_live(world, config, id) &&
        sim_members_change(world, leader, RAFT_CHANGE_REMOVE, id, 0))
        sim_node_by_id(world, id)->removed = true;
}

static void sim_members_promote(struct sim_world *world, struct sim_node *leader)
{
    const struct raft_config *config = leader->config;
    for (uint32_t i = 0; i < config->count; i++)
        if (!config->members[i].voter) {
            sim_members_change(world, leader, RAFT_CHANGE_PROMOTE, config->members[i].id, 0);
            return;
        }
}

static void sim_members_transfer(struct sim_world *world, struct sim_node *leader)
{
    const struct raft_config *config = leader->config;
    uint64_t to = config->members[sim_below(world, config->count)].id;
    struct raft_event event = {.kind = RAFT_EVENT_TRANSFER,
                               .transfer_to = sim_chance(world, 300) ? RAFT_NONE : to};
    struct raft_update update;
    bool asked = leader->asked_transfer;
    leader->asked_transfer = true;
    sim_node_step(world, leader, &event, &update);
    if (update.refusal == RAFT_TAKEN)
        sim_nemesis_chase(world);
    else
        leader->asked_transfer = asked;
}

bool sim_members_can_lose(struct sim_world *world, const struct sim_node *node)
{
    for (uint32_t i = 0; i < world->node_count; i++)
        world->core[i] = !world->nodes[i].gone;
    return sim_calm_can_spare(world, sim_node_number(world, node));
}

/* A machine whose disk is lost for ever, or that restarts without the end of its log, or cannot
 * read it. */
static void sim_members_wipe(struct sim_world *world, enum sim_fault fault)
{
    struct sim_node *victim = sim_nemesis_pick(world);
    if (!victim || sim_calm_is_learner(world, victim->id))
        return; /* a learner may be promoted just now */
    if (world->now_ns < world->changed_ns + 4 * world->profile.election_ns)
        return; /* a config may be under way that nobody has in its log */
    if (!sim_members_can_lose(world, victim))
        return;
    sim_node_kill_machine(world, victim);
    if (fault == SIM_FAULT_wipe) {
        sim_trace(world, "%lu is gone", victim->id);
        victim->gone = true;
        return;
    }
    if (sim_chance(world, 400)) {
        const uint64_t span_ns = 1 + sim_below(world, 4 * world->profile.election_ns);
        sim_rejoin_begin(world, victim,
                         sim_chance(world, 300) ? SIM_NEVER : world->now_ns + span_ns);
        return;
    }
    if (sim_worker_applied(victim) > victim->disk.newest.index)
        victim->saved_index = sim_worker_applied(victim);
    sim_node_start_machine(world, victim);
}

/* The id is RAFT_NONE if the leader has no such peer. */
static struct raft_peer_status sim_members_status(struct sim_world *world, struct sim_node *leader,
                                                  uint64_t id)
{
    struct raft_peer_status peers[RAFT_MEMBERS_MAX];
    for (uint32_t i = raft_peers(leader->raft, sim_node_clock(world, leader), peers); i-- > 0;)
        if (peers[i].id == id)
            return peers[i];
    return (struct raft_peer_status){0};
}

/* As procs/raft/members/admission.c answers a member that rejoins. */
bool sim_members_can_spare(struct sim_world *world, struct sim_node *leader, uint64_t id)
{
    const struct raft_peer_status old = sim_members_status(world, leader, id);
    return old.active ||
           sim_members_change(world, leader, RAFT_CHANGE_TRY_REMOVE, id, old.heard_ns);
}

/* As procs/raft/members/admission.c: removes the old id once it is silent, and accepts when that is
 * committed. */
enum peer_verdict sim_members_replace(struct sim_world *world, struct sim_node *leader, uint64_t id)
{
    const struct raft_peer_status old = sim_members_status(world, leader, id);
    if (old.id == RAFT_NONE)
        return leader->config_committed ? PEER_VERDICT_ACCEPTED : PEER_VERDICT_WAIT;
    if (old.active)
        return PEER_VERDICT_NAME_TAKEN;
    sim_members_change(world, leader, RAFT_CHANGE_REMOVE, id, old.heard_ns);
    return PEER_VERDICT_WAIT;
}

bool sim_members_add_new(struct sim_world *world, struct sim_node *leader)
{
    return world->node_count < SIM_NODES_MAX &&
           sim_members_change(world, leader, RAFT_CHANGE_ADD, sim_members_new(world)->id, 0);
}

void sim_members_act(struct sim_world *world, enum sim_fault fault)
{
    if (fault == SIM_FAULT_wipe || fault == SIM_FAULT_damage_log) {
        sim_members_wipe(world, fault);
        return;
    }
    struct sim_node *leader = sim_members_leader(world);
    if (!leader || leader->config->count == 0)
        return;
    switch (fault) {
    case SIM_FAULT_add:
        sim_members_add(world, leader);
        break;
    case SIM_FAULT_remove:
        sim_members_remove(world, leader);
        break;
    case SIM_FAULT_promote:
        sim_members_promote(world, leader);
        break;
    case SIM_FAULT_renew:
        sim_members_change(world, leader, RAFT_CHANGE_RENEW, leader->id, 0);
        break;
    case SIM_FAULT_transfer:
        sim_members_transfer(world, leader);
        break;
    default:
        CHECK(false);
    }
}
