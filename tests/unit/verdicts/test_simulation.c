/* Random transactions, some with keys or slots, on a node whose workers are delayed and killed at
 * random. A model predicts each result. INSI_TEST_SEEDS sets the number of seeds. */
#include <stdlib.h>

#include "base/rng.h"
#include "tests/unit/lib/rounds.h"
#include "trio.h"

#define ENTRIES 300
#define CALLS 4
#define SLOTS 3
#define SLOT_COPIES 4 /* how many numbers back a copy may be */

struct model {
    int64_t counter;
    uint64_t items, waiters, events;
};

struct slot_write {
    struct command calls[CALLS];
    unsigned count;
};

static struct slot {
    struct slot_write writes[SLOT_COPIES]; /* by number % SLOT_COPIES */
    uint64_t number;                       /* the client's last one */
    uint64_t applied;                      /* the highest one that was applied */
    uint64_t refused[PROC_WORKER_COUNT];   /* the highest one that a worker has refused for good */
} slots[SLOTS];

static struct rng rng;
static struct model model;
static bool is_applied[TRIO_ENTRIES];
static unsigned kinds, scarcity; /* differ by seed, so that there are long runs and short ones */

static bool one_in(unsigned count)
{
    return rng_below(&rng, count) == 0;
}

static struct command random_call(unsigned worker)
{
    if (worker == STORAGE)
        return call_add(one_in(scarcity) ? -3 : 1);
    if (worker == CACHEQ)
        return one_in(scarcity) ? call_take() : call_push();
    return call_publish();
}

static bool model_apply(const struct command *calls, unsigned count)
{
    struct model next = model;

    for (unsigned i = 0; i < count; i++) {
        const enum command_operation operation = calls[i].operation;
        next.counter += calls[i].delta;
        next.events += operation == COMMAND_EVENT_PUBLISH;
        if (operation == COMMAND_QUEUE_PUSH && next.waiters > 0)
            next.waiters--;
        else if (operation == COMMAND_QUEUE_PUSH)
            next.items++;
        if (next.counter < 0 || (operation == COMMAND_QUEUE_TAKE && next.items-- == 0))
            return false;
    }
    model = next;
    return true;
}

static void add_plain_write(void)
{
    struct command call = random_call((unsigned)rng_below(&rng, kinds));

    if (!model_apply(&call, 1) && call.operation == COMMAND_QUEUE_TAKE) {
        call.wait_ms = 1000;
        model.waiters++;
    }
    struct trio_entry *entry = trio_write(call);
    entry->session = 2;
    entry->floor = 0;
}

static void add_transaction(void)
{
    const unsigned count = 1 + (unsigned)rng_below(&rng, CALLS);
    struct command calls[CALLS];

    for (unsigned i = 0; i < count; i++)
        calls[i] = random_call((unsigned)rng_below(&rng, kinds));
    struct trio_entry *entry = trio_transaction(calls, count);
    is_applied[trio.last_index] = model_apply(calls, count);
    if (one_in(3)) {
        trio_add_key(entry, trio.last_index);
        if (one_in(8))
            trio_repeat(entry)->sequence++; /* by the client */
    } else if (one_in(16)) {
        trio_repeat(entry); /* by the gateway */
    }
}

/* A push to a queue that does not exist is refused for good, unlike a pop from an empty one. */
static void make_slot_write(struct slot_write *write)
{
    write->count = 1 + (unsigned)rng_below(&rng, CALLS);
    for (unsigned i = 0; i < write->count; i++) {
        write->calls[i] = random_call((unsigned)rng_below(&rng, kinds));
        if (write->calls[i].operation == COMMAND_QUEUE_PUSH && one_in(8))
            write->calls[i].key = slice_text("none");
    }
}

/* Returns whether a worker lets the write pass, and notes a refusal that it remembers. */
static bool slot_passes(struct slot *slot, uint64_t number, unsigned worker)
{
    const struct slot_write *write = &slot->writes[number % SLOT_COPIES];
    const struct model before = model;
    bool passes = true;

    for (unsigned i = 0; i < write->count && passes; i++) {
        const struct command *call = &write->calls[i];
        if (trio_worker_of(call) != worker)
            continue;
        passes = number > slot->refused[worker] && !slice_equal(call->key, slice_text("none")) &&
                 model_apply(call, 1);
        if (!passes && call->operation != COMMAND_QUEUE_TAKE && number > slot->refused[worker])
            slot->refused[worker] = number;
    }
    model = before;
    return passes;
}

/* The client continues with or without an answer, and attempts arrive late, again, or never. So a
 * later write may have reached only some of the workers of an earlier one. */
static void add_slot_attempt(void)
{
    const uint64_t name = rng_below(&rng, SLOTS);
    struct slot *slot = &slots[name];

    while (slot->number < SLOT_COPIES || one_in(2))
        make_slot_write(&slot->writes[++slot->number % SLOT_COPIES]);
    const uint64_t number = slot->number - (one_in(2) ? 0 : rng_below(&rng, SLOT_COPIES));
    const struct slot_write *write = &slot->writes[number % SLOT_COPIES];
    trio_add_slot(trio_transaction(write->calls, write->count), name, number);
    bool passes = number > slot->applied && number > slot->refused[STORAGE];
    for (unsigned worker = 0; worker < PROC_WORKER_COUNT; worker++)
        passes = slot_passes(slot, number, worker) && passes;
    is_applied[trio.last_index] = passes && model_apply(write->calls, write->count);
    slot->applied = passes ? number : slot->applied;
}

static void random_step(void)
{
    const unsigned worker = (unsigned)rng_below(&rng, PROC_WORKER_COUNT);

    if (one_in(6))
        trio_stream(worker, rng_below(&rng, 20));
    (void)trio_transmit((unsigned)rng_below(&rng, PROC_WORKER_COUNT), worker);
    trio_apply(worker, (unsigned)rng_below(&rng, 12));
    if (one_in(60))
        trio_kill(worker, one_in(5));
    else if (one_in(2))
        trio_end_turn(worker);
}

/* Returns NULL if the node matches the model. */
static const char *find_fault(void)
{
    if (!trio_settle())
        return "a worker waits for ever";
    for (uint64_t index = 1; index <= trio.last_index; index++) {
        const struct trio_entry *entry = &trio.log[index];
        for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
            if (entry->parts[i].len > 0 && entry->is_accepted[i] != is_applied[index])
                return "a part has the wrong outcome";
        }
    }
    if (trio_counter() != model.counter || trio_records(CACHEQ, MAP_ITEMS) != model.items ||
        trio_records(CACHEQ, MAP_WAITERS) != model.waiters ||
        trio_records(EVENTS, MAP_RING) != model.events)
        return "a map has the wrong data";
    if (trio.cacheq.used_bytes != QUEUE_BYTES + 1 + model.items * QUEUE_ITEM_BYTES)
        return "cacheq has miscounted";
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        const uint64_t state_hash = trio.workers[i].applier.state_hash;
        trio_kill(i, true);
        if (!trio_settle() || trio.workers[i].applier.state_hash != state_hash)
            return "a replay leads to another state";
    }
    return trio.disagreements > 0 ? "workers disagree" : NULL;
}

static const char *simulate(uint64_t seed, enum trio_fault planted)
{
    trio_init();
    trio.fault = planted;
    rng_init(&rng, seed);
    model = (struct model){0};
    memset(is_applied, 0, sizeof(is_applied));
    memset(slots, 0, sizeof(slots));
    kinds = 2 + (unsigned)rng_below(&rng, 2);
    scarcity = 2 + (unsigned)rng_below(&rng, 4);
    while (trio.last_index < ENTRIES) {
        if (one_in(4))
            add_plain_write();
        else if (one_in(2))
            add_slot_attempt();
        else
            add_transaction();
    }
    for (uint64_t steps = rng_below(&rng, 2000); steps > 0; steps--)
        random_step();
    const char *fault = find_fault();
    trio_fini();
    return fault;
}

Test(simulation, all_workers_match_the_model)
{
    const char *text = getenv("INSI_TEST_SEEDS");
    const unsigned long seeds = text != NULL ? strtoul(text, NULL, 10) : rounds(25, 100);

    for (unsigned long seed = 1; seed <= seeds; seed++) {
        const char *fault = simulate(seed, TRIO_NO_FAULT);
        cr_assert_null(fault, "seed %lu: %s", seed, fault);
    }
}

Test(simulation, planted_faults_are_found)
{
    for (enum trio_fault fault = TRIO_REFUSAL_LOST; fault <= TRIO_NOT_REWOUND; fault++) {
        for (uint64_t seed = 1; simulate(seed, fault) == NULL; seed++)
            cr_assert_lt(seed, 5, "fault %d is not found", fault);
    }
}
