/* copies_judge.c - what must hold, whatever the operator of copies.c does. */
#include <sys/param.h>

#include "base/check.h"
#include "tests/sim/copies.h"

/* No acknowledged write is lost, no term has two leaders, and no intact member gives up. */
void copies_judge_update(struct copies_world *world, const struct copies_machine *machine,
                         const struct raft_update *update)
{
    const struct copies_process *process = &machine->process;
    const uint32_t address = copies_address(world, machine);
    CHECK(update->term < COPIES_TERMS);
    if (update->role == RAFT_LEADER) {
        uint64_t *leader = &world->leaders[update->term];
        if (*leader != 0 && *leader != process->start_id)
            sim_fail(world->sim, "copies", "term %lu has two leaders", update->term);
        *leader = process->start_id;
    }
    if (update->damage != RAFT_DAMAGE_NONE && machine->disk.origin == COPIES_INTACT)
        sim_fail(world->sim, "copies", "intact machine %u finds damage of kind %d", address,
                 (int)update->damage);
    if (update->commit_index <= process->commit)
        return;
    const struct copies_entry *committed = copies_entry_at(process->log, update->commit_index);
    const uint64_t index = MIN(update->commit_index, world->acknowledged->id.index);
    if (copies_entry_at(committed, index) != copies_entry_at(world->acknowledged, index))
        sim_fail(world->sim, "copies", "machine %u has lost acknowledged entry %lu", address,
                 index);
    if (update->commit_index > index)
        world->acknowledged = committed;
}

/* No intact member counts a vote or an answer of an outdated disk. */
void copies_judge_message(struct copies_world *world, const struct copies_message *message)
{
    const struct copies_disk *from = &message->from->disk;
    if (from->origin == COPIES_OUTDATED && message->to->disk.origin == COPIES_INTACT &&
        message->to->process.log->members->named[from->name].id == from->raft_id)
        sim_fail(world->sim, "copies", "machine %u takes outdated machine %u for the member",
                 copies_address(world, message->to), copies_address(world, message->from));
}

/* Nobody refuses an intact member. Only a node that has missed its move may prefer the process that
 * it has displaced. */
void copies_judge_ruling(struct copies_world *world, const struct copies_machine *claimant,
                         enum peer_ruling ruling)
{
    if (claimant->disk.origin != COPIES_INTACT || ruling < PEER_RULING_SECOND)
        return;
    for (uint32_t i = 0; i < COPIES_MACHINES && ruling == PEER_RULING_SECOND; i++)
        if (world->machines[i].disk.origin == COPIES_DISPLACED)
            return;
    sim_fail(world->sim, "copies", "intact machine %u is refused with ruling %d",
             copies_address(world, claimant), (int)ruling);
}

/* Under a new raft id, a copy would take the name as soon as that is free. */
void copies_judge_new_id(struct copies_world *world, const struct copies_machine *machine)
{
    if (machine != copies_home(world, machine->disk.name))
        sim_fail(world->sim, "copies", "the copy on machine %u takes a new raft id",
                 copies_address(world, machine));
}
