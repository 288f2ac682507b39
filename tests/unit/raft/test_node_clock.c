/* Clusters whose wall clocks are wrong by hours, on networks that lose and delay: cluster time
 * never goes back, and times to live come out right. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/rng.h"
#include "procs/raft/clock/clock_memory.h"
#include "procs/raft/clock/node_clock.h"

#define NODES 5
#define STEP_NS (5 * NS_PER_MS)
#define BEGIN_MS 1800000000000ull   /* real time at the start */
#define GRACE_NS (1100 * NS_PER_MS) /* a restarted node does not stand for so long */
#define TRIP_NS (4 * NS_PER_MS)     /* the longest trip of most packets */
#define HOUR_MS 3600000

#define QUESTIONS 1024

struct machine {
    bool is_up;
    uint64_t up_ns;      /* real time of the node's start */
    uint64_t boot_at_ns; /* real time of the machine's */
    unsigned boots;
    int64_t drift_ppm;
    int64_t wall_ms; /* how far ahead its wall clock is */
    struct node_clock clock;
    struct clock_record record; /* on its disk */
    uint64_t last_ms;           /* newest stamp in its log */
    uint64_t asked_ns, stored_ns;
};

struct question { /* on its way, there and back */
    uint64_t due_ns, asked_ns;
    unsigned from, to;
    bool is_answer;
    struct clock_answer answer;
};

static struct {
    uint64_t seed;
    struct rng rng;
    uint64_t now_ns;
    unsigned count;
    struct machine machines[NODES];
    struct question questions[QUESTIONS];
    unsigned questions_end; /* no slot from here on has been used */
    int leader;             /* -1: none */
    uint64_t elect_ns, committed_ms;
    unsigned changes;  /* leader changes: each may add half of a round trip to the error */
    int64_t zero_ms;   /* cluster time - real time, as the cluster began */
    int64_t behind_ms; /* what guesses may have lost: while all machines were off */
    bool is_set;       /* it has begun */
    uint64_t stamps, guesses;
} world;

/* ---- clocks ---- */

static uint64_t boot_ns(const struct machine *machine)
{
    int64_t elapsed_ns = (int64_t)(world.now_ns - machine->boot_at_ns);
    return NS_PER_S + (uint64_t)(elapsed_ns + elapsed_ns / 1000000 * machine->drift_ppm);
}

static uint64_t wall_ms(const struct machine *machine)
{
    return BEGIN_MS + world.now_ns / NS_PER_MS + (uint64_t)machine->wall_ms;
}

static struct clock_report own_report(const struct machine *machine)
{
    char boot_id[CLOCK_BOOT_ID_BYTES];
    snprintf(boot_id, sizeof(boot_id), "%u", machine->boots);
    return clock_record_report(&machine->record, boot_id, boot_ns(machine) / NS_PER_MS,
                               wall_ms(machine));
}

/* The error of the time that this node's readers see. */
static int64_t error_of(const struct machine *machine)
{
    int64_t shown_ms = (int64_t)(boot_ns(machine) / NS_PER_MS) + machine->clock.offset_ms;
    return shown_ms - (int64_t)(BEGIN_MS + world.now_ns / NS_PER_MS) - world.zero_ms;
}

/* Half of a fast round trip and rounding for each change of leaders, and drift. */
static void check_error(const struct machine *machine)
{
    int64_t error_ms = error_of(machine);
    int64_t bound_ms = 5 + 3 * (int64_t)world.changes + (int64_t)(world.now_ns / NS_PER_S / 10);
    cr_assert(error_ms <= bound_ms && error_ms >= -bound_ms - world.behind_ms,
              "seed %lu: node %zu is %ld ms off after %u leaders", world.seed,
              machine - world.machines, error_ms, world.changes);
}

/* ---- the network ---- */

static uint64_t delay_ns(void)
{
    bool is_slow = rng_below(&world.rng, 8) == 0;
    return rng_below(&world.rng, is_slow ? 400 * NS_PER_MS : TRIP_NS / 2);
}

static void send(struct question question)
{
    question.due_ns = world.now_ns + delay_ns();
    if (rng_below(&world.rng, 10) == 0)
        return; /* lost */
    for (unsigned i = 0; i < QUESTIONS; i++) {
        if (world.questions[i].due_ns == 0) {
            world.questions[i] = question;
            if (i == world.questions_end)
                world.questions_end++;
            return;
        }
    }
}

static void ask(unsigned from, unsigned to)
{
    if (from != to)
        send((struct question){.asked_ns = boot_ns(&world.machines[from]), .from = from, .to = to});
}

static void electorate_of(unsigned node, struct clock_electorate *electorate)
{
    *electorate = (struct clock_electorate){.own = own_report(&world.machines[node])};
    for (unsigned i = 0; i < world.count; i++)
        if (i != node)
            electorate->others[electorate->count++] =
                (struct clock_voter){.id = i + 1, .can_answer = world.machines[i].is_up};
}

static void answer(const struct question *question)
{
    struct machine *to = &world.machines[question->to];
    struct question back = *question;
    const struct clock_report own = own_report(to);
    int64_t offset_ns =
        to->clock.is_known ? to->clock.offset_ms * (int64_t)NS_PER_MS : own.offset_ns;
    back.is_answer = true;
    back.answer = (struct clock_answer){.id = question->to + 1,
                                        .source = to->clock.is_known ? CLOCK_FOLLOWED : own.source,
                                        .asked_ns = question->asked_ns,
                                        .cluster_ns = (uint64_t)((int64_t)boot_ns(to) + offset_ns)};
    send(back);
}

static void hear(const struct question *question)
{
    struct machine *machine = &world.machines[question->from];
    struct clock_electorate electorate;
    bool ask_again;
    cr_assert(node_clock_hear(&machine->clock, &question->answer, boot_ns(machine), &ask_again));
    if (ask_again)
        ask(question->from, question->to);
    electorate_of(question->from, &electorate);
    if (machine->clock.leads && !machine->clock.is_known)
        (void)node_clock_decide(&machine->clock, boot_ns(machine), &electorate);
}

static void deliver(void)
{
    for (unsigned i = 0; i < world.questions_end; i++) {
        struct question question = world.questions[i];
        if (question.due_ns == 0 || question.due_ns > world.now_ns)
            continue;
        world.questions[i].due_ns = 0;
        if (!world.machines[question.is_answer ? question.from : question.to].is_up)
            continue;
        if (question.is_answer)
            hear(&question);
        else
            answer(&question);
    }
}

/* ---- nodes ---- */

static void start(unsigned node, bool has_booted)
{
    struct machine *machine = &world.machines[node];
    if (has_booted) {
        machine->boot_at_ns = world.now_ns;
        machine->boots++;
    }
    for (unsigned i = 0; i < QUESTIONS; i++) /* its connections are new */
        if (world.questions[i].from == node || world.questions[i].to == node)
            world.questions[i].due_ns = 0;
    machine->clock = (struct node_clock){.stamps.last_ms = machine->last_ms};
    machine->is_up = true;
    machine->up_ns = world.now_ns;
}

static void stop(unsigned node)
{
    world.machines[node].is_up = false;
    if (world.leader == (int)node) {
        world.leader = -1;
        world.elect_ns = world.now_ns + NS_PER_S + rng_below(&world.rng, NS_PER_S);
    }
}

static unsigned up_count(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < world.count; i++)
        count += world.machines[i].is_up;
    return count;
}

static void lead(unsigned node)
{
    struct machine *machine = &world.machines[node];
    struct clock_electorate electorate;
    electorate_of(node, &electorate);
    world.leader = (int)node;
    world.changes++;
    node_clock_lead(&machine->clock, boot_ns(machine), &electorate);
    for (unsigned i = 0; i < world.count; i++)
        if (i != node && world.machines[i].is_up)
            node_clock_follow(&world.machines[i].clock, node + 1);
}

static void elect(void)
{
    unsigned node = rng_below(&world.rng, world.count) % NODES;
    const struct machine *machine = &world.machines[node];
    if (world.leader < 0 && world.now_ns >= world.elect_ns && up_count() > world.count / 2 &&
        machine->is_up && world.now_ns - machine->up_ns >= GRACE_NS &&
        machine->last_ms >= world.committed_ms)
        lead(node);
}

/* The leader puts an entry into the log of all that are up. */
static void append(void)
{
    struct machine *machine = &world.machines[world.leader];
    if (!machine->clock.is_known || up_count() <= world.count / 2)
        return;
    uint64_t stamp_ms = cluster_clock_stamp(&machine->clock.stamps, boot_ns(machine) / NS_PER_MS);
    cr_assert_geq(stamp_ms, world.committed_ms);
    world.committed_ms = stamp_ms;
    world.stamps++;
    for (unsigned i = 0; i < world.count; i++) {
        if (!world.machines[i].is_up)
            continue;
        world.machines[i].last_ms = stamp_ms;
        node_clock_note(&world.machines[i].clock, boot_ns(&world.machines[i]) / NS_PER_MS,
                        stamp_ms);
    }
}

static void act(unsigned node)
{
    struct machine *machine = &world.machines[node];
    uint64_t pause_ns = machine->clock.is_known ? NS_PER_S : 50 * NS_PER_MS;
    if (!machine->is_up)
        return;
    if (world.now_ns - machine->asked_ns >= pause_ns) {
        machine->asked_ns = world.now_ns;
        for (unsigned i = 0; i < world.count; i++)
            if (!machine->clock.is_known || (int)i == world.leader)
                ask(node, i);
    }
    if (!machine->clock.is_known)
        return;
    if (world.is_set)
        check_error(machine);
    if (world.now_ns - machine->stored_ns < NS_PER_S)
        return;
    machine->stored_ns = world.now_ns;
    machine->record.boot_offset_ms = machine->clock.offset_ms;
    machine->record.wall_offset_ms = (int64_t)(boot_ns(machine) / NS_PER_MS) +
                                     machine->clock.offset_ms - (int64_t)wall_ms(machine);
    snprintf(machine->record.boot_id, sizeof(machine->record.boot_id), "%u", machine->boots);
}

static void step(void)
{
    world.now_ns += STEP_NS;
    deliver();
    elect();
    for (unsigned i = 0; i < world.count; i++)
        act(i);
    if (world.leader >= 0 && rng_below(&world.rng, 10) == 0)
        append();
}

static void run(uint64_t ns)
{
    for (uint64_t end_ns = world.now_ns + ns; world.now_ns < end_ns;)
        step();
}

/* ---- what goes wrong ---- */

static unsigned any_node(void)
{
    return (unsigned)rng_below(&world.rng, world.count);
}

static void set_clock(struct machine *machine)
{
    machine->wall_ms = ((int64_t)rng_below(&world.rng, 9) - 4) * HOUR_MS;
}

/* Sets a wall clock, right or wrong, while the node runs. */
static void set_a_clock(void)
{
    set_clock(&world.machines[any_node()]);
    run(2 * NS_PER_S); /* whoever knows cluster time has noted it */
}

/* The raft process alone: the board stays. */
static void restart_raft(void)
{
    unsigned node = any_node();
    const struct node_clock before = world.machines[node].clock;
    stop(node);
    start(node, false);
    if (before.is_known)
        node_clock_resume(&world.machines[node].clock, before.offset_ms);
    run(rng_below(&world.rng, 3 * NS_PER_S));
}

/* Nodes, or their machines. Wall clocks are set meanwhile: any of them while the machines are up,
 * and one when all were off. */
static void restart_some(bool has_booted)
{
    unsigned first = any_node(), some = 1 + any_node();
    bool is_guess = some == world.count && has_booted;
    uint64_t off_ns = rng_below(&world.rng, 20 * NS_PER_S);
    for (unsigned i = 0; i < some; i++)
        stop((first + i) % world.count);
    run(off_ns);
    if (is_guess && world.count > 1 && rng_below(&world.rng, 2) == 0) {
        set_clock(&world.machines[first]);
        world.behind_ms += (int64_t)(off_ns / NS_PER_MS) + 3000;
    }
    for (unsigned i = 0; i < some; i++) {
        if (!has_booted && rng_below(&world.rng, 4) == 0)
            set_clock(&world.machines[(first + i) % world.count]);
        start((first + i) % world.count, has_booted);
    }
    world.guesses += is_guess;
    run(4 * NS_PER_S);
}

static void begin(uint64_t seed)
{
    memset(&world, 0, sizeof(world));
    world.seed = seed;
    rng_init(&world.rng, seed);
    world.count = 1 + 2 * (unsigned)rng_below(&world.rng, 3);
    world.leader = -1;
    for (unsigned i = 0; i < world.count; i++) {
        world.machines[i].drift_ppm = (int64_t)rng_below(&world.rng, 100) - 50;
        set_clock(&world.machines[i]);
        start(i, true);
    }
    while (world.leader < 0 || !world.machines[world.leader].clock.is_known)
        step();
    world.zero_ms = error_of(&world.machines[world.leader]);
    world.is_set = true;
    run(3 * NS_PER_S); /* all have noted it */
}

Test(node_clock, a_follower_is_never_behind_the_log)
{
    struct node_clock clock = {0};
    node_clock_note(&clock, 1000, 5000);
    cr_assert_not(clock.is_known, "a stamp may be old");
    node_clock_resume(&clock, 4000);
    node_clock_note(&clock, 1000, 4900);
    cr_assert_eq(clock.offset_ms, 4000);
    node_clock_note(&clock, 1000, 5001);
    cr_assert_eq(clock.offset_ms, 4001);
}

Test(node_clock, times_to_live_come_out_right_whatever_happens, .timeout = 300)
{
    uint64_t stamps = 0, guesses = 0;
    for (uint64_t seed = 1; seed <= 50; seed++) {
        begin(seed);
        for (unsigned i = 0; i < 12; i++) {
            uint64_t fault = rng_below(&world.rng, 6);
            if (fault == 0)
                set_a_clock();
            else if (fault == 1)
                restart_raft();
            else
                restart_some(fault < 4);
        }
        run(3 * NS_PER_S);
        cr_assert(world.leader >= 0, "seed %lu: nobody leads", seed);
        for (unsigned i = 0; i < world.count; i++)
            cr_assert(world.machines[i].clock.is_known, "seed %lu: node %u does not know", seed, i);
        stamps += world.stamps;
        guesses += world.guesses;
    }
    cr_assert(stamps > 10000 && guesses > 25, "%lu stamps, %lu guesses", stamps, guesses);
}
