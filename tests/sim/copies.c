/* copies.c - further processes with a member's raft id, and the product's peer_claim.h on a node
 * that they all connect to.
 *
 *   The original and its clones start and die, with or without closing their connections. A clone
 *   announces an address of its own, or the original's. One of an older release keeps connecting
 *   after it was refused. In some seeds the original stops for good before a clone starts: a move.
 *   No clone may displace the running original, the original is never called a copy, and in the
 *   end the node talks to the right process.
 */
#include "procs/raft/peers/peer_claim.h"
#include "tests/sim/sim.h"

#define COPIES_PROCESSES 3 /* the first is the original, at the configured address 0 */
#define COPIES_TICK_NS (50 * SIM_MS)
#define COPIES_DIAL_NS NS_PER_S
#define COPIES_TROUBLE_NS (20 * NS_PER_S)
#define COPIES_END_NS (32 * NS_PER_S)

struct copies_process {
    uint64_t start_id; /* 0: it does not run */
    uint32_t address;  /* announced; it listens at the address of its own number */
    bool is_old;       /* it ignores that it is a copy */
    bool is_marked;    /* it never starts again */
    uint64_t dial_ns;
};

struct copies_world {
    struct sim_world *sim;
    struct rng rng;
    uint64_t now_ns, starts;
    struct copies_process list[COPIES_PROCESSES];
    /* the node that they connect to */
    struct copies_process holder;
    struct peer_rival rival;
    bool has_in, has_out; /* connections with the holder */
    uint64_t closed_ns;   /* the kernel ends those to a dead holder; 0: it lives */
    uint64_t heard_ns, dial_ns;
    uint32_t tries;
};

static struct peer_process copies_describe(const struct copies_process *process)
{
    const bool is_known = process->start_id != 0;
    return (struct peer_process){process->start_id, is_known,
                                 is_known && process->address == 0 ? PEER_RANK_CONFIGURED
                                                                   : PEER_RANK_OTHER};
}

static uint32_t copies_places(const struct copies_world *world)
{
    return world->holder.address == 0 ? 1 : 2;
}

static void copies_redial(struct copies_world *world)
{
    world->has_out = false;
    world->tries = 0;
    world->dial_ns = world->now_ns + rng_below(&world->rng, 3 * COPIES_TICK_NS);
}

static void copies_accept(struct copies_world *world, const struct copies_process *process)
{
    const uint64_t original = world->list[0].start_id;
    if (process->start_id == world->holder.start_id)
        return;
    if (original != 0 && world->holder.start_id == original)
        sim_fail(world->sim, "copies", "a clone displaces the running original");
    if (process->start_id != original)
        SIM_MARK(world->sim, copy_stood_in);
    world->holder = *process;
    world->has_in = false;
    world->closed_ns = 0;
    copies_redial(world);
}

/* A HELLO of this process, or its WELCOME. True: it is accepted. */
static bool copies_claim(struct copies_world *world, struct copies_process *process,
                         bool was_dialed)
{
    const struct peer_claim claim = {.claimant = copies_describe(process),
                                     .holder = copies_describe(&world->holder),
                                     .was_dialed = was_dialed,
                                     .is_expected = process->address == world->holder.address,
                                     .is_connected = world->has_in || world->has_out,
                                     .is_unreachable =
                                         !world->has_out && world->tries >= copies_places(world),
                                     .heard_ns = world->heard_ns};
    const enum peer_ruling ruling = peer_claim_judge(&world->rival, &claim, world->now_ns);
    sim_trace(world->sim, "%lu ms: process %lu at address %u %s: ruling %d", world->now_ns / SIM_MS,
              process->start_id, process->address, was_dialed ? "answers" : "dials", (int)ruling);
    if (ruling == PEER_RULING_ACCEPT)
        copies_accept(world, process);
    if (ruling == PEER_RULING_CHECK)
        copies_redial(world);
    if (ruling != PEER_RULING_COPY)
        return ruling == PEER_RULING_ACCEPT;
    if (process == &world->list[0])
        sim_fail(world->sim, "copies", "the original is taken for a copy");
    SIM_MARK(world->sim, copy_refused);
    if (!process->is_old && !was_dialed)
        *process = (struct copies_process){.is_marked = true};
    return false;
}

/* The node dials the announced address and the configured one in turn. */
static void copies_dial(struct copies_world *world)
{
    const uint32_t address = world->tries % copies_places(world) == 0 ? world->holder.address : 0;
    struct copies_process *process = &world->list[address];
    world->dial_ns = world->now_ns + rng_below(&world->rng, COPIES_DIAL_NS);
    world->has_out = process->start_id != 0 && copies_claim(world, process, true);
    world->tries = world->has_out ? 0 : world->tries + 1;
}

static void copies_tick(struct copies_world *world)
{
    if (world->closed_ns != 0 && world->closed_ns <= world->now_ns)
        world->has_in = world->has_out = false;
    if (world->has_in && world->closed_ns == 0 && rng_below(&world->rng, 40) == 0)
        world->heard_ns = world->now_ns;
    for (uint32_t i = 0; i < COPIES_PROCESSES; i++) {
        struct copies_process *process = &world->list[i];
        if (process->start_id == 0 || process->dial_ns > world->now_ns ||
            (world->has_in && process->start_id == world->holder.start_id))
            continue;
        process->dial_ns = world->now_ns + rng_below(&world->rng, COPIES_DIAL_NS);
        if (copies_claim(world, process, false)) {
            world->has_in = true;
            world->heard_ns = world->now_ns;
        }
    }
    if (!world->has_out && world->dial_ns <= world->now_ns)
        copies_dial(world);
}

static void copies_start(struct copies_world *world, uint32_t number)
{
    struct copies_process *process = &world->list[number];
    if (process->start_id == 0 && !process->is_marked)
        process->start_id = ++world->starts;
}

static void copies_kill(struct copies_world *world, uint32_t number)
{
    struct copies_process *process = &world->list[number];
    const bool loses_power = rng_below(&world->rng, 2) == 0;
    if (process->start_id != 0 && process->start_id == world->holder.start_id)
        world->closed_ns = world->now_ns + (loses_power ? PEER_CLAIM_SILENCE_NS : 0);
    process->start_id = 0;
}

static void copies_disturb(struct copies_world *world, uint32_t first, uint32_t count)
{
    const uint32_t number = first + (uint32_t)rng_below(&world->rng, count);
    if (world->list[number].start_id == 0)
        copies_start(world, number);
    else
        copies_kill(world, number);
}

void sim_copies_run(struct sim_world *sim)
{
    struct copies_world world = {.sim = sim, .now_ns = NS_PER_S};
    rng_init(&world.rng, ~sim->seed + 1);
    const bool is_move = rng_below(&world.rng, 4) == 0;
    const uint32_t right = is_move ? 1 : 0;
    for (uint32_t i = 1; i < COPIES_PROCESSES; i++) {
        world.list[i].address = !is_move && rng_below(&world.rng, 4) == 0 ? 0 : i;
        world.list[i].is_old = rng_below(&world.rng, 3) == 0;
    }
    copies_start(&world, 0);
    for (; world.now_ns < COPIES_END_NS; world.now_ns += COPIES_TICK_NS) {
        if (is_move && world.now_ns == COPIES_TROUBLE_NS / 2)
            copies_kill(&world, 0);
        if (world.now_ns >= COPIES_TROUBLE_NS)
            copies_start(&world, right);
        else if (rng_below(&world.rng, 20) == 0)
            copies_disturb(&world, is_move && world.now_ns >= COPIES_TROUBLE_NS / 2,
                           is_move ? 1 : COPIES_PROCESSES);
        copies_tick(&world);
    }
    if (world.holder.start_id != world.list[right].start_id || !world.has_in || !world.has_out)
        sim_fail(sim, "copies", "in the end, the node does not talk to process %u", right);
}
