/* hanging.c - the last part of a seed: an operator changes a cluster that has recovered, and is
 * idle. First, some disks begin to hang for good, which no heartbeat shows. This operator checks
 * nothing, so the leader must refuse what would be fatal (M3):
 *
 *   - Afterwards the cluster recovers again (calm.c), although those disks still hang.
 *   - A removal succeeds in the end if most of the remaining voters work.
 */
#include "tests/sim/sim.h"

#define HANGING_REQUEST_TIMEOUTS 3 /* election timeouts until the operator's request expires */
#define HANGING_REQUESTS 5         /* how often the operator asks for a removal that must succeed */

static void sim_hanging_hang(struct sim_world *world, struct sim_node *node)
{
    sim_trace(world, "%lu has no disk any more", node->id);
    world->core[sim_node_number(world, node)] = false;
    node->disk.stalled_until = SIM_NEVER;
}

static bool sim_hanging_works(struct sim_world *world, uint64_t id)
{
    return world->core[sim_node_number(world, sim_node_by_id(world, id))];
}

/* No rule foresees a disk that hangs after its proof, and a learner may have just given one. */
static bool sim_hanging_may_hang(struct sim_world *world, uint64_t id)
{
    return sim_hanging_works(world, id) && !sim_calm_is_learner(world, id);
}

static bool sim_hanging_leaves_majority(struct sim_world *world, const struct raft_config *config,
                                        uint64_t removed)
{
    uint32_t voters = 0, working = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        const struct raft_member *member = &config->members[i];
        voters += member->voter && member->id != removed;
        working += member->voter && member->id != removed && sim_hanging_works(world, member->id);
    }
    return working > voters / 2;
}

static void sim_hanging_draw_disks(struct sim_world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct sim_node *node = &world->nodes[i];
        node->disk.entries_left = 0; /* or it could fill up between the proof and the change */
        if (sim_hanging_may_hang(world, node->id) && sim_chance(world, 500) &&
            sim_calm_can_spare(world, i))
            sim_hanging_hang(world, node);
    }
}

static void sim_hanging_add(struct sim_world *world, struct sim_node *leader)
{
    const uint32_t number = world->node_count;
    sim_members_add_new(world, leader);
    if (world->node_count == number)
        return;
    world->core[number] = true;
    if (sim_chance(world, 500))
        sim_hanging_hang(world, &world->nodes[number]);
}

static void sim_hanging_begin(struct sim_world *world, struct sim_node *leader)
{
    struct sim_hanging *hanging = &world->hanging;
    const struct raft_config *config = leader->config;
    struct sim_node *member =
        sim_node_by_id(world, config->members[sim_below(world, config->count)].id);
    sim_hanging_draw_disks(world);
    *hanging = (struct sim_hanging){.stage = SIM_HANGING_ASKS, .id = member->id};
    switch (sim_below(world, 8)) {
    case 0:
        sim_hanging_add(world, leader);
        hanging->id = RAFT_NONE;
        break;
    case 1:
        sim_members_act(world, SIM_FAULT_transfer);
        hanging->id = RAFT_NONE;
        break;
    case 2: /* a new node claims the name of a member that is off for a while */
        hanging->is_off = sim_hanging_works(world, member->id);
        if (hanging->is_off)
            sim_node_kill_machine(world, member);
        break;
    case 3: /* this removal may be the only way to a majority */
        if (member != leader && sim_hanging_works(world, leader->id) &&
            sim_hanging_may_hang(world, member->id) &&
            sim_hanging_leaves_majority(world, config, member->id))
            sim_hanging_hang(world, member);
        break;
    default:
        break;
    }
    hanging->must_succeed = hanging->id != RAFT_NONE && !hanging->is_off &&
                            sim_hanging_leaves_majority(world, config, hanging->id);
    hanging->until_ns = world->now_ns + world->profile.election_ns * HANGING_REQUEST_TIMEOUTS *
                                            (hanging->must_succeed ? HANGING_REQUESTS : 1);
}

/* As procs/raft/admin/admin_changes.c. Returns whether the leader has taken the removal. */
static bool sim_hanging_remove(struct sim_world *world, struct sim_node *leader)
{
    struct sim_hanging *hanging = &world->hanging;
    const uint64_t now_ns = sim_node_clock(world, leader);
    if (hanging->term != leader->term ||
        now_ns > hanging->asked_ns + HANGING_REQUEST_TIMEOUTS * world->profile.election_ns) {
        hanging->term = leader->term;
        hanging->asked_ns = now_ns;
    }
    return sim_members_change(world, leader, RAFT_CHANGE_REMOVE, hanging->id, hanging->asked_ns);
}

/* Returns whether the operator has finished. */
static bool sim_hanging_ask(struct sim_world *world, struct sim_node *leader)
{
    const struct sim_hanging *hanging = &world->hanging;
    if (hanging->id == RAFT_NONE)
        return true;
    if (leader && hanging->is_off) {
        sim_members_replace(world, leader, hanging->id);
    } else if (leader && sim_hanging_remove(world, leader)) {
        SIM_MARK(world, removal_proven);
        return true;
    }
    if (world->now_ns < hanging->until_ns)
        return false;
    if (hanging->must_succeed)
        sim_fail(world, "M3", "node %lu is not removed, although the others work", hanging->id);
    struct sim_node *member = sim_node_by_id(world, hanging->id);
    if (!hanging->is_off)
        SIM_MARK(world, removal_unproven);
    else if (!member->up)
        sim_node_start_machine(world, member);
    return true;
}

bool sim_hanging_done(struct sim_world *world)
{
    struct sim_hanging *hanging = &world->hanging;
    if (hanging->stage == SIM_HANGING_ASKS) {
        if (sim_hanging_ask(world, sim_members_leader(world))) {
            hanging->stage = SIM_HANGING_RECOVERS;
            sim_calm_again(world);
        }
        return false;
    }
    if (!sim_calm_done(world))
        return false;
    if (hanging->stage == SIM_HANGING_RECOVERS)
        return true;
    sim_hanging_begin(world, sim_calm_leader(world));
    return false;
}
