/* copies_node.c - a raft process around the product's core, and its disk. A write becomes durable
 * at the next tick. Messages take no time. */
#include <string.h>

#include "base/check.h"
#include "tests/sim/copies.h"

#define COPIES_HEARTBEAT_NS (3 * COPIES_TICK_NS)

struct copies_input { /* what a step may append */
    const struct copies_entry *received;
    const struct copies_members *details;
};

static struct raft_entry copies_describe(const struct copies_entry *entry)
{
    return (struct raft_entry){.term = entry->id.term,
                               .bytes = SIM_ENTRY_BYTES,
                               .config = entry->is_config ? &entry->members->config : NULL};
}

/* ---- steps ---- */

static const struct copies_members *copies_select(struct copies_world *world,
                                                  const struct copies_members *details,
                                                  const struct raft_config *config)
{
    CHECK(world->config_count < COPIES_CONFIGS);
    struct copies_members *members = &world->configs[world->config_count++];
    *members = (struct copies_members){.config = *config};
    for (uint32_t name = 0; name < world->names; name++)
        for (uint32_t i = 0; i < config->count; i++)
            if (config->members[i].id == details->named[name].id)
                members->named[name] = details->named[name];
    return members;
}

static const struct copies_entry *copies_append(struct copies_world *world,
                                                const struct copies_entry *log,
                                                const struct raft_update *update,
                                                const struct copies_input *input)
{
    CHECK(world->entry_count < COPIES_ENTRIES && update->append_first == update->append_last);
    struct copies_entry *entry = &world->entries[world->entry_count++];
    *entry = (struct copies_entry){.id = {update->append_last, update->term},
                                   .previous = log,
                                   .members = log->members,
                                   .is_config = update->append_kind == RAFT_APPEND_CONFIG,
                                   .is_command = update->append_kind == RAFT_APPEND_PROPOSED};
    if (entry->is_config)
        entry->members =
            copies_select(world, input->details ? input->details : log->members, update->config);
    return entry;
}

static void copies_send(struct copies_world *world, struct copies_machine *from,
                        const struct raft_message *raft)
{
    for (uint32_t name = 0; name < world->names; name++) {
        const struct copies_link *link = &from->process.links[name];
        if (link->out == 0 || link->holder.raft_id != raft->to)
            continue;
        CHECK(world->queued < COPIES_QUEUE);
        struct copies_message *message = &world->queue[world->queued++];
        *message = (struct copies_message){.raft = *raft,
                                           .from = from,
                                           .to = &world->machines[link->dialed],
                                           .start_id = from->process.start_id};
        if (raft->kind == RAFT_MESSAGE_APPEND && raft->append.count > 0)
            message->last =
                copies_entry_at(from->process.log, raft->append.prev_index + raft->append.count);
    }
}

static void copies_step_with(struct copies_world *world, struct copies_machine *machine,
                             struct raft_event event, struct copies_input input)
{
    struct copies_process *process = &machine->process;
    struct raft_update update;
    event.now_ns = world->now_ns;
    (void)raft_step(process->core, &event, &update);
    if (update.append_kind == RAFT_APPEND_RECEIVED)
        process->log = input.received;
    else if (update.append_kind != RAFT_APPEND_NONE)
        process->log = copies_append(world, process->log, &update, &input);
    for (uint64_t i = update.append_first; i <= update.append_last; i++)
        records_note_entry(&process->records, i, copies_entry_at(process->log, i)->is_command);
    copies_judge_update(world, machine, &update);
    if (update.role == RAFT_LEADER && !process->leads)
        COPIES_TRACE(world, "machine %u leads term %lu", copies_address(world, machine),
                     update.term);
    if (update.leader != RAFT_NONE)
        abstention_note_leader(&process->abstention);
    process->write = update.write != 0 ? update.write : process->write;
    process->term = update.term;
    process->vote = update.vote;
    process->leader = update.leader;
    process->leads = update.role == RAFT_LEADER;
    process->is_committed = update.config_committed;
    process->commit = update.commit_index;
    process->deadline_ns = update.next_deadline_ns;
    for (uint32_t i = 0; i < update.message_count; i++)
        copies_send(world, machine, &update.messages[i]);
    machine->disk.is_lost |= update.damage != RAFT_DAMAGE_NONE;
}

void copies_step(struct copies_world *world, struct copies_machine *machine,
                 struct raft_event event)
{
    copies_step_with(world, machine, event, (struct copies_input){0});
}

/* ---- messages ---- */

static bool copies_is_voter(const struct copies_members *members, uint64_t id)
{
    for (uint32_t i = 0; i < members->config.count; i++)
        if (members->config.members[i].id == id)
            return members->config.members[i].voter;
    return false;
}

static bool copies_abstains(const struct copies_world *world, const struct copies_machine *machine,
                            const struct raft_message *message)
{
    const struct copies_process *process = &machine->process;
    const struct copies_members *members = process->log->members;
    struct abstention_member known[COPIES_NAMES];
    if (message->kind != RAFT_MESSAGE_VOTE && message->kind != RAFT_MESSAGE_VOTE_REPLY)
        return false;
    for (uint32_t name = 0; name < world->names; name++) {
        const struct copies_link *link = &process->links[name];
        const uint64_t id = members->named[name].id;
        known[name] = (struct abstention_member){
            .is_voter = name != machine->disk.name && copies_is_voter(members, id),
            .is_up = link->out != 0 && link->holder.raft_id == id,
            .end = link->holder.log.end,
            .rival_end = peer_claim_newer_rival(&link->seat, &link->holder, world->now_ns)};
    }
    return abstention_drops(&process->abstention, process->core, message, known, world->names,
                            world->now_ns);
}

static void copies_receive(struct copies_world *world, struct copies_message *message)
{
    struct copies_process *process = &message->to->process;
    struct copies_link *link = &process->links[message->from->disk.name];
    struct raft_entry entries[COPIES_APPEND];
    if (!process->core || message->to->disk.is_lost || link->in != message->start_id ||
        link->holder.start_id != message->start_id ||
        !copies_reaches(world, message->from, message->to))
        return;
    link->heard_ns = world->now_ns;
    if (message->last && message->to->lag_ns > world->now_ns)
        return;
    copies_judge_message(world, message);
    if (copies_abstains(world, message->to, &message->raft)) {
        SIM_MARK(world->sim, vote_abstained);
        return;
    }
    if (message->last) {
        const struct copies_entry *entry = message->last;
        for (uint32_t i = message->raft.append.count; i-- > 0; entry = entry->previous)
            entries[i] = copies_describe(entry);
        message->raft.append.entries = entries;
    }
    link->has_followed |=
        message->raft.kind == RAFT_MESSAGE_APPEND_REPLY && message->raft.append_reply.ok;
    copies_step_with(world, message->to,
                     (struct raft_event){.kind = RAFT_EVENT_RECEIVE, .message = &message->raft},
                     (struct copies_input){.received = message->last});
}

void copies_deliver(struct copies_world *world)
{
    for (uint32_t i = 0; i < world->queued; i++)
        copies_receive(world, &world->queue[i]);
    world->queued = 0;
}

/* ---- the leader ---- */

struct raft_peer_status copies_status(const struct copies_world *world,
                                      const struct copies_machine *leader, uint64_t id)
{
    struct raft_peer_status peers[RAFT_MEMBERS_MAX];
    for (uint32_t i = raft_peers(leader->process.core, world->now_ns, peers); i-- > 0;)
        if (peers[i].id == id)
            return peers[i];
    return (struct raft_peer_status){0};
}

/* Adds the holder of the name, or removes the member. */
void copies_change(struct copies_world *world, struct copies_machine *leader,
                   enum raft_change_kind kind, uint32_t name)
{
    const struct copies_link *link = &leader->process.links[name];
    struct copies_members details = *leader->process.log->members;
    if (kind == RAFT_CHANGE_ADD)
        details.named[name] =
            (struct copies_member){.id = link->holder.raft_id, .address = link->announced};
    copies_step_with(
        world, leader,
        (struct raft_event){.kind = RAFT_EVENT_CHANGE, .change = {kind, details.named[name].id}},
        (struct copies_input){.details = &details});
}

/* As admission_renew does for one member. */
static bool copies_renew_member(struct copies_world *world, const struct copies_machine *leader,
                                struct copies_member *member, const struct copies_link *link)
{
    const struct copies_process *process = &leader->process;
    const uint32_t logged = member->address;
    struct records_process follower = {process->start_id, process->reported.start,
                                       process->waiting_start, raft_durable_index(process->core)};
    if (member->id == process->raft_id) {
        member->address = copies_address(world, leader);
    } else if (member->id == link->holder.raft_id && link->has_followed) {
        member->address = link->out != 0 ? link->announced : logged;
        follower = (struct records_process){link->holder.start_id, link->holder.log.start,
                                            link->seat.waiting_start,
                                            copies_status(world, leader, member->id).match_index};
    } else {
        return false;
    }
    return records_renew(&process->records, process->core, &follower, &member->record) ||
           member->address != logged;
}

static void copies_lead(struct copies_world *world, struct copies_machine *leader)
{
    const struct copies_process *process = &leader->process;
    struct copies_members details = *process->log->members;
    bool is_due = false;
    for (uint32_t name = 0; name < world->names; name++)
        is_due |= copies_renew_member(world, leader, &details.named[name], &process->links[name]);
    const struct raft_event renew = {.kind = RAFT_EVENT_CHANGE,
                                     .change = {RAFT_CHANGE_RENEW, details.config.members[0].id}};
    if (is_due) {
        SIM_MARK(world->sim, records_renewed);
        copies_step_with(world, leader, renew, (struct copies_input){.details = &details});
    }
}

/* ---- time ---- */

static void copies_send_rival(struct copies_world *world, const struct copies_machine *machine)
{
    for (uint32_t name = 0; name < world->names; name++) {
        const struct copies_link *link = &machine->process.links[name];
        if (link->out == 0 || link->holder.raft_id != machine->process.leader ||
            link->seat.record.run == 0 ||
            wal_entry_id_is_before(link->seat.waiting_start, link->seat.record.min_log_end))
            continue;
        struct copies_machine *leader = &world->machines[link->dialed];
        if (leader->process.start_id == link->out && copies_reaches(world, machine, leader))
            leader->process.waiting_start = link->seat.waiting_start;
    }
}

void copies_node_tick(struct copies_world *world, struct copies_machine *machine)
{
    struct copies_process *process = &machine->process;
    struct copies_disk *disk = &machine->disk;
    const struct raft_event persisted = {.kind = RAFT_EVENT_PERSISTED, .write = process->write};
    if (process->write != 0) {
        disk->term = process->term;
        disk->vote = process->vote;
        disk->log = process->log;
        process->write = 0;
        copies_step(world, machine, persisted);
    }
    if (process->applied < process->commit) {
        process->applied = process->commit;
        if (process->commit > disk->committed->id.index)
            disk->committed = copies_entry_at(process->log, process->commit);
        copies_step(
            world, machine,
            (struct raft_event){.kind = RAFT_EVENT_APPLIED, .applied_index = process->commit});
    }
    if (disk->accepts_loss &&
        records_has_caught_up(process->core, process->leader, process->term)) {
        disk->accepts_loss = false;
        process->reported = (struct peer_log){.intent = PEER_INTENT_TAKE_PART,
                                              .start = records_log_end(process->core)};
    }
    if (process->deadline_ns <= world->now_ns)
        copies_step(world, machine, (struct raft_event){.kind = RAFT_EVENT_TIME});
    if (process->leader == RAFT_NONE || process->second_ns > world->now_ns)
        return;
    process->second_ns = world->now_ns + NS_PER_S;
    records_tick(&process->records, process->core, world->now_ns, world->age_ns);
    if (process->leads)
        copies_lead(world, machine);
    else
        copies_send_rival(world, machine);
}

/* ---- starts and stops ---- */

static void copies_load(struct copies_world *world, struct copies_machine *machine)
{
    static const struct copies_entry *entries[COPIES_ENTRIES];
    struct copies_process *process = &machine->process;
    struct copies_disk *disk = &machine->disk;
    process->core = raft_new(&(struct raft_options){.self = disk->raft_id,
                                                    .seed = rng_next(&world->rng),
                                                    .election_timeout_ns = COPIES_TIMEOUT_NS,
                                                    .heartbeat_ns = COPIES_HEARTBEAT_NS,
                                                    .append_entries = COPIES_APPEND,
                                                    .window_messages = SIM_WINDOW_MIN,
                                                    .term = disk->term,
                                                    .vote = disk->vote});
    for (const struct copies_entry *entry = disk->log; entry->previous; entry = entry->previous)
        entries[entry->id.index] = entry;
    for (uint64_t i = 1; i <= disk->log->id.index; i++) {
        const struct raft_entry entry = copies_describe(entries[i]);
        raft_load(process->core, i, &entry);
        records_note_entry(&process->records, i, entries[i]->is_command);
    }
    CHECK(raft_load_applied(process->core, disk->committed->id.index));
    process->reported = (struct peer_log){.intent = disk->accepts_loss ? PEER_INTENT_ACCEPT_LOSS
                                                                       : PEER_INTENT_TAKE_PART,
                                          .start = records_log_end(process->core)};
    process->start = process->reported.start;
    abstention_begin(&process->abstention, world->now_ns, COPIES_TIMEOUT_NS);
    copies_step(world, machine, (struct raft_event){.kind = RAFT_EVENT_START});
}

/* The kernel closes its connections, if the other ends can be reached. */
void copies_forget_links(struct copies_world *world, struct copies_machine *machine)
{
    for (uint32_t i = 0; i < COPIES_MACHINES; i++) {
        struct copies_link *link = &world->machines[i].process.links[machine->disk.name];
        if (link->in == machine->process.start_id &&
            copies_reaches(world, machine, &world->machines[i]))
            link->in = 0;
    }
    for (uint32_t name = 0; name < COPIES_NAMES; name++)
        machine->process.links[name] =
            (struct copies_link){.announced = COPIES_NOWHERE, .logged = COPIES_NOWHERE};
}

void copies_start(struct copies_world *world, struct copies_machine *machine)
{
    const struct copies_disk *disk = &machine->disk;
    struct copies_process *process = &machine->process;
    const struct rejoin_facts facts = {
        .has_next = disk->next_id != 0, .has_identity = true, .node_count = world->names};
    CHECK(process->start_id == 0 && disk->raft_id != 0);
    machine->has_power = true;
    machine->boot_ns = 0;
    *process = (struct copies_process){.start_id = ++world->last_id,
                                       .raft_id = disk->raft_id,
                                       .started_ns = world->now_ns,
                                       .log = disk->log};
    COPIES_TRACE(world, "machine %u starts as name %u, id %lu, run %lu, at %lu/%lu, origin %d%s",
                 copies_address(world, machine), disk->name, disk->raft_id, process->start_id,
                 disk->log->id.index, disk->log->id.term, (int)disk->origin,
                 disk->is_lost ? ", lost" : "");
    copies_forget_links(world, machine);
    if (!disk->is_lost) {
        copies_load(world, machine);
        return;
    }
    process->rejoin = rejoin_first_step(&facts).state;
    process->raft_id = facts.has_next ? disk->next_id : ++world->last_id;
    process->reported.intent = PEER_INTENT_REJOIN;
}

void copies_stop(struct copies_world *world, struct copies_machine *machine, bool cuts_power)
{
    machine->has_power &= !cuts_power;
    machine->boot_ns = 0;
    if (machine->process.start_id == 0)
        return;
    COPIES_TRACE(world, "machine %u %s", copies_address(world, machine),
                 cuts_power ? "loses power" : "stops");
    copies_forget_links(world, machine);
    raft_free(&machine->process.core);
    machine->process = (struct copies_process){0};
}

void copies_restart(struct copies_world *world, struct copies_machine *machine)
{
    copies_stop(world, machine, false);
    machine->boot_ns = world->now_ns + COPIES_TICK_NS;
}

/* The machine gets an empty directory, and the current file. */
void copies_wipe(struct copies_world *world, struct copies_machine *machine, uint32_t name)
{
    machine->disk = (struct copies_disk){.name = name,
                                         .raft_id = ++world->last_id,
                                         .log = world->entries,
                                         .committed = world->entries};
    memcpy(machine->disk.file, world->homes, sizeof(world->homes));
}
