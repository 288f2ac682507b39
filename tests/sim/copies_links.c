/* copies_links.c - the connections between machines, as procs/raft/peers keeps them, and requests
 * to join. A connection to a machine without power stays open for a while, and one from it stays
 * open for ever. */
#include "procs/raft/core/mutation.h"
#include "tests/sim/copies.h"

/* ---- connections ---- */

static void copies_report_link(struct copies_world *world, struct copies_machine *machine,
                               const struct copies_link *link)
{
    if (machine->process.core)
        copies_step(world, machine,
                    (struct raft_event){.kind = RAFT_EVENT_PEER,
                                        .peer = {link->holder.raft_id, link->out != 0}});
}

static void copies_redial(struct copies_world *world, struct copies_machine *machine,
                          struct copies_link *link)
{
    struct copies_machine *other = &world->machines[link->dialed];
    struct copies_link *back = &other->process.links[machine->disk.name];
    link->tries = 0;
    link->dial_ns = world->now_ns;
    if (link->out == 0)
        return;
    if (back->in == machine->process.start_id && copies_reaches(world, machine, other))
        back->in = 0;
    link->out = 0;
    copies_report_link(world, machine, link);
}

static uint32_t copies_places(const struct copies_machine *machine, uint32_t name, uint32_t out[3])
{
    const struct copies_link *link = &machine->process.links[name];
    const uint32_t all[] = {link->announced, link->logged, machine->disk.file[name]};
    uint32_t count = 0;
    for (uint32_t i = 0; i < 3; i++)
        if (all[i] != COPIES_NOWHERE && (i < 1 || all[i] != all[0]) && (i < 2 || all[i] != all[1]))
            out[count++] = all[i];
    return count;
}

/* As peers_set_members. */
static void copies_seat(struct copies_world *world, struct copies_machine *machine)
{
    struct copies_process *process = &machine->process;
    if (!process->core || process->seated == process->log->members)
        return;
    process->seated = process->log->members;
    for (uint32_t name = 0; name < world->names; name++) {
        const struct copies_member *member = &process->seated->named[name];
        struct copies_link *link = &process->links[name];
        link->seat.member_id = member->id;
        if (member->id == 0)
            continue;
        if (link->logged != member->address)
            link->seat.home_start_id = 0;
        link->logged = member->address;
        link->seat.record = member->record;
        if (peer_claim_is_outdated(&link->seat, &link->holder)) {
            link->in = 0;
            if (link->out != 0)
                copies_redial(world, machine, link);
        }
    }
}

/* ---- handshakes ---- */

/* The judge gets a HELLO of the claimant, or its WELCOME. */
static enum peer_ruling copies_claim(struct copies_world *world, struct copies_machine *judge,
                                     const struct copies_machine *claimant, bool was_dialed)
{
    const struct copies_process *process = &claimant->process;
    const uint32_t name = claimant->disk.name, address = copies_address(world, claimant);
    struct copies_link *link = &judge->process.links[name];
    uint32_t places[3];
    copies_seat(world, judge);
    struct peer_claim claim = {
        .claimant = {process->start_id, process->raft_id, process->reported},
        .holder = link->holder,
        .was_dialed = was_dialed,
        .is_at_home = address == link->logged,
        .is_at_holder = address == link->announced,
        .is_connected = link->out != 0 || (link->in != 0 && link->in == link->holder.start_id),
        .is_unreachable = link->out == 0 && link->tries >= copies_places(judge, name, places),
        .has_leader = judge->process.leader != RAFT_NONE,
        .is_committed = judge->process.is_committed,
        .is_for_leader = judge->process.leads,
        .heard_ns = link->heard_ns};
    if (process->core)
        claim.claimant.log.end = records_log_end(process->core);
    const bool is_ranked = RAFT_MUTANT(COPY_RANKED) && address == judge->disk.file[name] &&
                           process->raft_id == link->seat.member_id;
    const enum peer_ruling ruling =
        is_ranked ? PEER_RULING_ACCEPT : peer_claim_judge(&link->seat, &claim, world->now_ns);
    if (ruling != PEER_RULING_ACCEPT || link->holder.start_id != process->start_id)
        COPIES_TRACE(world, "machine %u %s machine %u: ruling %d", address,
                     was_dialed ? "answers" : "dials", copies_address(world, judge), (int)ruling);
    if (judge->disk.origin == COPIES_INTACT)
        copies_judge_ruling(world, claimant, ruling);
    if (ruling == PEER_RULING_SECOND)
        SIM_MARK(world->sim, copy_refused);
    const bool displaces =
        ruling == PEER_RULING_ACCEPT && link->holder.start_id != process->start_id;
    if (ruling == PEER_RULING_CHECK || (displaces && link->out != 0))
        copies_redial(world, judge, link);
    if (ruling == PEER_RULING_ACCEPT) {
        link->has_followed &= !displaces;
        link->holder = claim.claimant;
        link->announced = address;
    }
    return ruling;
}

static void copies_rejoin_note(struct copies_world *world, struct copies_machine *machine,
                               enum rejoin_event event)
{
    struct copies_process *process = &machine->process;
    struct copies_disk *disk = &machine->disk;
    const enum rejoin_state state = rejoin_next_step(process->rejoin, event).state;
    if (state == process->rejoin)
        return;
    COPIES_TRACE(world, "machine %u is in state %d of its rejoin", copies_address(world, machine),
                 (int)state);
    process->rejoin = state;
    copies_forget_links(world, machine);
    if (state == REJOIN_ASKING_AS_OLD) {
        process->raft_id = disk->raft_id;
    } else if (state == REJOIN_ASKING_AS_NEW) {
        copies_judge_new_id(world, machine);
        process->raft_id = disk->next_id = ++world->last_id;
    } else if (state == REJOIN_ACCEPTED) {
        const uint64_t id = disk->next_id;
        if (disk->origin == COPIES_OUTDATED)
            SIM_MARK(world->sim, copy_rejoined);
        copies_restart(world, machine);
        copies_wipe(world, machine, disk->name);
        disk->raft_id = id;
    } else {
        copies_stop(world, machine, false);
    }
}

/* As replica_on_called_outdated and rejoin_on_up. */
static void copies_hear_ruling(struct copies_world *world, struct copies_machine *machine,
                               enum peer_ruling ruling, uint64_t member_id)
{
    struct copies_process *process = &machine->process;
    const struct copies_member *self = &process->log->members->named[machine->disk.name];
    if (!process->core && ruling == PEER_RULING_TAKEN && member_id != process->raft_id)
        copies_rejoin_note(world, machine, REJOIN_ON_NAME_HELD);
    if (!process->core || !peer_claim_calls_copy(ruling, &process->reported))
        return;
    const bool is_recorded = self->record.run == process->start_id;
    machine->disk.is_lost |=
        abstention_note_outdated(&process->abstention, is_recorded, world->now_ns);
    if (is_recorded)
        SIM_MARK(world->sim, run_displaced);
    else
        SIM_MARK(world->sim, copy_outdated);
}

/* As peer_is_sought_at_home. */
static bool copies_is_sought_at_home(const struct copies_process *process,
                                     const struct copies_link *link)
{
    return link->seat.member_id != 0 && (process->leads || process->leader == RAFT_NONE) &&
           !peer_claim_may_be_member(&link->seat, &link->holder) && link->announced != link->logged;
}

static void copies_dial(struct copies_world *world, struct copies_machine *machine, uint32_t name)
{
    struct copies_link *link = &machine->process.links[name];
    uint32_t places[3];
    const uint32_t count = copies_places(machine, name, places);
    struct copies_machine *other = &world->machines[places[link->tries % count]];
    struct copies_link *back = &other->process.links[machine->disk.name];
    link->tries++;
    link->dial_ns = world->now_ns + copies_below(world, link->tries < 4 ? 2 : 12) * COPIES_TICK_NS;
    if (other->process.start_id == 0 || other->disk.name != name ||
        !copies_reaches(world, machine, other))
        return;
    const enum peer_ruling ruling = copies_claim(world, other, machine, false);
    if (ruling == PEER_RULING_ACCEPT) {
        back->in = machine->process.start_id;
        back->heard_ns = back->dial_ns = world->now_ns;
    }
    if (copies_claim(world, machine, other, true) != PEER_RULING_ACCEPT) {
        back->in = ruling == PEER_RULING_ACCEPT ? 0 : back->in;
        return;
    }
    link->tries = 0;
    if (ruling != PEER_RULING_ACCEPT) {
        link->tries = copies_is_sought_at_home(&machine->process, link);
        link->dial_ns = world->now_ns + copies_below(world, 12) * COPIES_TICK_NS;
        copies_hear_ruling(world, machine, ruling, back->seat.member_id);
        return;
    }
    link->out = other->process.start_id;
    link->dialed = copies_address(world, other);
    link->reached_ns = link->opened_ns = world->now_ns;
    copies_report_link(world, machine, link);
}

static bool copies_is_open(const struct copies_world *world, const struct copies_machine *machine,
                           const struct copies_link *link)
{
    const struct copies_process *other = &world->machines[link->dialed].process;
    return link->out != 0 && other->start_id == link->out &&
           other->links[machine->disk.name].in == machine->process.start_id;
}

void copies_links_tick(struct copies_world *world, struct copies_machine *machine)
{
    copies_seat(world, machine);
    for (uint32_t name = 0; name < world->names && machine->process.start_id != 0; name++) {
        struct copies_link *link = &machine->process.links[name];
        if (name == machine->disk.name)
            continue;
        if (link->out == 0) {
            if (link->dial_ns <= world->now_ns)
                copies_dial(world, machine, name);
            continue;
        }
        const bool is_sought = copies_is_sought_at_home(&machine->process, link);
        const bool reaches = copies_reaches(world, machine, &world->machines[link->dialed]);
        if (reaches)
            link->reached_ns = world->now_ns;
        const uint64_t since_ns = is_sought ? link->opened_ns : link->reached_ns;
        if ((reaches && !copies_is_open(world, machine, link)) ||
            world->now_ns - since_ns >= PEER_CLAIM_SILENCE_NS) {
            copies_redial(world, machine, link);
            link->tries = is_sought;
        }
    }
}

/* ---- joining ---- */

/* As admission_on_join. */
static enum peer_verdict copies_admit(struct copies_world *world, struct copies_machine *leader,
                                      const struct copies_machine *asker, bool has_log)
{
    const uint32_t name = asker->disk.name;
    const struct copies_member *member = &leader->process.log->members->named[name];
    if (!leader->process.leads)
        return leader->process.leader != RAFT_NONE ? PEER_VERDICT_ASK_LEADER
                                                   : PEER_VERDICT_NO_LEADER;
    if (member->id == asker->process.raft_id)
        return PEER_VERDICT_ACCEPTED;
    if (!leader->process.is_committed)
        return PEER_VERDICT_WAIT;
    if (has_log)
        return PEER_VERDICT_REMOVED;
    if (member->id == 0) {
        copies_change(world, leader, RAFT_CHANGE_ADD, name);
        return PEER_VERDICT_ACCEPTED;
    }
    if (copies_status(world, leader, member->id).active ||
        (asker->disk.is_lost && member->address != copies_address(world, asker)))
        return PEER_VERDICT_NAME_TAKEN;
    copies_change(world, leader, RAFT_CHANGE_REMOVE, name);
    return PEER_VERDICT_WAIT;
}

void copies_links_ask(struct copies_world *world, struct copies_machine *machine)
{
    const struct copies_process *process = &machine->process;
    const bool has_log = !process->core && process->rejoin != REJOIN_ASKING_AS_NEW;
    if (process->core && (process->leader != RAFT_NONE || process->log->id.index != 0))
        return;
    for (uint32_t name = 0; name < world->names && process->start_id != 0; name++) {
        struct copies_link *link = &machine->process.links[name];
        struct copies_machine *other = &world->machines[link->dialed];
        struct copies_link *back = &other->process.links[machine->disk.name];
        if (!copies_is_open(world, machine, link) || !other->process.core ||
            back->out != process->start_id || !copies_reaches(world, machine, other))
            continue;
        back->heard_ns = link->heard_ns = world->now_ns;
        const enum peer_verdict verdict = copies_admit(world, other, machine, has_log);
        if (process->core)
            continue;
        const bool asks_status = verdict == PEER_VERDICT_ACCEPTED && has_log;
        copies_rejoin_note(world, machine,
                           asks_status ? rejoin_event_of_status(
                                             other->process.log->members->config.count,
                                             world->now_ns - process->started_ns, COPIES_TIMEOUT_NS)
                                       : rejoin_event_of_verdict(verdict));
    }
}
