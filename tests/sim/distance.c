/* distance.c - a learner behind a long or narrow link, while clients write without a pause (M3).
 *
 * Two cores run here, with disks that take no time. The judge knows no rounds of catching up. It
 * knows when each entry was written, and what the link can carry:
 *
 *   - A learner whose link carries twice the load votes soon, however many entries are in flight.
 *   - No learner is promoted while it lacks an entry that is two election timeouts old.
 */
#include <sys/param.h>

#include "base/check.h"
#include "tests/sim/sim.h"

#define DISTANCE_TICK_NS (100 * SIM_MS)
#define DISTANCE_TIMEOUT 10 /* the election timeout; all times are in ticks */
#define DISTANCE_END 200
#define DISTANCE_LOAD_MAX 200  /* entries per tick */
#define DISTANCE_ENTRY_BYTES 1 /* so that only the number of entries limits an APPEND */
#define DISTANCE_QUEUE 2048

enum { DISTANCE_LEADER = 1, DISTANCE_LEARNER };

struct distance_message {
    struct raft_message raft;
    uint64_t due;
};

struct distance_node {
    struct raft *core;
    uint64_t write, commit;
    struct distance_message *inbox;
    uint32_t sent, received; /* messages sent to this node, and received by it */
};

struct distance_world {
    struct sim_world *sim;
    struct distance_node leader, learner;
    uint64_t now;
    uint64_t delay;                 /* the delay in each direction */
    uint32_t load, capacity;        /* entries per tick: of the clients, and of the link */
    uint64_t busy_until_ns;         /* the link, with the entries that it has taken */
    uint64_t written[DISTANCE_END]; /* the leader's last index at each tick */
    bool is_promoted;
};

static void distance_send(struct distance_world *world, const struct raft_message *message)
{
    struct distance_node *to = message->to == DISTANCE_LEADER ? &world->leader : &world->learner;
    uint64_t leaves = world->now;
    if (message->kind == RAFT_MESSAGE_APPEND) {
        world->busy_until_ns = MAX(world->busy_until_ns, world->now * DISTANCE_TICK_NS) +
                               message->append.count * DISTANCE_TICK_NS / world->capacity;
        leaves = world->busy_until_ns / DISTANCE_TICK_NS;
    }
    CHECK(to->sent - to->received < DISTANCE_QUEUE);
    to->inbox[to->sent++ % DISTANCE_QUEUE] =
        (struct distance_message){*message, leaves + world->delay};
}

static void distance_step(struct distance_world *world, struct distance_node *node,
                          struct raft_event event)
{
    struct raft_update update;
    event.now_ns = world->now * DISTANCE_TICK_NS;
    CHECK(raft_step(node->core, &event, &update) == 0);
    node->write = MAX(node->write, update.write);
    node->commit = update.commit_index;
    world->is_promoted |= update.config->count == 2 && update.config->members[1].voter;
    for (uint32_t i = 0; i < update.message_count; i++)
        distance_send(world, &update.messages[i]);
}

/* Config entries arrive as plain ones: a learner answers the same without them. */
static void distance_serve(struct distance_world *world, struct distance_node *node)
{
    struct raft_entry entries[DISTANCE_LOAD_MAX];
    while (node->received < node->sent &&
           node->inbox[node->received % DISTANCE_QUEUE].due <= world->now) {
        struct raft_message message = node->inbox[node->received++ % DISTANCE_QUEUE].raft;
        if (message.kind == RAFT_MESSAGE_APPEND) {
            for (uint32_t i = 0; i < message.append.count; i++)
                entries[i] =
                    (struct raft_entry){.term = message.term, .bytes = DISTANCE_ENTRY_BYTES};
            message.append.entries = entries;
        }
        distance_step(world, node, (struct raft_event){RAFT_EVENT_RECEIVE, .message = &message});
    }
    if (node->write != 0)
        distance_step(world, node, (struct raft_event){RAFT_EVENT_PERSISTED, .write = node->write});
    node->write = 0;
    distance_step(world, node,
                  (struct raft_event){RAFT_EVENT_APPLIED, .applied_index = node->commit});
}

static void distance_start(struct distance_world *world, uint64_t id, bool is_manual)
{
    static struct distance_message inboxes[2][DISTANCE_QUEUE];
    struct distance_node *node = id == DISTANCE_LEADER ? &world->leader : &world->learner;
    node->inbox = inboxes[id - 1];
    node->core = raft_new(&(struct raft_options){
        .self = id,
        .election_timeout_ns = DISTANCE_TIMEOUT * DISTANCE_TICK_NS,
        .heartbeat_ns = DISTANCE_TICK_NS,
        .first_start = true,
        .manual_promotion = is_manual,
        .append_entries = world->load,
        .config = {.count = id == DISTANCE_LEADER, .members = {{DISTANCE_LEADER, true}}}});
    distance_step(world, node, (struct raft_event){.kind = RAFT_EVENT_START});
}

static void distance_change(struct distance_world *world, enum raft_change_kind kind)
{
    distance_step(world, &world->leader,
                  (struct raft_event){RAFT_EVENT_CHANGE, .change = {kind, DISTANCE_LEARNER}});
}

static void distance_tick(struct distance_world *world)
{
    uint32_t sizes[DISTANCE_LOAD_MAX];
    for (uint32_t i = 0; i < world->load; i++)
        sizes[i] = DISTANCE_ENTRY_BYTES;
    distance_step(world, &world->leader,
                  (struct raft_event){RAFT_EVENT_PROPOSE, .propose = {world->load, sizes, 0}});
    world->written[world->now] = raft_last_index(world->leader.core);
    distance_serve(world, &world->learner);
    distance_serve(world, &world->leader);
}

static void distance_judge(struct distance_world *world, uint64_t learned)
{
    const uint64_t long_ago = world->now - MIN(world->now, 2 * (uint64_t)DISTANCE_TIMEOUT);
    if (world->is_promoted && learned < world->written[long_ago])
        sim_fail(world->sim, "M3", "a learner was promoted with %lu of %lu old entries", learned,
                 world->written[long_ago]);
    if (!world->is_promoted && world->capacity >= 2 * world->load)
        sim_fail(world->sim, "M3", "a learner keeps up with %lu entries in flight, but has no vote",
                 2 * world->delay * world->load);
    if (world->is_promoted)
        SIM_MARK(world->sim, learner_distant);
    else
        SIM_MARK(world->sim, learner_outrun);
}

/* In some seeds the promotion has to wait, as for another change, while the link gets narrow. */
void sim_distance_run(struct sim_world *sim)
{
    struct distance_world world = {.sim = sim, .now = 1};
    struct rng rng;
    rng_init(&rng, ~sim->seed);
    world.delay = rng_below(&rng, DISTANCE_TIMEOUT / 2 - 1);
    world.load = (uint32_t)rng_between(&rng, 8, DISTANCE_LOAD_MAX);
    world.capacity = world.load * (uint32_t)rng_between(&rng, 2, 32) / 8;
    const bool waits = rng_below(&rng, 3) == 0;
    const uint64_t joins = rng_between(&rng, 5, DISTANCE_END / 4);
    const uint64_t narrows = DISTANCE_END / 2, asks = narrows + rng_below(&rng, DISTANCE_END / 4);
    distance_start(&world, DISTANCE_LEADER, waits);
    distance_start(&world, DISTANCE_LEARNER, waits);
    while (!world.is_promoted && ++world.now < DISTANCE_END) {
        distance_tick(&world);
        if (world.now == joins)
            distance_change(&world, RAFT_CHANGE_ADD);
        if (waits && world.now == narrows)
            world.capacity = world.load / 8;
        if (waits && world.now >= asks)
            distance_change(&world, RAFT_CHANGE_PROMOTE);
    }
    const uint64_t learned = raft_durable_index(world.learner.core);
    raft_free(&world.leader.core);
    raft_free(&world.learner.core);
    distance_judge(&world, learned);
}
