/* copies_world.c - lets time pass, while clients write, disks are imaged, and faults happen. */
#include "tests/sim/copies.h"

struct copies_machine *copies_leader(struct copies_world *world)
{
    struct copies_machine *leader = NULL;
    for (uint32_t name = 0; name < world->names; name++) {
        struct copies_machine *home = copies_home(world, name);
        if (home->process.leads && (!leader || home->process.term > leader->process.term))
            leader = home;
    }
    return leader;
}

void copies_cut(struct copies_world *world, uint32_t address, uint64_t until_ns)
{
    for (uint32_t i = 0; i < COPIES_MACHINES; i++)
        world->cut_ns[address][i] = world->cut_ns[i][address] = until_ns;
}

/* Not while members are missing: a few old disks could be a majority of those that are left. */
static void copies_take_image(struct copies_world *world)
{
    const uint32_t address = world->homes[copies_below(world, world->names)];
    const struct copies_disk *disk = &world->machines[address].disk;
    const struct raft_config *config = &disk->log->members->config;
    uint32_t voters = 0;
    for (uint32_t i = 0; i < config->count; i++)
        voters += config->members[i].voter;
    if (disk->origin == COPIES_INTACT && !disk->is_lost && voters == world->names)
        world->images[world->image_count++ % COPIES_IMAGES] =
            (struct copies_image){.disk = *disk, .address = address};
}

static void copies_tick(struct copies_world *world)
{
    static const uint32_t bytes = SIM_ENTRY_BYTES;
    const bool writes = world->has_writes && copies_below(world, 6) == 0;
    const uint32_t first = copies_below(world, COPIES_MACHINES);
    world->now_ns += COPIES_TICK_NS;
    for (uint32_t i = 0; i < COPIES_MACHINES; i++) {
        struct copies_machine *machine = &world->machines[(first + i) % COPIES_MACHINES];
        if (machine->boot_ns != 0 && machine->boot_ns <= world->now_ns)
            copies_start(world, machine);
        if (machine->process.core && machine->disk.is_lost)
            copies_restart(world, machine);
        if (machine->process.start_id == 0)
            continue;
        copies_links_tick(world, machine);
        copies_links_ask(world, machine);
        if (machine->process.core)
            copies_node_tick(world, machine);
        if (machine->process.leads && writes)
            copies_step(world, machine,
                        (struct raft_event){.kind = RAFT_EVENT_PROPOSE, .propose = {1, &bytes, 0}});
        copies_deliver(world);
    }
    if (copies_below(world, 10) == 0)
        copies_take_image(world);
}

void copies_run(struct copies_world *world, uint64_t ms)
{
    for (const uint64_t end_ns = world->now_ns + ms * SIM_MS; world->now_ns < end_ns;)
        copies_tick(world);
}

static void copies_reboot(struct copies_world *world, struct copies_machine *machine)
{
    if (machine->process.start_id == 0)
        return;
    copies_stop(world, machine, copies_below(world, 2) == 0);
    machine->boot_ns = world->now_ns + (1 + copies_below(world, 40)) * COPIES_TICK_NS;
}

static void copies_cause_fault(struct copies_world *world)
{
    const uint32_t home = world->homes[copies_below(world, world->names)];
    const uint32_t any = copies_below(world, COPIES_MACHINES);
    const uint64_t until_ns = world->now_ns + copies_below(world, 60) * COPIES_TICK_NS;
    struct copies_machine *leader = copies_leader(world);
    switch (copies_below(world, 8)) {
    case 0:
        for (uint32_t i = 0; i < COPIES_MACHINES; i++)
            copies_reboot(world, &world->machines[i]);
        break;
    case 1:
        copies_cut(world, home, until_ns);
        break;
    case 2:
        world->cut_ns[home][any] = world->cut_ns[any][home] = until_ns;
        break;
    case 3:
        world->machines[home].lag_ns = until_ns;
        break;
    case 4:
        if (leader)
            copies_step(world, leader, (struct raft_event){.kind = RAFT_EVENT_TRANSFER});
        copies_deliver(world);
        break;
    case 5:
        copies_reboot(world, &world->machines[any]);
        break;
    default:
        copies_reboot(world, &world->machines[home]);
    }
}

void copies_run_with_faults(struct copies_world *world, uint64_t ms)
{
    for (const uint64_t end_ns = world->now_ns + ms * SIM_MS; world->now_ns < end_ns;) {
        if (copies_below(world, 12) == 0)
            copies_cause_fault(world);
        copies_tick(world);
    }
}
