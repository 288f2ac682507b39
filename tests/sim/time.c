/* time.c - cluster time of simulated nodes (I8): the product's node_clock.h, driven as
 * procs/raft/clock/cluster_time.c drives it.
 *
 *   A node that does not know cluster time asks all others, again and again. One that follows a
 *   leader asks it once a second. What it knows goes onto its board, which outlives the raft
 *   process, and into the file log/clock, which outlives the machine.
 *   A leader that does not know cluster time takes no proposals.
 */
#include <stdlib.h>

#include "base/check.h"
#include "tests/sim/oracle.h"
#include "tests/sim/sim.h"

#define TIME_ASK_MIN_NS (10 * SIM_MS)
#define TIME_ASK_MAX_NS (100 * SIM_MS)
#define TIME_CHECK_NS (1000 * SIM_MS)
#define TIME_EPOCH_MS 1700000000000l /* wall time when the world begins */
/* Drift, late answers and stopped machines stay below this; clocks are set by hours. */
#define TIME_SLACK_MS 120000l
#define TIME_HOUR_MS 3600000l

static int64_t sim_time_boot_ms(const struct sim_world *world, const struct sim_node *node)
{
    return (int64_t)(sim_node_clock(world, node) / SIM_MS);
}

static int64_t sim_time_real_ms(const struct sim_world *world)
{
    return TIME_EPOCH_MS + (int64_t)(world->now_ns / SIM_MS);
}

static void sim_time_wait(struct sim_world *world, struct sim_node *node, uint64_t wait_ns)
{
    sim_push(world, (struct sim_event){.time = world->now_ns + wait_ns,
                                       .kind = SIM_CLOCK,
                                       .node = sim_node_number(world, node),
                                       .only_in = node->incarnation,
                                       .a = ++node->time.timer});
}

/* ---- what is remembered ---- */

/* Does what clock_record_report() does. */
static struct clock_report sim_time_own(const struct sim_world *world, const struct sim_node *node)
{
    const struct sim_clock_file *file = &node->disk.clock;
    int64_t wall_ms = sim_time_real_ms(world) + node->wall_ahead_ms;
    int64_t guess_ms = wall_ms + file->wall_offset_ms - sim_time_boot_ms(world, node);
    bool is_same_boot = file->boot == node->boot;
    return (struct clock_report){.source = is_same_boot ? CLOCK_REMEMBERED : CLOCK_GUESSED,
                                 .offset_ns = (is_same_boot ? file->boot_offset_ms : guess_ms) *
                                              (int64_t)SIM_MS};
}

/* Returns whether the node would find cluster time by its wall clock after a reboot. */
static bool sim_time_is_right(const struct sim_node *node)
{
    return labs(node->disk.clock.wall_offset_ms + node->wall_ahead_ms) < TIME_SLACK_MS;
}

static void sim_time_keep(const struct sim_world *world, struct sim_node *node)
{
    int64_t now_ms = sim_time_boot_ms(world, node) + node->time.clock.offset_ms;
    node->disk.clock = (struct sim_clock_file){.boot = node->boot,
                                               .boot_offset_ms = node->time.clock.offset_ms,
                                               .wall_offset_ms = now_ms - sim_time_real_ms(world) -
                                                                 node->wall_ahead_ms};
}

static void sim_time_show(struct sim_world *world, struct sim_node *node)
{
    const struct node_clock *clock = &node->time.clock;
    if (!clock->is_known)
        return;
    if (!node->board.has_time)
        sim_trace(world, "%lu knows cluster time", node->id);
    node->board.has_time = true;
    node->board.time_offset_ms = clock->offset_ms;
    sim_mix(world, (uint64_t)clock->offset_ms);
}

/* ---- asking ---- */

static void sim_time_ask(struct sim_world *world, const struct sim_node *node, uint64_t id)
{
    uint32_t from = sim_node_number(world, node);
    uint32_t to = sim_node_number(world, sim_node_by_id(world, id));
    uint64_t at = sim_net_arrival(world, from, to, 0);
    if (at != 0)
        sim_push(world, (struct sim_event){.time = at,
                                           .kind = SIM_CLOCK_ASK,
                                           .node = to,
                                           .a = from,
                                           .b = sim_node_clock(world, node),
                                           .c = node->incarnation});
}

static void sim_time_ask_all(struct sim_world *world, const struct sim_node *node)
{
    for (uint32_t i = 0; i < node->config->count; i++)
        if (node->config->members[i].id != node->id)
            sim_time_ask(world, node, node->config->members[i].id);
}

void sim_time_answer(struct sim_world *world, const struct sim_node *node,
                     const struct sim_event *ask)
{
    const struct node_clock *clock = &node->time.clock;
    struct clock_report own = sim_time_own(world, node);
    if (clock->is_known)
        own = (struct clock_report){.source = CLOCK_FOLLOWED,
                                    .offset_ns = clock->offset_ms * (int64_t)SIM_MS};
    const struct clock_answer answer = {.id = node->id,
                                        .source = own.source,
                                        .asked_ns = ask->b,
                                        .cluster_ns =
                                            sim_node_clock(world, node) + (uint64_t)own.offset_ns};
    uint64_t at = sim_net_arrival(world, sim_node_number(world, node), (uint32_t)ask->a, 0);
    if (at != 0)
        sim_push(world, (struct sim_event){.time = at,
                                           .kind = SIM_CLOCK_ANSWER,
                                           .node = (uint32_t)ask->a,
                                           .only_in = ask->c,
                                           .pointer = mem_copy(&answer, sizeof(answer))});
}

/* ---- leading ---- */

static void sim_time_poll(struct sim_world *world, const struct sim_node *node,
                          struct clock_electorate *electorate)
{
    uint32_t number = sim_node_number(world, node);
    electorate->own = sim_time_own(world, node);
    electorate->count = 0;
    for (uint32_t i = 0; i < node->config->count; i++) {
        const struct raft_member *member = &node->config->members[i];
        if (!member->voter || member->id == node->id)
            continue;
        for (uint32_t k = 0; k < world->node_count; k++)
            if (world->nodes[k].id == member->id)
                electorate->others[electorate->count++] = (struct clock_voter){
                    .id = member->id,
                    .can_answer = world->nodes[k].raft && !sim_net_is_cut(world, number, k) &&
                                  !sim_net_is_cut(world, k, number)};
    }
    /* The voters that could have outvoted this wall clock were removed after it was set. */
    world->clock_unchecked |= electorate->count == 0 && !node->time.clock.is_known &&
                              electorate->own.source == CLOCK_GUESSED && !sim_time_is_right(node);
}

static void sim_time_decide(struct sim_world *world, struct sim_node *node)
{
    struct clock_electorate electorate;
    sim_time_poll(world, node, &electorate);
    if (node_clock_decide(&node->time.clock, sim_node_clock(world, node), &electorate))
        SIM_MARK(world, time_decided);
}

void sim_time_on_leader(struct sim_world *world, struct sim_node *node)
{
    struct node_clock *clock = &node->time.clock;
    if (world->scripted)
        return;
    if (sim_node_leads(node)) {
        struct clock_electorate electorate;
        sim_time_poll(world, node, &electorate);
        node_clock_lead(clock, sim_node_clock(world, node), &electorate);
    } else {
        node_clock_follow(clock, node->leader);
    }
    sim_time_show(world, node);
    if (clock->is_known)
        return;
    node->time.ask_ns = TIME_ASK_MIN_NS;
    sim_time_wait(world, node, node->time.ask_ns);
}

/* ---- events ---- */

void sim_time_hear(struct sim_world *world, struct sim_node *node,
                   const struct clock_answer *answer)
{
    bool ask_again;
    if (!node_clock_hear(&node->time.clock, answer, sim_node_clock(world, node), &ask_again))
        sim_fail(world, "cluster time", "node %lu refuses an answer of node %lu", node->id,
                 answer->id);
    if (ask_again)
        sim_time_ask(world, node, answer->id);
    if (sim_node_leads(node) && !node->time.clock.is_known)
        sim_time_decide(world, node);
    sim_time_show(world, node);
}

void sim_time_fire(struct sim_world *world, struct sim_node *node)
{
    struct sim_time *time = &node->time;
    if (sim_node_leads(node) && !time->clock.is_known)
        sim_time_decide(world, node);
    sim_time_show(world, node);
    if (time->clock.is_known) {
        sim_time_keep(world, node);
        if (!sim_node_leads(node) && node->leader != RAFT_NONE)
            sim_time_ask(world, node, node->leader);
        sim_time_wait(world, node, TIME_CHECK_NS);
        return;
    }
    sim_time_ask_all(world, node);
    time->ask_ns = 2 * time->ask_ns < TIME_ASK_MAX_NS ? 2 * time->ask_ns : TIME_ASK_MAX_NS;
    sim_time_wait(world, node, time->ask_ns);
}

/* For the start of the raft process, after it has loaded its log. */
void sim_time_start(struct sim_world *world, struct sim_node *node)
{
    struct cluster_clock *stamps = &node->time.clock.stamps;
    node->time = (struct sim_time){.ask_ns = TIME_ASK_MIN_NS, .timer = node->time.timer};
    if (node->board.has_time)
        node_clock_resume(&node->time.clock, node->board.time_offset_ms);
    cluster_clock_note(stamps, node->disk.newest.machines[0].stamp_ms);
    for (uint64_t i = 0; i < node->log.count; i++)
        cluster_clock_note(stamps, node->log.entries[i].stamp_ms);
    if (!world->scripted)
        sim_time_wait(world, node, 0);
}

/* An entry with this stamp was added to the log. */
void sim_time_note(struct sim_world *world, struct sim_node *node, uint64_t stamp_ms)
{
    int64_t shown_ms = node->time.clock.offset_ms;
    node_clock_note(&node->time.clock, (uint64_t)sim_time_boot_ms(world, node), stamp_ms);
    if (node->time.clock.offset_ms != shown_ms)
        sim_time_show(world, node);
}

/* ---- stamps ---- */

/* The newest stamp in the node's log, or in the snapshot before it. */
static uint64_t sim_time_last_ms(const struct sim_node *node)
{
    for (uint64_t i = node->log.count; i > 0; i--)
        if (node->log.entries[i - 1].stamp_ms != 0)
            return node->log.entries[i - 1].stamp_ms;
    return node->disk.newest.machines[0].stamp_ms;
}

/* Returns the stamp for what this leader appends now. It must not be earlier than the newest one in
 * the log, nor wrong by hours. */
uint64_t sim_time_stamp(struct sim_world *world, struct sim_node *node)
{
    struct cluster_clock *stamps = &node->time.clock.stamps;
    if (world->scripted)
        return 0;
    CHECK(node->time.clock.is_known);
    uint64_t stamp_ms = cluster_clock_stamp(stamps, (uint64_t)sim_time_boot_ms(world, node));
    uint64_t before_ms = sim_time_last_ms(node);
    if (before_ms > stamp_ms)
        sim_fail(world, "cluster time", "node %lu appends a stamp that is %lu ms too early",
                 node->id, before_ms - stamp_ms);
    int64_t ahead_ms = (int64_t)stamp_ms - sim_time_real_ms(world);
    if ((ahead_ms > TIME_SLACK_MS && !world->clock_unchecked) ||
        (ahead_ms < -TIME_SLACK_MS && !world->clock_set_back))
        sim_fail(world, "cluster time", "node %lu lets it jump by %ld ms", node->id, ahead_ms);
    return stamp_ms;
}

/* ---- wrong wall clocks ---- */

/* Whether the node's poll still counts a wall clock that was ahead, and whose correction it has not
 * heard of. */
static bool sim_time_polls_wrong_clock(const struct sim_world *world, const struct sim_node *node)
{
    const struct node_clock *clock = &node->time.clock;
    const int64_t right_ms = sim_time_real_ms(world) - sim_time_boot_ms(world, node);
    for (uint32_t i = 0; node->raft && !clock->is_known && i < clock->poll.count; i++)
        if (clock->poll.reports[i].offset_ns / (int64_t)SIM_MS > right_ms + TIME_SLACK_MS)
            return true;
    return false;
}

/* Sets one clock at a time, and only if the others can outvote it. INSI promises nothing else. */
void sim_time_set_wall(struct sim_world *world, struct sim_node *node)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < node->config->count; i++)
        voters += node->config->members[i].voter;
    for (uint32_t i = 0; i < world->node_count; i++)
        if ((&world->nodes[i] != node && !sim_time_is_right(&world->nodes[i])) ||
            (sim_time_is_right(node) && sim_time_polls_wrong_clock(world, &world->nodes[i])))
            return;
    if (voters < 3)
        return;
    int64_t hours = (int64_t)sim_below(world, 11) - 5;
    node->wall_ahead_ms = hours * TIME_HOUR_MS;
    world->clock_set_back |=
        !sim_time_is_right(node) && node->disk.clock.wall_offset_ms + node->wall_ahead_ms < 0;
    SIM_MARK(world, clock_set);
    sim_trace(world, "%lu has a wall clock that is %ld hours ahead", node->id, hours);
}
