/* copies.c - the operator (copies.h): draws episodes, and lets the cluster heal after each one.
 *
 * Some copies cannot be told from the member (docs/internals/peers.md). So each episode names the
 * circumstances in which it must end well, and draws everything else.
 */
#include "tests/sim/copies.h"

#include <stddef.h>
#include <string.h>

#include "base/check.h"

#define COPIES_EPISODES 2
/* Some seeds use this age, so that records age within the run. */
#define COPIES_SHORT_AGE_NS (2 * NS_PER_S)
#define COPIES_NOTICE_MS 4000 /* a healthy cluster has recorded a start by then */
#define COPIES_HEAL_NS (40 * NS_PER_S)

/* ---- machines ---- */

static uint32_t copies_minority(const struct copies_world *world)
{
    return world->names / 2;
}

static struct copies_machine *copies_nth_home(struct copies_world *world, uint32_t name, uint32_t n)
{
    return copies_home(world, (name + n) % world->names);
}

static bool copies_is_home(const struct copies_world *world, uint32_t address)
{
    const struct copies_disk *disk = &world->machines[address].disk;
    return disk->raft_id != 0 && world->homes[disk->name] == address;
}

/* A machine that is no home and does not run: the preferred one, if it is such a one. */
static struct copies_machine *copies_spare(struct copies_world *world, uint32_t preferred)
{
    for (uint32_t i = 0; i < COPIES_MACHINES; i++) {
        const uint32_t address = (preferred + i) % COPIES_MACHINES;
        struct copies_machine *machine = &world->machines[address];
        if (!copies_is_home(world, address) && machine->process.start_id == 0 &&
            machine->boot_ns == 0)
            return machine;
    }
    CHECK(!"the episodes of a seed need fewer machines");
}

static void copies_put(struct copies_world *world, struct copies_machine *machine,
                       struct copies_disk disk, enum copies_origin origin)
{
    copies_stop(world, machine, true);
    machine->disk = disk;
    machine->disk.origin = origin;
    machine->boot_ns = world->now_ns + COPIES_TICK_NS;
}

/* The member gets a copy of its disk on a new machine. Nobody edits the other files. */
static void copies_move_home(struct copies_world *world, uint32_t name)
{
    struct copies_machine *machine = copies_spare(world, copies_below(world, COPIES_MACHINES));
    copies_put(world, machine, copies_home(world, name)->disk, COPIES_INTACT);
    world->homes[name] = copies_address(world, machine);
    memcpy(machine->disk.file, world->homes, sizeof(world->homes));
    SIM_MARK(world->sim, member_moved);
}

/* same_members: only an image that has the raft ids of today. NULL: there is none. */
static const struct copies_image *copies_outdated_image(struct copies_world *world, uint32_t name,
                                                        bool same_members)
{
    const uint32_t first = copies_below(world, COPIES_IMAGES);
    for (uint32_t i = 0; i < COPIES_IMAGES; i++) {
        const struct copies_image *image = &world->images[(first + i) % COPIES_IMAGES];
        bool fits = image->is_outdated && image->disk.name == name;
        for (uint32_t k = 0; k < world->names && fits && same_members; k++)
            fits = image->disk.log->members->named[k].id == copies_home(world, k)->disk.raft_id;
        if (fits)
            return image;
    }
    return NULL;
}

/* ---- healing ---- */

/* Every home is a voter, is listed at its address, and follows one leader closely. */
static bool copies_is_healthy(struct copies_world *world)
{
    const struct copies_machine *leader = copies_leader(world);
    if (!leader || leader->process.log->members->config.count != world->names)
        return false;
    const struct copies_members *members = leader->process.log->members;
    for (uint32_t name = 0; name < world->names; name++) {
        const struct copies_machine *home = copies_home(world, name);
        if (home->process.leader != leader->process.raft_id ||
            !members->config.members[name].voter ||
            members->named[name].id != home->process.raft_id ||
            members->named[name].address != world->homes[name] ||
            home->process.commit + 4 < leader->process.log->id.index ||
            home->process.log->id.term != leader->process.term)
            return false;
    }
    return true;
}

/* An image is outdated if its member has started with at least that log, or has since acknowledged
 * a write that is older than two ages. */
static void copies_age_images(struct copies_world *world, const struct copies_entry *acknowledged)
{
    while (acknowledged->previous && !acknowledged->is_command)
        acknowledged = acknowledged->previous;
    for (uint32_t i = 0; i < COPIES_IMAGES && i < world->image_count; i++) {
        struct copies_image *image = &world->images[i];
        const struct copies_process *member = &copies_home(world, image->disk.name)->process;
        const struct wal_entry_id end = image->disk.log->id;
        image->is_outdated |=
            !wal_entry_id_is_before(member->start, end) ||
            (world->age_ns == COPIES_SHORT_AGE_NS && wal_entry_id_is_before(end, acknowledged->id));
    }
}

static uint64_t copies_settle_ms(const struct copies_world *world)
{
    return COPIES_NOTICE_MS +
           (world->age_ns == COPIES_SHORT_AGE_NS ? 2 * world->age_ns / SIM_MS : 0);
}

/* The faults end, but the copies stay on. The cluster must recover without the operator. */
static void copies_heal(struct copies_world *world)
{
    const uint64_t due_ns = world->now_ns + COPIES_HEAL_NS;
    const uint64_t calm_ns = world->now_ns + COPIES_TIMEOUT_NS; /* a transfer has ended by then */
    COPIES_TRACE(world, "the faults end");
    memset(world->cut_ns, 0, sizeof(world->cut_ns));
    do {
        for (uint32_t name = 0; name < world->names; name++) {
            struct copies_machine *home = copies_home(world, name);
            home->lag_ns = 0;
            if (home->process.start_id == 0)
                copies_start(world, home);
        }
        if (world->now_ns > due_ns)
            sim_fail(world->sim, "copies", "the cluster does not recover");
        copies_run(world, 200);
    } while (world->now_ns <= calm_ns || !copies_is_healthy(world));
    const struct copies_entry *acknowledged = world->acknowledged;
    const uint64_t term = copies_leader(world)->process.term;
    copies_run(world, copies_settle_ms(world));
    if (!copies_is_healthy(world) || copies_leader(world)->process.term != term)
        sim_fail(world->sim, "copies", "a healthy cluster is disturbed");
    for (uint32_t name = 0; name < world->names; name++)
        copies_home(world, name)->disk.origin = COPIES_INTACT;
    copies_age_images(world, acknowledged);
}

/* Those that wait to rejoin may stay on. */
static void copies_stop_copies(struct copies_world *world, bool all)
{
    for (uint32_t i = 0; i < COPIES_MACHINES; i++)
        if (!copies_is_home(world, i) && (all || !world->machines[i].disk.is_lost))
            copies_stop(world, &world->machines[i], true);
}

/* ---- episodes without copies: any faults ---- */

static void copies_restart_only(struct copies_world *world, uint32_t name)
{
    copies_restart(world, copies_home(world, name));
    copies_run_with_faults(world, 8000);
}

static void copies_lose_disk(struct copies_world *world, uint32_t name)
{
    struct copies_machine *home = copies_home(world, name);
    copies_restart(world, home);
    if (copies_below(world, 2) == 0)
        copies_wipe(world, home, name);
    else
        home->disk.is_lost = true;
    copies_run_with_faults(world, 8000);
}

/* The member stays down until it is removed, and comes back empty. Copies may be waiting. */
static void copies_remove(struct copies_world *world, uint32_t name)
{
    struct copies_machine *home = copies_home(world, name);
    copies_stop_copies(world, false);
    copies_stop(world, home, copies_below(world, 2) == 0);
    copies_run(world, 8000);
    if (copies_leader(world))
        copies_change(world, copies_leader(world), RAFT_CHANGE_REMOVE, name);
    copies_run(world, 2000);
    copies_wipe(world, home, name);
}

/* ---- episodes with copies ---- */

/* Outdated images of a minority boot anywhere, amid any faults. */
static void copies_boot_images(struct copies_world *world, uint32_t name)
{
    for (uint32_t i = 1 + copies_below(world, copies_minority(world)); i-- > 0;) {
        struct copies_machine *machine = copies_nth_home(world, name, i);
        const struct copies_image *image = copies_outdated_image(world, machine->disk.name, false);
        if (!image)
            continue;
        /* An image of a replaced member only learns that it was removed. */
        if (image->disk.raft_id != machine->disk.raft_id || copies_below(world, 3) != 0)
            machine = copies_spare(world, image->address);
        copies_put(world, machine, image->disk, COPIES_OUTDATED);
    }
    copies_run_with_faults(world, 8000);
    if (copies_below(world, 4) != 0)
        return;
    copies_heal(world);
    copies_remove(world, name);
}

/* A move amid any faults. When the cluster has recovered, the retired machine may boot. */
static void copies_move(struct copies_world *world, uint32_t name)
{
    struct copies_machine *retired = copies_home(world, name);
    copies_stop(world, retired, copies_below(world, 2) == 0);
    copies_move_home(world, name);
    retired->disk.origin = COPIES_OUTDATED;
    copies_run_with_faults(world, (uint64_t)copies_below(world, 2) * 4000);
    if (copies_below(world, 4) == 0)
        return;
    copies_heal(world);
    copies_start(world, retired);
    copies_run_with_faults(world, 8000);
}

/* One operator step: the node of the retired machine is stopped. The rest is a majority. */
static void copies_retire(struct copies_world *world, struct copies_machine *retired)
{
    const uint64_t due_ns = world->now_ns + COPIES_HEAL_NS;
    copies_stop(world, retired, copies_below(world, 2) == 0);
    while (!copies_leader(world)) {
        if (world->now_ns > due_ns)
            sim_fail(world->sim, "copies", "no leader, although the retired machine is off");
        copies_run(world, 200);
    }
}

/* A minority misses a move, because it is down or cut off. Then the other witnesses fail, and it
 * meets the retired machine first. The member dials it within 2 seconds. */
static void copies_miss_move(struct copies_world *world, uint32_t name)
{
    struct copies_machine *retired = copies_home(world, name);
    const uint32_t minority = copies_minority(world);
    for (uint32_t i = 1; i <= minority; i++) {
        copies_cut(world, world->homes[(name + i) % world->names], SIM_NEVER);
        if (copies_below(world, 2) == 0)
            copies_stop(world, copies_nth_home(world, name, i), copies_below(world, 2) == 0);
    }
    copies_stop(world, retired, copies_below(world, 2) == 0);
    const uint32_t old_address = world->homes[name];
    copies_move_home(world, name);
    retired->disk.origin = COPIES_DISPLACED;
    for (const uint64_t due_ns = world->now_ns + COPIES_HEAL_NS;
         world->acknowledged->members->named[name].address != world->homes[name];) {
        if (world->now_ns > due_ns)
            sim_fail(world->sim, "copies", "a majority does not record a move");
        copies_run(world, 200);
    }
    for (uint32_t i = minority + 1; i < world->names; i++)
        copies_stop(world, copies_nth_home(world, name, i), copies_below(world, 2) == 0);
    copies_start(world, retired);
    for (uint32_t i = 1; i <= minority; i++) {
        struct copies_machine *behind = copies_nth_home(world, name, i);
        const uint32_t address = copies_address(world, behind);
        world->cut_ns[address][old_address] = world->cut_ns[old_address][address] = 0;
        if (behind->process.start_id == 0)
            copies_start(world, behind);
    }
    copies_run(world, (uint64_t)copies_below(world, 6) * 100);
    memset(world->cut_ns, 0, sizeof(world->cut_ns));
    const uint64_t dial_ns = world->now_ns + copies_below(world, 14) * COPIES_TICK_NS;
    for (uint32_t i = 0; i < world->names; i++) {
        struct copies_link *link = &copies_home(world, name)->process.links[i];
        link->dial_ns = dial_ns;
        link->tries = 0;
    }
    SIM_MARK(world->sim, move_missed);
    copies_run(world, (ABSTENTION_TIMEOUTS + 3) * COPIES_TIMEOUT_NS / SIM_MS);
    if (copies_below(world, 2) == 0)
        copies_retire(world, retired);
}

/* A clone boots beside its original. While all nodes lag, no new record reaches them, so they
 * refuse it only because they have seen both. */
static void copies_clone(struct copies_world *world, uint32_t name)
{
    struct copies_machine *original = copies_home(world, name);
    struct copies_machine *clone = copies_spare(world, copies_below(world, COPIES_MACHINES));
    copies_put(world, clone, original->disk, COPIES_OUTDATED);
    memcpy(clone->disk.file, world->homes, sizeof(world->homes));
    const bool all_lag = copies_below(world, 4) == 0;
    for (uint32_t i = 0; i < world->names && all_lag; i++)
        copies_home(world, i)->lag_ns = SIM_NEVER;
    copies_run(world, 6000);
    if (!all_lag) {
        copies_run_with_faults(world, 8000);
        return;
    }
    copies_stop(world, original, false);
    copies_run(world, 5000);
    copies_stop(world, clone, false);
}

/* The member was put back to this image, so its history continues without the later ones. */
static void copies_forget_images(struct copies_world *world, const struct copies_disk *image)
{
    for (uint32_t i = 0; i < COPIES_IMAGES; i++)
        if (world->images[i].disk.name == image->name && !world->images[i].is_outdated)
            world->images[i] =
                (struct copies_image){.disk = *image, .address = world->homes[image->name]};
}

/* A member is put back by seconds, while a minority lags. All nodes can reach each other, and
 * those that restart do so together. */
static void copies_revert(struct copies_world *world, uint32_t name)
{
    struct copies_machine *home = copies_home(world, name);
    const struct copies_disk image = home->disk;
    for (uint32_t i = 1; i <= copies_minority(world); i++)
        copies_nth_home(world, name, i)->lag_ns = SIM_NEVER;
    world->has_writes = true;
    copies_run(world, 1500);
    for (uint32_t i = 1; i < world->names; i++) {
        copies_nth_home(world, name, i)->lag_ns = 0;
        if (copies_below(world, 2) == 0)
            copies_restart(world, copies_nth_home(world, name, i));
    }
    copies_put(world, home, image, COPIES_RECENT);
    copies_forget_images(world, &image);
}

/* A member is put back with its memory by more than two ages, so it is still the same process. It
 * meets only a minority that lags. The core cannot be copied, so it is loaded from the disk. */
static void copies_revert_memory(struct copies_world *world, uint32_t name)
{
    struct copies_machine *home = copies_home(world, name);
    const struct copies_disk image = home->disk;
    const uint64_t start_id = home->process.start_id;
    const struct peer_log reported = home->process.reported;
    const struct wal_entry_id start = home->process.start;
    if (world->age_ns != COPIES_SHORT_AGE_NS || reported.intent != PEER_INTENT_TAKE_PART)
        return;
    world->has_writes = true;
    while (!world->acknowledged->is_command || world->acknowledged->id.index <= image.log->id.index)
        copies_run(world, 100);
    copies_run(world, copies_settle_ms(world));
    for (uint32_t i = 1; i <= copies_minority(world); i++)
        copies_nth_home(world, name, i)->lag_ns = SIM_NEVER;
    copies_run(world, 1500);
    for (uint32_t i = 1; i < world->names; i++) {
        copies_nth_home(world, name, i)->lag_ns = 0;
        if (i > copies_minority(world))
            copies_stop(world, copies_nth_home(world, name, i), false);
    }
    copies_put(world, home, image, COPIES_RECENT);
    copies_forget_images(world, &image);
    copies_start(world, home);
    home->process.start_id = start_id;
    home->process.reported = reported;
    home->process.start = start;
    abstention_note_leader(&home->process.abstention);
    SIM_MARK(world->sim, run_reverted);
    copies_run(world, 8000);
}

/* All disks are put back to images of the same second. What the newest one has must survive. */
static void copies_revert_all(struct copies_world *world, uint32_t name)
{
    struct copies_disk images[COPIES_NAMES];
    for (uint32_t i = 0; i < world->names; i++) {
        images[i] = copies_nth_home(world, name, i)->disk;
        copies_run(world, 200);
    }
    copies_run(world, 2000);
    copies_stop_copies(world, true);
    memset(world->images, 0, sizeof(world->images));
    memset(world->leaders, 0, sizeof(world->leaders));
    world->image_count = 0;
    world->acknowledged = world->entries;
    for (uint32_t i = 0; i < world->names; i++) {
        copies_put(world, copies_nth_home(world, name, i), images[i], COPIES_INTACT);
        if (images[i].committed->id.index > world->acknowledged->id.index)
            world->acknowledged = images[i].committed;
    }
}

/* A majority gets outdated disks beside an intact member, and waits. The operator accepts the loss,
 * and the intact member restores it. The majority may restart once more before the election. */
static void copies_accept_loss(struct copies_world *world, uint32_t name)
{
    const uint32_t count = copies_minority(world) + 1;
    const struct copies_image *images[COPIES_NAMES];
    world->has_writes = false;
    copies_run(world, 1000);
    for (uint32_t i = 0; i < count; i++) {
        images[i] = copies_outdated_image(world, (name + i) % world->names, true);
        if (!images[i])
            return;
    }
    for (uint32_t i = 0; i < count; i++)
        copies_put(world, copies_nth_home(world, name, i), images[i]->disk, COPIES_OUTDATED);
    copies_run(world, 5000);
    for (uint32_t i = 0; i < count; i++) {
        struct copies_machine *home = copies_nth_home(world, name, i);
        copies_put(world, home, home->disk, COPIES_RECENT);
        home->disk.is_lost = false;
        home->disk.accepts_loss = true;
    }
    SIM_MARK(world->sim, loss_accepted);
    if (copies_below(world, 2) == 0)
        return;
    copies_run(world, 500);
    for (uint32_t i = 0; i < count; i++)
        copies_restart(world, copies_nth_home(world, name, i));
}

/* A member is cut off and moved, while a minority is down. Both return together. The minority
 * may be unable to reach the new machine. */
static void copies_displace(struct copies_world *world, uint32_t name)
{
    struct copies_machine *displaced = copies_home(world, name);
    world->has_writes = false;
    copies_run(world, 500);
    for (uint32_t i = 1; i <= copies_minority(world); i++)
        copies_stop(world, copies_nth_home(world, name, i), true);
    copies_cut(world, world->homes[name], SIM_NEVER);
    copies_move_home(world, name);
    displaced->disk.origin = COPIES_DISPLACED;
    world->has_writes = true;
    copies_run(world, 14000);
    copies_cut(world, copies_address(world, displaced), 0);
    const uint32_t moved = world->homes[name];
    const uint64_t cut_ns = copies_below(world, 2) == 0 ? SIM_NEVER : 0;
    for (uint32_t i = 1; i <= copies_minority(world); i++) {
        const uint32_t address = world->homes[(name + i) % world->names];
        world->cut_ns[address][moved] = world->cut_ns[moved][address] = cut_ns;
        copies_start(world, &world->machines[address]);
    }
    copies_run(world, (ABSTENTION_TIMEOUTS + 3) * COPIES_TIMEOUT_NS / SIM_MS);
    copies_stop(world, displaced, false);
}

/* ---- a seed ---- */

static void copies_found(struct copies_world *world)
{
    struct copies_members *members = &world->configs[1];
    world->configs[0] = *members = (struct copies_members){0};
    world->config_count = world->entry_count = 2;
    world->entries[0] = (struct copies_entry){.members = world->configs};
    world->entries[1] = (struct copies_entry){
        .id = {1, 1}, .previous = world->entries, .members = members, .is_config = true};
    world->acknowledged = world->entries;
    for (uint32_t name = 0; name < world->names; name++)
        world->homes[name] = name;
    for (uint32_t name = 0; name < world->names; name++) {
        struct copies_disk *disk = &world->machines[name].disk;
        copies_wipe(world, &world->machines[name], name);
        disk->term = 1;
        disk->log = &world->entries[1];
        members->named[name] = (struct copies_member){.id = disk->raft_id, .address = name};
        members->config.members[members->config.count++] =
            (struct raft_member){disk->raft_id, true};
        world->images[world->image_count++] = (struct copies_image){.disk = *disk, .address = name};
    }
}

/* The last write reaches the records up to two ages later (records.h, rule 4). */
static void copies_check_idle(struct copies_world *world)
{
    const uint64_t aged_ms = COPIES_NOTICE_MS + 2 * world->age_ns / SIM_MS;
    world->has_writes = false;
    copies_run(world, aged_ms);
    const uint32_t entry_count = world->entry_count;
    copies_run(world, aged_ms);
    if (world->entry_count != entry_count)
        sim_fail(world->sim, "copies", "an idle cluster writes");
}

void sim_copies_run(struct sim_world *sim)
{
    static void (*const episodes[])(struct copies_world *, uint32_t) = {
        copies_restart_only, copies_restart_only, copies_lose_disk,    copies_remove,
        copies_boot_images,  copies_boot_images,  copies_move,         copies_move,
        copies_clone,        copies_revert,       copies_revert_all,   copies_accept_loss,
        copies_displace,     copies_miss_move,    copies_revert_memory};
    static struct copies_world world; /* large */
    memset(&world, 0, offsetof(struct copies_world, entries));
    world.sim = sim;
    rng_init(&world.rng, ~sim->seed + 1);
    world.now_ns = NS_PER_S;
    world.names = copies_below(&world, 4) == 0 ? 5 : 3;
    world.age_ns = copies_below(&world, 3) == 0 ? COPIES_SHORT_AGE_NS : RECORDS_AGE_NS;
    world.has_writes = true;
    copies_found(&world);
    copies_heal(&world);
    for (uint32_t i = 0; i < COPIES_EPISODES; i++) {
        const uint32_t episode = copies_below(&world, sizeof(episodes) / sizeof(episodes[0]));
        const uint32_t name = copies_below(&world, world.names);
        COPIES_TRACE(&world, "episode %u with name %u", episode, name);
        world.has_writes = copies_below(&world, 4) != 0;
        copies_stop_copies(&world, false);
        episodes[episode](&world, name);
        copies_heal(&world);
    }
    if (copies_below(&world, 8) == 0)
        copies_check_idle(&world);
    sim_mix(sim, world.acknowledged->id.index * COPIES_TERMS + world.acknowledged->id.term);
    for (uint32_t i = 0; i < COPIES_MACHINES; i++)
        raft_free(&world.machines[i].process.core);
}
