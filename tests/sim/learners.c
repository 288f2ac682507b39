/* learners.c - faults at the two worst moments of a join, which chance alone hardly ever hits (M7).
 *
 * A leader is cut off when it has just appended a promotion, so only its own log has that. And a
 * leader is lost for good, with its messages in flight, when a learner has a newer log than every
 * other node. The remaining nodes must still elect a leader (calm.c).
 */
#include "tests/sim/sim.h"

/* Most losses wait until a promotion is in doubt, because a cluster can spare only few nodes. */
constexpr uint32_t LEARNERS_PLAIN_LOSS_DIVISOR = 50;

static bool sim_learners_strikes(struct sim_world *world, uint32_t divisor)
{
    return !world->calm && world->profile.learner_permille > 0 &&
           sim_chance(world, world->profile.learner_permille / divisor);
}

void sim_learners_on_config(struct sim_world *world, const struct sim_node *leader,
                            const struct raft_config *config)
{
    if (sim_config_voters(config) <= sim_config_voters(leader->config) ||
        !sim_learners_strikes(world, 1))
        return;
    SIM_MARK(world, promotion_unsent);
    sim_links_isolate(world, sim_node_number(world, leader), true, true,
                      world->now_ns + sim_below(world, 6 * world->profile.election_ns));
}

static bool sim_learners_is_newer(const struct sim_node *learner, const struct sim_node *other)
{
    const struct sim_log *log = other->raft ? &other->log : &other->disk.log;
    const uint64_t last = sim_log_last(&learner->log), term = raft_term_at(learner->raft, last);
    const uint64_t other_term =
        log->count > 0 ? log->entries[log->count - 1].term : other->disk.floor.term;
    return term > other_term || (term == other_term && last > sim_log_last(log));
}

void sim_learners_on_entries(struct sim_world *world, const struct sim_node *node,
                             struct sim_node *leader)
{
    if (world->calm || !sim_node_leads(leader) || sim_config_is_voter(node->config, node->id))
        return;
    bool is_promoted_elsewhere = false;
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct sim_node *other = &world->nodes[i];
        if (other == node || other == leader || other->gone)
            continue;
        if (!sim_learners_is_newer(node, other))
            return;
        is_promoted_elsewhere |= sim_config_is_voter(other->config, node->id);
    }
    if (!sim_learners_strikes(world, is_promoted_elsewhere ? 1 : LEARNERS_PLAIN_LOSS_DIVISOR) ||
        !sim_members_can_lose(world, leader))
        return;
    SIM_MARK(world, learner_newest);
    sim_node_kill_machine(world, leader);
    sim_trace(world, "%lu is gone, with what it has sent", leader->id);
    leader->gone = leader->is_silenced = true;
}
