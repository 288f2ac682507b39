/* Past runs: their sizes, their share, and how they are removed. test_promises.c checks at random
 * what they record. */
#include <stdio.h>

#include "base/rng.h"
#include "base/version.h"
#include "procs/cacheq/queues/runs.h"
#include "shm/records/queue_runs.h"
#include "steering.h"
#include "tests/unit/lib/rounds.h"

#define HOUR_MS 3600000

static uint64_t limit_bytes = LIMIT_NONE;

static struct command call_of(const struct scope *tenant, enum command_operation operation,
                              const char *key)
{
    struct command command = command_for(operation, key);
    command.scope = *tenant;
    command.limit_bytes = limit_bytes;
    return command;
}

static int keep(const struct scope *tenant, const char *key, uint64_t keep_ms)
{
    struct command command = call_of(tenant, COMMAND_QUEUE_NEW_OPTIONS, key);
    command.keep_runs_ms = keep_ms;
    return apply(&command);
}

static void init(void)
{
    caching_init();
    raise_to(RUNS_LEVEL);
    cr_assert_eq(keep(&scope, "q", HOUR_MS), 0);
}

TestSuite(runs, .init = init, .fini = caching_fini, .timeout = 300);

static void add(const struct scope *tenant, const char *key, struct slice value,
                const char *headers)
{
    struct command command = call_of(tenant, COMMAND_QUEUE_PUSH_OPTIONS, key);
    command.value = value;
    command.headers = slice_text(headers);
    cr_assert_eq(apply(&command), 0);
}

/* Adds runs that count for this many bytes each. */
static void complete(const struct scope *tenant, const char *key, unsigned jobs, size_t bytes)
{
    const struct command pop_one = call_of(tenant, COMMAND_QUEUE_POP, key);
    for (unsigned i = 0; i < jobs; i++) {
        add(tenant, key, slice_text(long_text(bytes - 160)), "");
        cr_assert_eq(apply(&pop_one), 0);
    }
}

struct kept {
    uint64_t count, previews, bytes;
    struct run newest; /* only the lengths of its texts are valid */
};

/* Implements run_visit_fn. */
static bool count_run(const struct run *run, void *arg)
{
    struct kept *kept = arg;
    if (kept->count++ == 0)
        kept->newest = *run;
    kept->previews += run->is_preview;
    kept->bytes += 160 + run->value.len + run->headers.len + run->error.len + run->consumer.len;
    return true;
}

static struct kept kept_in(const struct scope *tenant, const char *key)
{
    MDB_txn *txn = begin_reading(NULL, NULL);
    struct queue_view queue;
    struct kept kept = {0};
    cr_assert_eq(queue_get(txn, cacheq.queues, tenant, slice_text(key), &queue), 0);
    cr_assert_eq(run_scan(applier.map, txn, queue.ledger, NULL, UINT64_MAX, count_run, &kept), 0);
    end_reading();
    return kept;
}

/* Returns the number of steps. */
static unsigned sweep_runs(void)
{
    unsigned steps = 0;
    for (; runs_next_sweep_ms(&cacheq) <= now_ms; steps++) {
        const uint64_t before = count(cacheq.runs);
        cr_assert_eq(apply(&(struct command){.operation = COMMAND_RUNS_SWEEP}), 0);
        cr_assert_leq(before - count(cacheq.runs), SWEEP_STEP_PARTS);
        cr_assert_lt(steps, 100);
    }
    return steps;
}

/* ---- what a run keeps ---- */

static struct run run_of(struct slice value, const char *headers)
{
    add(&scope, "q", value, headers);
    cr_assert_eq(pop("q"), 0);
    return kept_in(&scope, "q").newest;
}

Test(runs, a_job_above_16_kib_with_its_headers_gets_a_preview)
{
    const char *headers = "{\"a\":\"b\"}";
    const size_t most = 16384 - strlen(headers);
    struct run run = run_of(slice_text(long_text(most)), headers);
    cr_assert(!run.is_preview && run.value.len == most && run.headers.len == strlen(headers));
    run = run_of(slice_text(long_text(most + 1)), headers);
    cr_assert(run.is_preview && run.value.len == 1024 && run.headers.len == 0);
    cr_assert_eq(run.bytes, most + 1);
}

Test(runs, only_the_preview_of_a_text_ends_with_a_whole_character)
{
    static char value[20000];
    memset(value, 'x', sizeof(value));
    memcpy(value + 1023, (const char[]){'\xc3', '\xa9'}, 2);
    cr_assert_eq(run_of(slice_of(value, sizeof(value)), "").value.len, 1023);
    value[0] = '\xff';
    cr_assert_eq(run_of(slice_of(value, sizeof(value)), "").value.len, 1024);
}

Test(runs, the_share_counts_all_texts_of_a_run_and_its_job_drops_the_consumer)
{
    struct command push_one = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    struct command take_one = command_for(COMMAND_QUEUE_TAKE_OPTIONS, "q");
    struct popped item;
    push_one.value = slice_text("value");
    push_one.headers = slice_text("{\"a\":\"b\"}");
    push_one.order_key = slice_text("key");
    take_one.lease_ms = LEASE_MS;
    take_one.consumer = slice_text("web1");
    cr_assert_eq(apply(&push_one), 0);
    const uint64_t used_bytes = cacheq.used_bytes;
    cr_assert_eq(apply(&take_one), 0);
    struct slice detail = buf_slice(&applier.result.detail);
    cr_assert(popped_next(&detail, &item));
    struct command fail = settle_command(COMMAND_QUEUE_NACK_ERROR, "q", &item.id, 1);
    fail.error = slice_text("no mail");
    cr_assert_eq(apply(&fail), 0);
    cr_assert_eq(cacheq.used_bytes, used_bytes + fail.error.len);
    cr_assert_eq(cacheq.runs_bytes, 160 + push_one.value.len + push_one.headers.len +
                                        push_one.order_key.len + take_one.consumer.len +
                                        fail.error.len);
}

Test(runs, an_ack_of_1000_large_jobs_keeps_4_mib_and_no_transaction_is_too_large_for_it)
{
    static struct lease_id ids[1000];
    const char *headers = "{\"a\":\"b\"}";
    for (unsigned i = 0; i < 1000; i++) {
        add(&scope, "q", slice_text(long_text(16384 - strlen(headers))), headers);
        struct command take_one = command_for(COMMAND_QUEUE_TAKE, "q");
        struct popped item;
        take_one.lease_ms = LEASE_MS;
        cr_assert_eq(apply(&take_one), 0);
        struct slice detail = buf_slice(&applier.result.detail);
        cr_assert(popped_next(&detail, &item));
        ids[i] = item.id;
    }
    const struct command acks = settle_command(COMMAND_QUEUE_ACK, "q", ids, 1000);
    applier.effects.copying_bytes = 0;
    cr_assert_eq(apply_together(&acks, 1), 0);
    cr_assert_eq(applier.effects.copying_bytes, cacheq.runs_bytes, "raft expects that work");
    cr_assert_gt(applier.effects.kept_bytes, 5 << 20);
    cr_assert_eq(applier.effects.kept_bytes - applier.effects.exempt_kept_bytes,
                 1000UL * QUEUE_MOVED_BYTES);
    const struct kept kept = kept_in(&scope, "q");
    cr_assert(kept.count == 1000 && kept.previews == 1000 - 256);
    cr_assert(!run_of(slice_text("the next entry"), "").is_preview);
}

Test(runs, jobs_of_level_10_get_runs_after_the_raise_and_not_before)
{
    caching_fini();
    caching_init();
    raise_to(RUNS_LEVEL - 1);
    cr_assert_eq(keep(&scope, "q", HOUR_MS), E_BAD_COMMAND);
    cr_assert_eq(keep(&scope, "q", QUEUE_RUNS_NONE), E_BAD_COMMAND);
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_RUNS_SWEEP}), E_BAD_COMMAND);
    cr_assert_eq(queue_new("q"), 0);
    cr_assert_eq(push("q", "old"), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "old/1");
    caching_move();
    raise_to(RUNS_LEVEL);
    cr_assert_eq(keep(&scope, "q", HOUR_MS), 0);
    now_ms += 700;
    cr_assert_eq(ack("q", leases[0]), 0);
    const struct run run = kept_in(&scope, "q").newest;
    cr_assert(run.outcome == DEPARTURE_COMPLETED && run.ended_ms - run.since_ms == 700);
}

/* ---- the share ---- */

Test(runs, a_tenant_with_200_queues_does_not_displace_one_with_a_single_queue)
{
    char key[16];
    limit_bytes = 8UL * 100000;
    complete(&scope, "q", 100, 200); /* more than any other queue will have */
    for (unsigned i = 0; i < 2000; i++) {
        snprintf(key, sizeof(key), "%u", i % 200);
        cr_assert_eq(keep(&other_scope, key, HOUR_MS), 0);
        complete(&other_scope, key, 1, 200);
    }
    cr_assert_eq(cacheq.runs_bytes, 100000);
    cr_assert_eq(kept_in(&scope, "q").count, 100);
}

enum { TENANTS = 3, QUEUES = 3 };

static uint64_t largest_of(const uint64_t *sizes, unsigned count)
{
    uint64_t largest = 0;
    for (unsigned i = 0; i < count; i++)
        largest = sizes[i] > largest ? sizes[i] : largest;
    return largest;
}

Test(runs, only_a_large_queue_of_a_large_tenant_loses_runs_and_only_in_a_full_share)
{
    static const struct scope tenants[TENANTS] = {{"first"}, {"second"}, {"third"}};
    static const char *const keys[QUEUES] = {"a", "b", "c"};
    uint64_t sizes[TENANTS][QUEUES] = {0}, evictions = 0;
    struct rng rng = {108};
    limit_bytes = 8UL * 40000;
    for (unsigned i = 0; i < TENANTS * QUEUES; i++)
        cr_assert_eq(keep(&tenants[i / QUEUES], keys[i % QUEUES], HOUR_MS), 0);
    for (unsigned step = 0; step < rounds(2000, 100000); step++) {
        const uint64_t busy = (step / 200 + rng_below(&rng, rng_between(&rng, 1, 9))) % 9;
        const uint64_t cost = rng_between(&rng, 160, 1500), before = cacheq.runs_bytes;
        uint64_t old[TENANTS][QUEUES], sums[TENANTS] = {0}, total = 0;
        memcpy(old, sizes, sizeof(old));
        complete(&tenants[busy / QUEUES], keys[busy % QUEUES], 1, cost);
        for (unsigned i = 0; i < TENANTS * QUEUES; i++) {
            sizes[i / QUEUES][i % QUEUES] = kept_in(&tenants[i / QUEUES], keys[i % QUEUES]).bytes;
            total += sizes[i / QUEUES][i % QUEUES];
            sums[i / QUEUES] += old[i / QUEUES][i % QUEUES];
        }
        cr_assert(total == cacheq.runs_bytes && total <= 40000);
        cr_assert(before + cost > 40000 ? total > 40000 - 1500 : total == before + cost);
        for (unsigned i = 0; i < TENANTS * QUEUES; i++) {
            const unsigned tenant = i / QUEUES, queue = i % QUEUES;
            if (sizes[tenant][queue] == old[tenant][queue] + (i == busy ? cost : 0))
                continue;
            evictions++; /* the others may have lost up to `cost` bytes first */
            cr_assert_gt(2 * sums[tenant] + cost, largest_of(sums, TENANTS), "step %u", step);
            cr_assert_gt(2 * old[tenant][queue] + cost, largest_of(old[tenant], QUEUES));
        }
    }
    cr_assert_gt(evictions, 1000);
}

Test(runs, deleted_runs_are_evicted_before_any_other)
{
    limit_bytes = 8UL * 10000;
    cr_assert_eq(keep(&other_scope, "gone", HOUR_MS), 0);
    complete(&other_scope, "gone", 10, 200);
    complete(&scope, "q", 40, 200);
    cr_assert_eq(keep(&other_scope, "gone", QUEUE_RUNS_NONE), 0);
    caching_commit();
    caching_restart();
    complete(&scope, "q", 10, 200);
    cr_assert_eq(kept_in(&scope, "q").count, 50);
    cr_assert_eq(count(cacheq.runs), 50);
}

Test(runs, after_the_limit_was_lowered_a_run_frees_only_its_own_bytes_and_the_sweep_the_rest)
{
    complete(&scope, "q", 3000, 200);
    limit_bytes = 8UL * 10000;
    complete(&scope, "q", 1, 200);
    cr_assert_eq(count(cacheq.runs), 3000);
    cr_assert_eq(sweep_runs(), 3);
    cr_assert_eq(cacheq.runs_bytes, 10000);
}

Test(runs, tenants_of_equal_size_share_the_loss_when_the_limit_is_lowered)
{
    cr_assert_eq(keep(&other_scope, "q", HOUR_MS), 0);
    complete(&scope, "q", 100, 200);
    complete(&other_scope, "q", 100, 200);
    limit_bytes = 8UL * 20000;
    cr_assert_eq(keep(&scope, "q", HOUR_MS), 0); /* it carries the limit */
    cr_assert_eq(sweep_runs(), 1);
    cr_assert(kept_in(&scope, "q").count == 50 && kept_in(&other_scope, "q").count == 50);
}

Test(runs, a_run_that_exceeds_the_whole_share_evicts_nothing)
{
    limit_bytes = 8UL * 1000;
    complete(&scope, "q", 5, 200);
    complete(&scope, "q", 1, 1001);
    cr_assert_eq(kept_in(&scope, "q").count, 5);
}

/* ---- removing ---- */

Test(runs, those_of_a_deleted_queue_vanish_at_once_and_are_swept_in_steps)
{
    complete(&scope, "q", 2500, 200);
    cr_assert_eq(queue_delete("q"), 0);
    cr_assert_eq(keep(&scope, "q", HOUR_MS), 0);
    complete(&scope, "q", 1, 200);
    cr_assert_eq(kept_in(&scope, "q").count, 1);
    cr_assert_eq(count(cacheq.runs), 2501);
    cr_assert_eq(sweep_runs(), 3);
    cr_assert(count(cacheq.runs) == 1 && count(cacheq.run_jobs) == 1);
}

Test(runs, large_ones_are_swept_a_mib_at_a_time)
{
    complete(&scope, "q", 200, 16000);
    cr_assert_eq(queue_delete("q"), 0);
    cr_assert_eq(sweep_runs(), 4);
}

Test(runs, a_busy_queue_is_swept_once_in_ten_seconds_and_an_empty_one_never)
{
    unsigned steps = 0;
    cr_assert_eq(keep(&scope, "q", 1000), 0);
    for (unsigned i = 0; i < 600; i++, now_ms += 100) {
        complete(&scope, "q", 1, 200);
        steps += sweep_runs();
        cr_assert_leq(count(cacheq.runs), 111);
    }
    cr_assert_eq(steps, 5);
    now_ms += 11000;
    cr_assert_eq(sweep_runs(), 1);
    cr_assert_eq(runs_next_sweep_ms(&cacheq), UINT64_MAX);
    cr_assert_eq(count(cacheq.ledgers), 0);
}

Test(runs, a_refused_transaction_neither_adds_nor_deletes_runs)
{
    struct command calls[] = {command_for(COMMAND_QUEUE_TAKE, "q"),
                              command_for(COMMAND_QUEUE_DELETE, "q"),
                              command_for(COMMAND_QUEUE_PURGE, "missing")};
    complete(&scope, "q", 1, 200);
    cr_assert_eq(push("q", "x"), 0);
    cr_assert_eq(apply_together(calls, 3), E_QUEUE_NOT_FOUND);
    cr_assert_eq(sweep_runs(), 0);
    cr_assert(kept_in(&scope, "q").count == 1 && cacheq.runs_bytes == 200);
}
