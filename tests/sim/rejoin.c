/* rejoin.c - a node with a damaged or unreadable log follows the product's rejoin_policy.h. It must
 * keep a log that it can read again, and give one up only when a majority has stored its
 * removal. */
#include "tests/sim/sim.h"

static void sim_rejoin_later(struct sim_world *world, const struct sim_node *node)
{
    sim_push(world, (struct sim_event){.time = world->now_ns + world->profile.heartbeat_ns,
                                       .kind = SIM_REJOIN,
                                       .node = sim_node_number(world, node)});
}

void sim_rejoin_begin(struct sim_world *world, struct sim_node *node, uint64_t unreadable_until)
{
    const struct rejoin_facts facts = {.is_read_error = unreadable_until != 0,
                                       .has_identity = true,
                                       .node_count = world->profile.voters + world->profile.spares};
    node->rejoin = (struct sim_rejoin){.state = rejoin_first_step(&facts).state,
                                       .begin_ns = world->now_ns,
                                       .unreadable_until = unreadable_until};
    node->gone = true;
    sim_rejoin_later(world, node);
}

static bool sim_rejoin_is_member(const struct sim_node *leader, uint64_t id)
{
    for (uint32_t i = 0; i < leader->config->count; i++)
        if (leader->config->members[i].id == id)
            return true;
    return false;
}

/* The answer to the node's question. */
static enum rejoin_event sim_rejoin_ask(struct sim_world *world, const struct sim_node *node,
                                        struct sim_node *leader)
{
    const struct sim_rejoin *rejoin = &node->rejoin;
    const uint64_t waited_ns = world->now_ns - rejoin->begin_ns;
    const uint64_t timeout_ns = world->profile.election_ns;
    if (!leader)
        return rejoin_event_of_verdict(PEER_VERDICT_NO_LEADER);
    if (rejoin->state == REJOIN_ASKING_AS_NEW)
        return rejoin_event_of_verdict(sim_members_replace(world, leader, node->id));
    if (rejoin->state == REJOIN_ASKING_AS_OLD && sim_rejoin_is_member(leader, node->id))
        return sim_members_can_spare(world, leader, node->id)
                   ? rejoin_event_of_status(leader->config->count, waited_ns, timeout_ns)
                   : rejoin_event_of_verdict(PEER_VERDICT_WAIT);
    return rejoin_event_of_verdict(leader->config_committed ? PEER_VERDICT_REMOVED
                                                            : PEER_VERDICT_WAIT);
}

/* Most voters must have the removal on their disks, and so all that was committed before. */
static void sim_rejoin_check_copies(struct sim_world *world, const struct sim_node *node,
                                    const struct sim_node *leader)
{
    uint32_t voters = 0, copies = 0;
    for (uint32_t i = 0; i < leader->config->count; i++) {
        const struct raft_member *member = &leader->config->members[i];
        const struct sim_disk *disk = &sim_node_by_id(world, member->id)->disk;
        voters += member->voter;
        copies += member->voter && member->id != node->id &&
                  sim_log_last(&disk->log) >= leader->config_index;
    }
    if (copies <= voters / 2)
        sim_fail(world, "repair", "node %lu gives up its log, but only %u of %u voters have one",
                 node->id, copies, voters);
}

void sim_rejoin_step(struct sim_world *world, struct sim_node *node)
{
    struct sim_rejoin *rejoin = &node->rejoin;
    struct sim_node *leader = sim_members_leader(world);
    const enum rejoin_state before = rejoin->state;
    const bool is_readable =
        rejoin->unreadable_until != 0 && rejoin->unreadable_until <= world->now_ns;
    if (is_readable)
        rejoin->state = rejoin_next_step(rejoin->state, REJOIN_ON_READ_WORKS).state;
    if (!rejoin_state_is_final(rejoin->state))
        rejoin->state = rejoin_next_step(rejoin->state, sim_rejoin_ask(world, node, leader)).state;
    if (rejoin->state != before)
        sim_trace(world, "%lu is in state %d of its rejoin", node->id, (int)rejoin->state);
    if (rejoin->state != before && rejoin->state == REJOIN_ASKING_AS_NEW) {
        if (is_readable)
            sim_fail(world, "repair", "node %lu gives up a log that it can read", node->id);
        if (rejoin->unreadable_until != 0)
            SIM_MARK(world, read_error_lasted);
    }
    if (!rejoin_state_is_final(rejoin->state)) {
        sim_rejoin_later(world, node);
    } else if (rejoin->state == REJOIN_ACCEPTED) {
        sim_rejoin_check_copies(world, node, leader);
        if (sim_members_add_new(world, leader))
            SIM_MARK(world, rejoined);
    } else if (rejoin->state == REJOIN_READABLE) {
        SIM_MARK(world, read_error_passed);
        node->gone = false;
        sim_node_start_machine(world, node);
    }
}
