#include "drawing.h"

#include "base/rng.h"
#include "base/version.h"

#define LAST_LEASES 6

unsigned drawn_seed;

static struct rng rng;
static struct popped last_leases[LAST_LEASES];
static size_t lease_count;

void drawn_begin(unsigned seed)
{
    caching_fini();
    caching_init();
    raise_to(INSI_LEVEL);
    cr_assert_eq(queue_set("q", 0, 3, "dead"), 0);
    rng_init(&rng, drawn_seed = seed);
    memset(last_leases, 0, sizeof(last_leases));
    lease_count = 0;
}

uint64_t drawn_end(void)
{
    DRAWN_EXPECT(queue_delete("q") == 0 && queue_delete("dead") == 0);
    now_ms += 60000; /* the session's waiters have left */
    (void)expire();
    drawn_settle();
    expect_nothing_left();
    const MDB_dbi databases[] = {cacheq.fair,  cacheq.journals, cacheq.order_keys,  cacheq.batches,
                                 cacheq.parts, cacheq.failures, cacheq.batch_names, cacheq.wakes};
    for (size_t i = 0; i < sizeof(databases) / sizeof(databases[0]); i++)
        cr_assert_eq(count(databases[i]), 0, "seed %u, database %zu", drawn_seed, i);
    DRAWN_EXPECT(cacheq.used_bytes == 0 && quota_used() == 0);
    return applier.state_hash;
}

uint64_t drawn_below(uint64_t bound)
{
    return rng_below(&rng, bound);
}

bool drawn_chance(unsigned one_in)
{
    return drawn_below(one_in) == 0;
}

void drawn_settle(void)
{
    do {
        sweep_all();
        (void)wake();
    } while (cacheq.deleted_count > 0 || cacheq.wake_ms <= now_ms);
}

struct scan {
    MDB_txn *txn;
    void (*visit)(MDB_txn *txn, const struct queue_job *job);
};

static bool scan_job(const struct queue_job *job, void *arg)
{
    const struct scan *scan = arg;
    scan->visit(scan->txn, job);
    return true;
}

void drawn_scan(const char *key, void visit(MDB_txn *txn, const struct queue_job *job))
{
    struct queue_view queue;
    struct scan scan = {begin_reading(key, &queue), visit};
    for (enum queue_state state = QUEUE_READY; state <= QUEUE_BLOCKED; state++)
        DRAWN_EXPECT(queue_scan_items(applier.map, scan.txn, &queue, state, &(struct queue_place){},
                                      scan_job, &scan, &(bool){}) == 0);
    end_reading();
}

bool drawn_apply(const struct command *command, int refusal)
{
    const int error = apply(command);
    if (error != 0 && error != refusal)
        cr_assert_fail("seed %u, index %u: error %d", drawn_seed, (unsigned)last_index, error);
    return error == 0;
}

bool drawn_take(struct popped *out)
{
    struct command pop = command_for(COMMAND_QUEUE_TAKE_OPTIONS, "q");
    pop.lease_ms = 50 + drawn_below(1500);
    if (!drawn_apply(&pop, E_QUEUE_EMPTY))
        return false;
    struct slice detail = buf_slice(&applier.result.detail);
    DRAWN_EXPECT(popped_next(&detail, out));
    last_leases[lease_count++ % LAST_LEASES] =
        (struct popped){.id = out->id, .job = out->job, .is_child = out->is_child};
    return true;
}

const struct popped *drawn_lease(void)
{
    return &last_leases[drawn_below(LAST_LEASES)];
}

void drawn_disturb(bool restarts)
{
    static const enum command_operation on_leases[] = {
        COMMAND_QUEUE_NACK_ERROR, COMMAND_QUEUE_NACK_REFUND, COMMAND_QUEUE_NACK_DEAD,
        COMMAND_QUEUE_EXTEND};
    const uint64_t kind = drawn_below(10);
    if (kind < 4) {
        struct command command = settle_command(on_leases[kind], "q", &drawn_lease()->id, 1);
        command.delay_ms = drawn_chance(2) ? drawn_below(400) : 0;
        command.lease_ms = 500;
        (void)drawn_apply(&command, 0);
    } else if (kind < 5) {
        (void)move_jobs("dead", "", nullptr, 0);
    } else if (kind < 9) {
        now_ms += drawn_below(drawn_chance(10) ? 2000 : 100);
        drawn_settle();
    } else if (drawn_chance(10) && restarts) {
        caching_commit();
        last_index % 2 == 0 ? caching_restart() : caching_move();
    }
}
