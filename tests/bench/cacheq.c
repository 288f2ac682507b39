/* cacheq.c - how fast the cacheq worker applies the log, without links around it, and what memory
 * the map takes: entries set, pushes and pops, many entries that expire at once, a long queue, pops
 * behind suspects, and a batch of jobs.
 *
 * Arguments: folder (made, and removed at the end; on tmpfs to mean anything), cache entries, items
 * of the long queue. With 0 entries it runs only the batch, which then has that many parts.
 */
#include <inttypes.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/os/path.h"
#include "base/rng.h"
#include "base/version.h"
#include "procs/cacheq/admission.h"
#include "procs/cacheq/cacheq.h"
#include "procs/cacheq/eviction.h"
#include "procs/worker/apply/applier.h"

#define SESSION 0x1234567890abcdefull
#define WINDOW 64 /* how far the floor lags, as with this many clients */
#define VALUE_BYTES 100
#define BATCH 64

static const struct scope scope = {"a scope, random"};
static struct cacheq cacheq;
static struct applier applier;
static struct buf bytes;
static struct rng rng;
static uint64_t next_sequence = 1, stamp_ms = 1000;
static char map_path[4096];

static void apply(const struct command *command)
{
    struct session_result result;
    struct msg_apply entry = {.index = applier.last_index + 1,
                              .stamp_ms = stamp_ms,
                              .session = SESSION,
                              .sequence = next_sequence};

    entry.floor = next_sequence > WINDOW ? next_sequence - WINDOW : 1;
    next_sequence++;
    buf_clear(&bytes);
    CHECK(command_encode(&bytes, command) == 0);
    entry.command = buf_slice(&bytes);
    CHECK(applier_apply(&applier, &entry, &result) == 0 && result.error == 0);
}

static void commit(void)
{
    CHECK(applier_commit(&applier) == 0);
}

static void set_within(enum command_operation operation, uint64_t number, uint64_t ttl_ms,
                       uint64_t limit_bytes)
{
    char key[24], value[VALUE_BYTES];

    snprintf(key, sizeof(key), "%016" PRIx64, (uint64_t)(number * 0x9e3779b97f4a7c15));
    memset(value, 'v', sizeof(value));
    apply(&(struct command){.operation = operation,
                            .scope = scope,
                            .key = slice_of(key, 16),
                            .value = slice_of(value, sizeof(value)),
                            .ttl_ms = ttl_ms,
                            .limit_bytes = limit_bytes});
}

static void set(uint64_t number, uint64_t ttl_ms)
{
    set_within(COMMAND_CACHE_SET, number, ttl_ms, UINT64_MAX);
}

static void queue(enum command_operation operation, const char *key)
{
    static const char item[VALUE_BYTES] = "item";
    struct command command = {
        .operation = operation, .scope = scope, .key = slice_text(key), .limit_bytes = UINT64_MAX};

    if (operation == COMMAND_QUEUE_PUSH)
        command.value = slice_of(item, sizeof(item));
    apply(&command);
}

/* In processor time: nothing here waits, and other programs must not be measured. */
static double seconds_since(uint64_t start_ns)
{
    return (double)(clock_thread_ns() - start_ns) / 1e9;
}

static void print_memory(const char *what)
{
    struct stat status;

    CHECK(stat(map_path, &status) == 0);
    printf("%s: the map takes %.1f MiB\n", what, (double)status.st_blocks * 512 / (1 << 20));
}

static void run_sets(unsigned batch, uint64_t entries, uint64_t sets)
{
    uint64_t start_ns = clock_thread_ns();

    for (uint64_t i = 0; i < sets; i++) {
        set(rng_below(&rng, entries), 60000 + rng_below(&rng, 60000));
        if ((i + 1) % batch == 0)
            commit();
    }
    commit();
    printf("batch %4u: %9.0f cache SETs/s\n", batch, (double)sets / seconds_since(start_ns));
}

/* The first half of the SETs fills the cache, and each of the others evicts an entry. */
static void run_evictions(uint64_t entries)
{
    uint64_t start_ns = 0, limit_bytes = UINT64_MAX;

    for (uint64_t i = 0; i < 2 * entries; i++) {
        if (i == entries) {
            limit_bytes = cacheq.used_bytes;
            start_ns = clock_thread_ns();
        }
        stamp_ms += i % 1000 == 0;
        set_within(COMMAND_CACHE_SET_EVICTABLE, i, 60000, limit_bytes);
        if ((i + 1) % BATCH == 0)
            commit();
    }
    commit();
    printf("batch %4u: %9.0f evicting SETs/s\n", BATCH, (double)entries / seconds_since(start_ns));
}

static void run_pairs(unsigned batch, uint64_t pairs)
{
    uint64_t start_ns = clock_thread_ns();

    for (uint64_t i = 0; i < pairs; i++) {
        queue(COMMAND_QUEUE_PUSH, "pairs");
        queue(COMMAND_QUEUE_POP, "pairs");
        if ((i + 1) % batch == 0)
            commit();
    }
    commit();
    printf("batch %4u: %9.0f pushes with their pops/s\n", batch,
           (double)pairs / seconds_since(start_ns));
}

static void run_fill(uint64_t entries, bool is_one_ttl)
{
    for (uint64_t i = 0; i < entries; i++) {
        set(i, is_one_ttl ? 60000 : 30000 + rng_below(&rng, 30000));
        if ((i + 1) % BATCH == 0) {
            commit();
            stamp_ms++;
        }
    }
    commit();
}

/* Applies the steps of expiry that the leader would propose when all entries are due. */
static void run_expiry(uint64_t entries)
{
    uint64_t steps = 0, start_ns = clock_thread_ns();
    double longest = 0;

    stamp_ms += 200000;
    while (cacheq.earliest_ms != UINT64_MAX) {
        uint64_t step_ns = clock_thread_ns();
        apply(&(struct command){.operation = COMMAND_CACHE_EXPIRE});
        commit();
        double seconds = seconds_since(step_ns);
        longest = seconds > longest ? seconds : longest;
        steps++;
    }
    printf("%" PRIu64 " expired: %" PRIu64 " steps, %.2f s together, the longest %.2f ms\n",
           entries, steps, seconds_since(start_ns), longest * 1e3);
}

static void run_part(const char *what, enum command_operation operation, uint64_t count)
{
    uint64_t start_ns = clock_thread_ns();

    for (uint64_t i = 0; i < count; i++) {
        queue(operation, "long");
        if ((i + 1) % BATCH == 0)
            commit();
    }
    commit();
    printf("%s: %.2f us each\n", what, seconds_since(start_ns) / (double)count * 1e6);
}

static void run_long_queue(uint64_t items)
{
    uint64_t part = items / 10 > 0 ? items / 10 : 1;

    queue(COMMAND_QUEUE_NEW, "long");
    run_part("the first tenth of the pushes", COMMAND_QUEUE_PUSH, part);
    if (items > 2 * part)
        run_part("eight tenths", COMMAND_QUEUE_PUSH, items - 2 * part);
    run_part("the last tenth", COMMAND_QUEUE_PUSH, part);
    print_memory("the long queue");
    run_part("the first pops", COMMAND_QUEUE_POP, part);
    uint64_t steps = 0, start_ns = clock_thread_ns();
    queue(COMMAND_QUEUE_DELETE, "long");
    commit();
    printf("deleting: %.2f ms\n", seconds_since(start_ns) * 1e3);
    start_ns = clock_thread_ns();
    for (; cacheq.deleted_count > 0; steps++) {
        apply(&(struct command){.operation = COMMAND_QUEUE_SWEEP});
        commit();
    }
    printf("purged in %" PRIu64 " steps, %.2f ms each\n", steps,
           steps > 0 ? seconds_since(start_ns) / (double)steps * 1e3 : 0.0);
}

/* ---- leases and delays ---- */

static void take(const char *key, uint64_t lease_ms, const char *consumer)
{
    apply(&(struct command){.operation = consumer[0] != '\0' ? COMMAND_QUEUE_TAKE_OPTIONS
                                                             : COMMAND_QUEUE_TAKE,
                            .consumer = slice_text(consumer),
                            .scope = scope,
                            .key = slice_text(key),
                            .lease_ms = lease_ms,
                            .count = 1});
}

static void ack(const char *key)
{
    static uint8_t id[LEASE_ID_BYTES]; /* the lease of the last QUEUE_TAKE */

    memcpy(id, applier.result.detail.data, sizeof(id));
    apply(&(struct command){.operation = COMMAND_QUEUE_ACK,
                            .scope = scope,
                            .key = slice_text(key),
                            .leases = slice_of(id, sizeof(id))});
}

/* The pushes are not measured. */
static void run_jobs(unsigned batch, uint64_t count, bool has_lease, const char *consumer)
{
    uint64_t spent_ns = 0;

    for (uint64_t i = 0; i < count; i += batch) {
        for (unsigned j = 0; j < batch; j++)
            queue(COMMAND_QUEUE_PUSH, "jobs");
        commit();
        uint64_t start_ns = clock_thread_ns();
        for (unsigned j = 0; j < batch; j++) {
            take("jobs", has_lease ? 60000 : 0, consumer);
            if (has_lease)
                ack("jobs");
        }
        commit();
        spent_ns += clock_thread_ns() - start_ns;
        stamp_ms += 10;
    }
    printf("batch %4u: %.2f us for each %s\n", batch, (double)spent_ns / 1e3 / (double)count,
           has_lease ? "leased pop with its ack" : "plain pop");
}

static void run_wakes(const char *what, uint64_t items)
{
    uint64_t steps = 0, start_ns = clock_thread_ns();
    double longest = 0;

    print_memory(what);
    stamp_ms += 700000;
    for (; cacheq.wake_ms <= stamp_ms; steps++) {
        uint64_t step_ns = clock_thread_ns();
        apply(&(struct command){.operation = COMMAND_QUEUE_WAKE});
        commit();
        double seconds = seconds_since(step_ns);
        longest = seconds > longest ? seconds : longest;
    }
    printf("%" PRIu64 " %s end: %" PRIu64 " steps, %.2f s together, the longest %.2f ms\n", items,
           what, steps, seconds_since(start_ns), longest * 1e3);
}

static void run_ends(uint64_t items)
{
    static const char item[VALUE_BYTES] = "item";

    queue(COMMAND_QUEUE_NEW, "ends");
    for (uint64_t i = 0; i < items; i++) {
        apply(&(struct command){.operation = COMMAND_QUEUE_DELAY,
                                .scope = scope,
                                .key = slice_text("ends"),
                                .value = slice_of(item, sizeof(item)),
                                .delay_ms = 60000 + i % 1000,
                                .limit_bytes = UINT64_MAX});
        if ((i + 1) % BATCH == 0)
            commit();
    }
    commit();
    run_wakes("delays", items);
    for (uint64_t i = 0; i < items; i++) {
        take("ends", 60000 + i % 1000, "");
        if ((i + 1) % BATCH == 0)
            commit();
    }
    commit();
    run_wakes("leases", items);
    apply(&(struct command){.operation = COMMAND_QUEUE_NEW_OPTIONS,
                            .scope = scope,
                            .key = slice_text("ends"),
                            .limit_bytes = UINT64_MAX,
                            .dead = slice_text("expired"),
                            .expire_ms = 1000});
    run_wakes("waits with expire_after", items);
}

/* The consumer holds one of them, so its pops pass over the others. */
static void run_suspects(uint64_t suspects)
{
    apply(&(struct command){.operation = COMMAND_QUEUE_SET,
                            .scope = scope,
                            .key = slice_text("jobs"),
                            .limit_bytes = UINT64_MAX,
                            .max_attempts = 4,
                            .dead = slice_text("dead")});
    for (uint64_t i = 0; i < suspects; i++)
        queue(COMMAND_QUEUE_PUSH, "jobs");
    for (unsigned attempt = 1; attempt <= 3; attempt++) {
        for (uint64_t i = 0; i < suspects; i++)
            take("jobs", 1, "");
        for (stamp_ms++; cacheq.wake_ms <= stamp_ms; commit())
            apply(&(struct command){.operation = COMMAND_QUEUE_WAKE});
    }
    take("jobs", LIMIT_LEASE_MS, "worker");
    printf("behind %" PRIu64 " suspects, ", suspects - 1);
    run_jobs(BATCH, 50000, true, "worker");
    queue(COMMAND_QUEUE_PURGE, "jobs");
    for (; cacheq.deleted_count > 0; commit())
        apply(&(struct command){.operation = COMMAND_QUEUE_SWEEP});
}

/* ---- a batch of jobs ---- */

static void apply_to_batch(enum command_operation operation)
{
    apply(&(struct command){operation, scope, .batch = slice_text("import:7"),
                            .then = slice_text("reports"), .seal_ms = LIMIT_QUEUE_DELAY_MS,
                            .limit_bytes = UINT64_MAX});
}

static void push_jobs(const char *batch, uint64_t count)
{
    static const char item[VALUE_BYTES] = "item";

    for (uint64_t i = 0; i < count; i++) {
        apply(&(struct command){batch[0] != '\0' ? COMMAND_QUEUE_PUSH_OPTIONS : COMMAND_QUEUE_PUSH,
                                scope, .key = slice_text("rows"), .batch = slice_text(batch),
                                .value = slice_of(item, sizeof(item)), .limit_bytes = UINT64_MAX});
        if ((i + 1) % BATCH == 0)
            commit();
    }
    commit();
}

/* Returns the seconds for all pushes, and then all pops with their acks. */
static double run_backlog(const char *batch, uint64_t count)
{
    const uint64_t start_ns = clock_thread_ns();

    push_jobs(batch, count);
    for (uint64_t i = 0; i < count; i++) {
        take("rows", 60000, "");
        ack("rows");
        if ((i + 1) % BATCH == 0)
            commit();
    }
    commit();
    const double seconds = seconds_since(start_ns);
    for (stamp_ms += QUEUE_ACKED_MS; cacheq.wake_ms <= stamp_ms; commit())
        apply(&(struct command){.operation = COMMAND_QUEUE_WAKE});
    return seconds;
}

/* Plain jobs and parts alternate, because the speed of a machine varies. */
static void run_batch(uint64_t parts)
{
    const unsigned runs = 5;
    double plain = 0, counted = 0;

    queue(COMMAND_QUEUE_NEW, "rows");
    apply_to_batch(COMMAND_BATCH_NEW);
    for (unsigned i = 0; i < runs; i++) {
        plain += run_backlog("", parts);
        counted += run_backlog("import:7", parts);
    }
    printf("%" PRIu64 " jobs: %.2f us each, as parts %.2f us, which is %.2f times as much\n", parts,
           plain * 1e6 / runs / (double)parts, counted * 1e6 / runs / (double)parts,
           counted / plain);
    push_jobs("import:7", parts);
    apply_to_batch(COMMAND_BATCH_CANCEL);
    run_wakes("cancelled parts", parts);
}

static void run_all(uint64_t entries, uint64_t items)
{
    static const unsigned batches[] = {1, 16, 128, 1024};

    apply(&(struct command){.operation = COMMAND_SESSION_OPEN});
    apply(&(struct command){.operation = COMMAND_LEVEL_RAISE, .level = INSI_LEVEL});
    if (entries == 0) {
        run_batch(items);
        return;
    }
    run_fill(entries, true);
    print_memory("cache entries with one time to live");
    run_expiry(entries);
    run_fill(entries, false);
    print_memory("cache entries with many");
    queue(COMMAND_QUEUE_NEW, "pairs");
    for (unsigned i = 0; i < sizeof(batches) / sizeof(batches[0]); i++) {
        run_sets(batches[i], entries, 300000);
        run_pairs(batches[i], 300000);
    }
    run_expiry(entries);
    run_evictions(entries);
    print_memory("evictable entries");
    run_expiry(entries);
    queue(COMMAND_QUEUE_NEW, "jobs");
    for (unsigned i = 0; i < sizeof(batches) / sizeof(batches[0]); i++) {
        run_jobs(batches[i], 200000, false, "");
        run_jobs(batches[i], 200000, true, "");
    }
    run_suspects(1);
    run_suspects(2);
    run_suspects(100001);
    run_ends(entries);
    run_long_queue(items);
    run_batch(entries / 5);
}

int main(int argc, char **argv)
{
    static const struct worker_kind kind = {.proc = PROC_CACHEQ,
                                            .map_kind = MAP_VOLATILE,
                                            .load = cacheq_load,
                                            .store = cacheq_store,
                                            .apply = cacheq_apply,
                                            .judge_part = admission_judge_part,
                                            .finish = eviction_finish,
                                            .arg = &cacheq};
    struct map *map;

    if (argc != 4) {
        fprintf(stderr, "usage: %s <folder> <cache entries> <items of the long queue>\n", argv[0]);
        return 2;
    }
    rng_init(&rng, 1);
    buf_init(&bytes, 4096);
    CHECK(map_open_writer(&map, argv[1], MAP_VOLATILE) == 0);
    CHECK(map_file(map_path, sizeof(map_path), argv[1], MAP_VOLATILE) == 0);
    CHECK(applier_open(&applier, map, &kind) == 0);
    applier.changes.retention_bytes = 8 << 20;
    run_all(strtoull(argv[2], NULL, 10), strtoull(argv[3], NULL, 10));
    applier_close(&applier);
    cacheq_free(&cacheq);
    map_close(&map);
    return path_remove_tree(argv[1]) == 0 ? 0 : 1;
}
