/* Rate limits, batches, past runs and journals on random workloads, beside all other features of
 * queues. promises.h, stories.h and journaling.h are the judges. */
#include "base/rng.h"
#include "base/version.h"
#include "journaling.h"
#include "procs/cacheq/queues/runs.h"
#include "stories.h"
#include "tests/unit/lib/rounds.h"

#define STEPS 1800
#define MOST_CALLS 4
#define FULL_BYTES 8000

TestSuite(promises, .init = caching_init, .fini = caching_fini, .timeout = 1800);

enum trouble { FULL_CACHE = 1, FULL_QUOTA = 2, RESTARTS = 4, DELETED_TENANT = 8 };
enum { TINY_QUOTA = 64 }; /* it refuses even the writes of consumers */
/* Both add the same entries to a workload, but only KEEPS_RUNS has keep_runs in them. */
enum runs_mode { KEEPS_RUNS = 16, KEEPS_NO_RUNS = 32 };

static struct rng rng;
static uint64_t limit_bytes;
static const struct scope *tenant; /* the scope of the next entry */

static bool chance(unsigned one_in)
{
    return rng_below(&rng, one_in) == 0;
}

static const char *some_queue(void)
{
    return promises_queues[rng_below(&rng, PROMISES_NAMES)];
}

static struct command some_call(enum command_operation operation)
{
    struct command command = command_for(operation, some_queue());
    command.scope = *tenant;
    command.limit_bytes = limit_bytes;
    return command;
}

static struct command batch_call(enum command_operation operation, const char *name)
{
    return (struct command){operation,
                            *tenant,
                            .batch = slice_text(name),
                            .then = slice_text(PROMISES_THEN),
                            .seal_ms = rng_between(&rng, 500, 8000),
                            .always = chance(3),
                            .limit_bytes = limit_bytes};
}

static const char *some_batch(void)
{
    return promises_batches[rng_below(&rng, PROMISES_NAMES)];
}

/* ---- the calls ---- */

static struct command make_settings(void)
{
    struct command command = some_call(COMMAND_QUEUE_NEW_OPTIONS);
    if (chance(3)) {
        command.rate_limit = chance(5) ? QUEUE_RATE_ANY : rng_between(&rng, 1, chance(3) ? 30 : 4);
        command.rate_ms = command.rate_limit == QUEUE_RATE_ANY ? 0 : rng_between(&rng, 1, 2000);
    }
    command.pause_ms = chance(6) ? rng_between(&rng, 1, 800) : 0;
    command.pause = chance(12) ? COMMAND_PAUSE : chance(2) ? COMMAND_RESUME : COMMAND_PAUSE_KEPT;
    command.max_leased = chance(6) ? 2 : QUEUE_LEASED_ANY;
    command.max_length = chance(8) ? 5 : QUEUE_LENGTH_ANY;
    command.expire_ms = chance(4) ? 1000 : QUEUE_EXPIRE_NEVER;
    command.dead = slice_text(some_queue());
    command.max_attempts = rng_below(&rng, 4);
    command.no_dead = slice_equal(command.dead, command.key);
    if (command.no_dead)
        command.dead.len = 0;
    return command;
}

static struct command make_push(const char *batch)
{
    struct command command = some_call(COMMAND_QUEUE_PUSH_OPTIONS);
    const struct slice journal =
        chance(8) ? journaling_entry(rng_below(&rng, JOURNALING_ENTRIES)) : slice_text("");
    command.value = promises_new_value(rng_below(&rng, chance(10) ? 1500 : 100), journal);
    command.journal_len = journal.len;
    command.batch = slice_text(batch);
    command.unique = slice_of("uu", batch[0] == '\0' ? rng_below(&rng, 3) : 0);
    command.order_key = slice_of("kk", chance(2) ? rng_below(&rng, 3) : 0);
    command.headers = slice_text(chance(5) ? "{\"a\":\"b\"}" : "");
    command.delay_ms = chance(5) ? rng_below(&rng, 600) : 0;
    command.expiry_delay_ms = chance(10) ? 500 : 0;
    command.priority = chance(3) ? (int64_t)rng_below(&rng, 3) - 1 : 0;
    return command;
}

static struct command make_pop(void)
{
    struct command command = some_call(chance(6) ? COMMAND_QUEUE_POP : COMMAND_QUEUE_TAKE_OPTIONS);
    command.wait_ms = chance(2) ? rng_below(&rng, 3000) : 0;
    command.lease_ms = chance(4) ? 0 : rng_between(&rng, 20, 900);
    command.count = rng_between(&rng, 1, 3);
    command.consumer = slice_of("cc", rng_below(&rng, 3));
    return command;
}

struct sample {
    uint64_t seen;
    struct queue_item item;
};

static bool sample_item(const struct queue_job *job, void *arg)
{
    struct sample *sample = arg;
    if (rng_below(&rng, ++sample->seen) == 0)
        sample->item = job->item;
    return true;
}

/* Names a job of the queue: mostly a leased one, or one whose lease has ended. */
static struct command make_call_on_job(enum command_operation operation, bool needs_lease)
{
    static uint8_t lease[LEASE_ID_BYTES], job[JOB_ID_BYTES];
    const enum queue_state state =
        needs_lease && !chance(4) ? QUEUE_LEASED : (enum queue_state)rng_below(&rng, 4);
    struct command command = some_call(operation);
    struct sample sample = {.item.job.queue = 1};
    struct queue_view queue = {0};
    MDB_txn *txn = begin_reading(NULL, NULL);
    (void)queue_get(txn, cacheq.queues, tenant, command.key, &queue);
    (void)queue_scan_items(applier.map, txn, &queue, state, &(struct queue_place){0}, sample_item,
                           &sample, &(bool){false});
    end_reading();
    const struct lease_id id = {queue.id, sample.item.number, sample.item.hand};
    lease_id_put(lease, promises_knows_lease(id) ? &id : &(struct lease_id){0});
    command.leases = slice_of(lease, sizeof(lease));
    command.jobs = slice_of(job, job_id_put(job, &sample.item.job));
    command.to = slice_text(chance(4) ? "" : some_queue());
    command.error = slice_text(chance(2) ? "it has failed" : "");
    command.delay_ms = chance(3) ? 200 : 0;
    command.lease_ms = 500;
    if (operation == COMMAND_QUEUE_MOVE && chance(5))
        command.jobs.len = 0;
    return command;
}

static struct command make_step(void)
{
    struct command command = make_call_on_job(COMMAND_QUEUE_STEP, true);
    command.journal_entry = journaling_entry(rng_below(&rng, JOURNALING_STEPS));
    command.renews = !chance(4);
    return command;
}

/* Sometimes it names another queue, of which the job may be a dead letter. */
static struct command make_signal(void)
{
    struct command command = make_call_on_job(COMMAND_QUEUE_SIGNAL, chance(4));
    command.journal_entry =
        journaling_entry(rng_between(&rng, JOURNALING_STEPS, JOURNALING_ENTRIES - 1));
    if (chance(4))
        command.key = slice_text(some_queue());
    return command;
}

/* What a handler with steps sends, or somebody else to its job. Returns the number of calls. */
static unsigned make_journal_calls(struct command calls[MOST_CALLS])
{
    const uint64_t kind = rng_below(&rng, 10);
    if (kind < 2) {
        calls[0] = make_call_on_job(COMMAND_QUEUE_NACK_REFUND, true);
        calls[0].delay_ms = rng_between(&rng, 1, 3000);
        return 1;
    }
    calls[0] = kind < 6 ? make_step() : make_signal();
    if (!chance(5))
        return 1;
    calls[1] = kind < 6 ? make_push(some_batch()) : batch_call(COMMAND_BATCH_SEAL, some_batch());
    return 2;
}

static struct command make_rare_call(void)
{
    static const enum command_operation on_jobs[] = {
        COMMAND_QUEUE_NACK_DEAD, COMMAND_QUEUE_NACK_REFUND, COMMAND_QUEUE_EXTEND,
        COMMAND_QUEUE_MOVE,      COMMAND_QUEUE_REMOVE,      COMMAND_QUEUE_COMPLETE};
    static const enum command_operation on_batches[] = {
        COMMAND_BATCH_NEW,  COMMAND_BATCH_NEW,    COMMAND_BATCH_NEW,    COMMAND_BATCH_NEW,
        COMMAND_BATCH_SEAL, COMMAND_BATCH_CANCEL, COMMAND_BATCH_DELETE, COMMAND_BATCH_DELETE};
    const uint64_t place = rng_below(&rng, sizeof(on_jobs) / sizeof(on_jobs[0]));
    if (chance(25))
        return some_call(chance(3) ? COMMAND_QUEUE_DELETE : COMMAND_QUEUE_PURGE);
    if (chance(4))
        return batch_call(on_batches[rng_below(&rng, sizeof(on_batches) / sizeof(on_batches[0]))],
                          some_batch());
    return chance(4) ? make_settings() : make_call_on_job(on_jobs[place], place < 3);
}

/* Cancels, deletes and begins one batch, in any order. Returns the number of calls. */
static unsigned make_batch_calls(struct command calls[MOST_CALLS], const char *batch)
{
    static const enum command_operation cycle[] = {COMMAND_BATCH_CANCEL, COMMAND_BATCH_DELETE,
                                                   COMMAND_BATCH_NEW};
    const unsigned count = (unsigned)rng_between(&rng, 1, MOST_CALLS);
    for (unsigned i = 0; i < count; i++) /* most other orders are refused */
        calls[i] = batch_call(cycle[chance(2) ? i % 3 : rng_below(&rng, 3)], batch);
    return count;
}

/* Returns the number of calls. */
static unsigned make_entry(struct command calls[MOST_CALLS])
{
    const uint64_t kind = rng_below(&rng, 100);
    const char *batch = some_batch();
    if (kind < 2) { /* a part that is passed on */
        calls[0] = make_call_on_job(COMMAND_QUEUE_ACK, true);
        calls[1] = make_push(batch);
        return 2;
    }
    if (kind < 4) { /* a purge in a transaction sweeps nothing at once */
        calls[0] = some_call(chance(3) ? COMMAND_QUEUE_PURGE : COMMAND_QUEUE_LENGTH);
        calls[1] = batch_call(chance(3) ? COMMAND_BATCH_CANCEL : COMMAND_BATCH_NEW, batch);
        return 2;
    }
    if (kind < 5) {
        calls[0] = batch_call(COMMAND_BATCH_NEW, batch);
        calls[1] = make_push(batch);
        calls[2] = batch_call(COMMAND_BATCH_SEAL, batch);
        return 3;
    }
    if (kind < 7)
        return make_batch_calls(calls, batch);
    calls[0] = kind < 35   ? make_push(chance(4) ? "" : batch)
               : kind < 52 ? make_pop()
               : kind < 59 ? make_call_on_job(COMMAND_QUEUE_ACK, true)
               : kind < 63 ? make_call_on_job(COMMAND_QUEUE_NACK_ERROR, true)
               : kind < 66 ? (struct command){.operation = COMMAND_QUEUE_WAIT_RENEW}
               : kind < 70 ? (struct command){.operation = COMMAND_QUEUE_WAKE}
                           : make_rare_call();
    return 1;
}

/* ---- past runs ---- */

static uint64_t responses; /* a hash of all that clients have seen, and of what limits count */
static uint64_t most_runs_bytes;

static void note_response(int error, struct slice detail)
{
    responses = hash_crc64(hash_crc64(responses, &error, sizeof(error)), detail.data, detail.len);
}

/* A promises_observer. */
static void note_responses(const struct command *, unsigned count, int error)
{
    note_response(error, buf_slice(count > 1 ? &applier.part.detail : &applier.result.detail));
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t session, sequence;
        applier_deferred(&applier, i, &session, &sequence, &result);
        note_response(result.error, result.detail);
    }
    const uint64_t counted[] = {applier.effects.kept_bytes - applier.effects.exempt_kept_bytes,
                                cacheq.used_bytes, quota_used()};
    note_response(0, slice_of(counted, sizeof(counted)));
    cr_assert_leq(cacheq.runs_bytes, limit_bytes / 8);
    most_runs_bytes = cacheq.runs_bytes > most_runs_bytes ? cacheq.runs_bytes : most_runs_bytes;
}

static void keep_runs(unsigned place, unsigned mode, uint64_t keep_ms)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, "");
    command.scope = *promises_tenant(place);
    command.key = promises_name(promises_queues, place);
    command.limit_bytes = limit_bytes;
    command.must_exist = true;
    command.keep_runs_ms = mode & KEEPS_RUNS ? keep_ms : 0;
    promises_apply(&command, 1);
}

/* Gives each new queue its keep_runs, and sometimes changes that of another one. */
static void tend_runs(unsigned mode, bool was_there[PROMISES_PLACES])
{
    for (unsigned place = 0; place < PROMISES_PLACES; place++) {
        struct queue_view queue;
        const bool is_there =
            queue_get(begin_reading(NULL, NULL), cacheq.queues, promises_tenant(place),
                      promises_name(promises_queues, place), &queue) == 0;
        end_reading();
        const bool restarts = is_there && queue.waiters == 0 && chance(2000);
        if (restarts)
            keep_runs(place, mode, QUEUE_RUNS_NONE);
        if (is_there && (!was_there[place] || restarts || chance(300)))
            keep_runs(place, mode, rng_between(&rng, 1, 20000));
        was_there[place] = is_there;
    }
}

/* It takes as many entries without runs, so that all indexes stay the same. */
static void sweep_runs(void)
{
    for (unsigned step = 0; step < 3; step++)
        cr_assert_eq(apply(&(struct command){.operation = COMMAND_RUNS_SWEEP}), 0);
    cr_assert_gt(runs_next_sweep_ms(&cacheq), now_ms);
}

/* ---- workloads ---- */

/* The first step removes only cache entries, so batches end in a scope that was deleted. */
static void delete_tenant(void)
{
    set_quota(QUOTA_NONE);
    for (unsigned i = 0; i < SCOPE_PURGE_KEYS; i++)
        cr_assert_eq(set((char[]){(char)('a' + i / 16), (char)('a' + i % 16), 0}, "v", 60000), 0);
    for (uint64_t step = 0; step < 3; step++) {
        cr_assert_eq(purge_scope(&scope, step), 0);
        elapse(10000);
    }
}

static void delete_all(const struct scope *whose)
{
    tenant = whose;
    for (unsigned i = 0; i < PROMISES_NAMES; i++) {
        const struct command cancel = batch_call(COMMAND_BATCH_CANCEL, promises_batches[i]);
        const struct command delete = batch_call(COMMAND_BATCH_DELETE, promises_batches[i]);
        promises_apply(&cancel, 1);
        if (chance(2))
            promises_settle();
        promises_apply(&delete, 1);
    }
    for (unsigned i = 0; i < PROMISES_NAMES; i++) {
        const struct slice key = slice_text(promises_queues[i]);
        promises_apply(&(struct command){COMMAND_QUEUE_DELETE, *tenant, .key = key}, 1);
    }
    promises_settle();
    const struct slice then = slice_text(PROMISES_THEN);
    cr_assert_eq(apply(&(struct command){COMMAND_QUEUE_DELETE, *tenant, .key = then}), 0);
}

/* Returns a hash of all results. */
static uint64_t run(unsigned seed, unsigned troubles)
{
    const bool has_runs = troubles & (KEEPS_RUNS | KEEPS_NO_RUNS);
    bool was_there[PROMISES_PLACES] = {false};
    caching_fini();
    caching_init();
    raise_to(INSI_LEVEL);
    rng_init(&rng, seed);
    promises_begin(seed);
    limit_bytes = troubles & FULL_CACHE ? FULL_BYTES : LIMIT_NONE;
    set_quota(troubles & TINY_QUOTA   ? FULL_BYTES / 3
              : troubles & FULL_QUOTA ? FULL_BYTES
                                      : QUOTA_NONE);
    for (unsigned step = 0; step < STEPS; step++) {
        struct command calls[MOST_CALLS];
        now_ms += rng_below(&rng, chance(100) ? 2000 : 30);
        tenant = chance(4) ? &other_scope : &scope;
        const unsigned count = chance(5) ? make_journal_calls(calls) : make_entry(calls);
        promises_apply(calls, count);
        if (has_runs)
            tend_runs(troubles, was_there);
        if (chance(5))
            promises_settle();
        if (has_runs) /* a dead letter may have created its queue */
            tend_runs(troubles, was_there);
        if (has_runs && step % 50 == 0)
            sweep_runs();
        if (promises_observer == stories_judge && step % 50 == 0)
            stories_judge_kept();
        if (troubles & RESTARTS && step % 97 == 0) {
            caching_commit();
            step % 2 == 0 ? caching_restart() : caching_move();
        }
    }
    delete_all(&other_scope);
    troubles &DELETED_TENANT ? delete_tenant() : delete_all(&scope);
    sweep_all();
    now_ms += 60000; /* the session's waiters have left */
    (void)expire();
    expect_nothing_left();
    cr_assert_eq(count(cacheq.batches) + count(cacheq.parts) + count(cacheq.failures), 0);
    cr_assert_eq(count(cacheq.batch_names), 0);
    cr_assert_eq(count(cacheq.wakes) + count(map_database(applier.map, MAP_OWNERS)), 0);
    cr_assert_eq(cacheq.used_bytes + quota_used(), 0, "seed %u", seed);
    if (has_runs)
        sweep_runs();
    cr_assert_eq(count(cacheq.runs) + count(cacheq.run_jobs) + count(cacheq.ledgers), 0);
    cr_assert_eq(cacheq.runs_bytes, 0);
    return applier.state_hash;
}

Test(promises, no_window_has_too_many_jobs_and_each_batch_ends_once_with_exact_counts)
{
    for (unsigned seed = 1; seed <= rounds(30, 1500); seed++)
        (void)run(seed, seed % 3 | (seed % 4 == 0 ? DELETED_TENANT : 0));
    for (enum departure departure = 0; departure <= DEPARTURE_CANCELLED; departure++)
        cr_assert_gt(promises_met.departures[departure], 5, "departure %d", departure);
    for (enum batch_state state = BATCH_ABANDONED; state <= BATCH_CANCELLED; state++)
        cr_assert_gt(promises_met.ends[state], 5, "state %d", state);
    cr_assert(promises_met.held_back > 20 && promises_met.woken > 20 && promises_met.full > 20,
              "%u %u %u", promises_met.held_back, promises_met.woken, promises_met.full);
    cr_assert_gt(promises_met.late_cancels, 20);
    cr_assert_gt(promises_met.orphans, 20);
    cr_assert_gt(promises_met.dead_finals, 20);
}

Test(promises, a_replica_that_restarts_agrees)
{
    for (unsigned seed = 1; seed <= rounds(4, 40); seed++)
        cr_assert_eq(run(seed, FULL_QUOTA), run(seed, FULL_QUOTA | RESTARTS), "seed %u", seed);
}

Test(promises, past_runs_explain_what_has_happened_to_each_job)
{
    promises_observer = stories_judge;
    /* A late ack is rare, so some seeds need more rounds to meet enough of them. */
    for (unsigned seed = 1; seed <= rounds(18, 400) || (stories_met.late_acks <= 5 && seed <= 60);
         seed++) {
        stories_begin(seed);
        (void)run(seed, KEEPS_RUNS | (seed % 2 == 0 ? FULL_QUOTA : 0) |
                            (seed % 3 == 0 ? RESTARTS : 0) | (seed % 4 == 0 ? DELETED_TENANT : 0));
    }
    for (enum departure departure = 0; departure <= DEPARTURE_CANCELLED; departure++)
        cr_assert(departure == DEPARTURE_PURGED || stories_met.departures[departure] > 5,
                  "departure %d", departure);
    cr_assert(stories_met.nacks > 20 && stories_met.ended_leases > 20 &&
                  stories_met.late_acks > 5 && stories_met.swept > 100,
              "%u %u %u %u", stories_met.nacks, stories_met.ended_leases, stories_met.late_acks,
              stories_met.swept);
}

Test(promises, a_journal_has_each_accepted_entry_and_no_job_sleeps_through_a_signal)
{
    const struct journaling_tally *met = &journaling_met;
    promises_observer = journaling_judge;
    for (unsigned seed = 1; seed <= rounds(20, 400); seed++) {
        journaling_begin(seed);
        (void)run(seed,
                  seed % 3 | (seed % 4 == 0 ? RESTARTS : 0) | (seed % 5 == 0 ? TINY_QUOTA : 0));
    }
    const unsigned tally[] = {met->steps,
                              met->late_steps,
                              met->repeated_steps,
                              met->lost_steps,
                              met->full,
                              met->signals[QUEUE_READY],
                              met->signals[QUEUE_LEASED],
                              met->signals[QUEUE_DELAYED],
                              met->signals[QUEUE_BLOCKED],
                              met->repeated_signals,
                              met->dead_signals,
                              met->missing_jobs,
                              met->woken,
                              met->cut_short,
                              met->renewed,
                              met->crashed,
                              met->popped};
    for (size_t i = 0; i < sizeof(tally) / sizeof(tally[0]); i++)
        cr_expect_gt(tally[i], rounds(0, 20), "the workloads have met case %zu %u times", i,
                     tally[i]);
}

static uint64_t responses_of(unsigned seed, unsigned troubles)
{
    responses = 0;
    (void)run(seed, troubles);
    return responses;
}

Test(promises, keep_runs_changes_no_response_even_with_a_full_cache_or_quota)
{
    promises_observer = note_responses;
    for (unsigned seed = 1; seed <= rounds(8, 200); seed++) {
        const unsigned troubles = seed % 4;
        most_runs_bytes = 0;
        cr_assert_eq(responses_of(seed, troubles | KEEPS_RUNS),
                     responses_of(seed, troubles | KEEPS_NO_RUNS), "seed %u", seed);
        cr_assert_gt(most_runs_bytes, FULL_BYTES / 10, "seed %u", seed);
    }
    cr_assert_gt(promises_met.full, 20);
}

Test(promises, a_replica_that_restarts_evicts_the_same_runs)
{
    for (unsigned seed = 1; seed <= rounds(2, 40); seed++)
        cr_assert_eq(run(seed, FULL_CACHE | KEEPS_RUNS),
                     run(seed, FULL_CACHE | KEEPS_RUNS | RESTARTS), "seed %u", seed);
}
