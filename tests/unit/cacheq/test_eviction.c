/* What is evicted from a full cache, and in which order. See test_eviction_model.c too. */
#include <inttypes.h>
#include <stdio.h>

#include "base/node/tmpfs_budget.h"
#include "base/version.h"
#include "procs/cacheq/eviction.h"
#include "shm/map/map_private.h"
#include "steering.h"
#include "tests/unit/worker/changed.h"

#define ENTRY (CACHE_ENTRY_BYTES + 2UL)          /* with one letter each in key and value */
#define BLOCK (QUEUE_ACKED_BYTES + 8 + 32 * 9UL) /* a block of 32 acks */

static void begin(void)
{
    leasing_init();
    raise_to(EVICTION_LEVEL);
}

TestSuite(eviction, .init = begin, .fini = caching_fini, .timeout = 120);

static const char filler[2000];

static int set_evictable(const char *key, uint64_t ttl_ms)
{
    struct command command = command_for(COMMAND_CACHE_SET_EVICTABLE, key);
    command.value = slice_text("v");
    command.ttl_ms = ttl_ms;
    return apply(&command);
}

/* Adds an entry of this cost, while the cache is exactly full. */
static int add_to_full(const char *key, uint64_t cost)
{
    struct command command = command_for(COMMAND_CACHE_SET, key);
    command.value = slice_of(filler, cost - CACHE_ENTRY_BYTES - strlen(key));
    command.ttl_ms = 60000;
    command.limit_bytes = cacheq.used_bytes;
    return apply(&command);
}

/* Does 32 jobs, whose acks make one block. Returns the lease of the last one. */
static struct lease_id do_jobs(const char *queue)
{
    for (unsigned i = 0; i < 32; i++)
        cr_assert_eq(push(queue, ""), 0);
    (void)take(queue, LEASE_MS, 32);
    const struct command command = settle_command(COMMAND_QUEUE_ACK, queue, leases, 32);
    cr_assert_eq(apply(&command), 0);
    return leases[31];
}

Test(eviction, expired_entries_go_first_and_watchers_can_distinguish_them)
{
    cr_assert_eq(set_evictable("a", 5000), 0);
    cr_assert_eq(set("b", "v", 1000), 0);
    const uint64_t after = last_index, limit = cacheq.used_bytes;
    now_ms += 1000;
    for (unsigned i = 0; i < 3; i++)
        cr_assert_eq(push_within("q", "", limit), 0);
    caching_commit();
    cr_assert_str_eq(changed_after(applier.map, after),
                     "8 cache b expired at 101000, 10 cache a evicted");
}

Test(eviction, a_large_write_removes_all_expired_entries_that_it_needs)
{
    static const char large[2UL * CACHE_FULL_EXPIRES * CACHE_ENTRY_BYTES];
    char key[16];
    cr_assert_eq(set_evictable("live", 5000), 0);
    for (unsigned i = 0; i < 2 * CACHE_FULL_EXPIRES; i++) {
        snprintf(key, sizeof(key), "%u", i);
        cr_assert_eq(set(key, "", 1000), 0);
    }
    now_ms += 1000;
    struct command command = command_for(COMMAND_QUEUE_PUSH, "q");
    command.value = slice_of(large, sizeof(large));
    command.limit_bytes = cacheq.used_bytes;
    cr_assert_eq(apply(&command), 0);
    cr_assert_str_eq(list("", "", 0), "live");
}

/* Such a cache is always full, so its limit must suit the tmpfs that it was derived from. */
Test(eviction, entries_with_long_keys_take_no_more_pages_than_the_limit_allows_for)
{
    const MDB_dbi databases[] = {cacheq.cache, cacheq.deadlines, cacheq.evictable};
    const uint64_t limit = 1 << 20;
    struct command command = command_for(COMMAND_CACHE_SET_EVICTABLE, "");
    char key[150] = {0};
    raise_to(LAST_WRITE_LEVEL); /* whose records are the largest */
    command.key = slice_of(key, sizeof(key));
    command.ttl_ms = 60000;
    command.limit_bytes = limit;
    for (unsigned i = 0; i < limit / sizeof(key); i++) {
        snprintf(key, sizeof(key), "%08x", i * 2654435761u); /* in no order */
        cr_assert_eq(apply(&command), 0);
    }
    uint64_t bytes = 0;
    MDB_txn *txn = begin_reading(NULL, NULL);
    for (size_t i = 0; i < sizeof(databases) / sizeof(databases[0]); i++) {
        MDB_stat stat;
        cr_assert_eq(mdb_stat(txn, databases[i], &stat), 0);
        bytes += map_stat_bytes(&stat);
    }
    end_reading();
    cr_assert_leq(bytes * TMPFS_FILL_PERCENT / 100, limit, "%" PRIu64 " bytes", bytes);
}

Test(eviction, the_block_with_the_oldest_last_ack_goes_first)
{
    cr_assert_eq(queue_new("r"), 0);
    cr_assert_eq(push("q", "early"), 0);
    cr_assert_eq(push("q", "late"), 0);
    (void)take("q", LEASE_MS, 2);
    const struct lease_id early = leases[0], late = leases[1];
    cr_assert_eq(ack("q", early), 0);
    const struct lease_id between = do_jobs("r");
    now_ms += 20000; /* moves the timer of the block */
    cr_assert_eq(ack("q", late), 0);
    cr_assert_eq(add_to_full("k", ENTRY), 0);
    cr_assert_eq(ack("r", between), E_NOT_FOUND);
    cr_assert_eq(ack("q", early), 0);
    cr_assert_eq(count(cacheq.timers), 1);

    now_ms += QUEUE_ACKED_MS - 1;
    (void)wake();
    cr_assert_eq(ack("q", late), 0);
    now_ms += 10000;
    (void)wake();
    cr_assert_eq(count(cacheq.timers) + count(cacheq.acked) + count(cacheq.acked_order), 0);
    cr_assert_eq(cacheq.acked_bytes, 0);
}

Test(eviction, acks_keep_their_part_as_long_as_entries_can_give_way)
{
    const struct lease_id first = do_jobs("q"), second = do_jobs("q");
    cr_assert_eq(set_evictable("a", 5000), 0);
    while (cacheq.used_bytes < EVICTION_ACKS_PART * BLOCK)
        cr_assert_eq(push("q", ""), 0);
    cr_assert_eq(add_to_full("x", BLOCK), 0);
    cr_assert(ack("q", first) == E_NOT_FOUND && get("a") != NULL);
    cr_assert_eq(add_to_full("y", ENTRY + BLOCK + 1), E_STORAGE_FULL);
    cr_assert_eq(add_to_full("y", ENTRY), 0);
    cr_assert(ack("q", second) == 0 && get("a") == NULL);
    cr_assert_eq(add_to_full("z", ENTRY), 0);
    cr_assert_eq(ack("q", second), E_NOT_FOUND);
}

/* No limit can refuse any command of these jobs. */
Test(eviction, acks_of_jobs_that_go_to_waiting_pops_stay_within_the_limit)
{
    const uint64_t limit = 4 * BLOCK;
    for (unsigned i = 0; i < 500; i++) {
        const uint64_t sequence = wait_to_take(SESSION_A, "q", 1000, LEASE_MS);
        cr_assert_eq(push_within("q", "x", limit), 0);
        cr_assert_str_eq(given(), "x/1");
        answered(SESSION_A, sequence);
        cr_assert_eq(ack("q", leases[0]), 0);
        cr_assert_leq(cacheq.used_bytes, limit);
    }
    cr_assert_eq(ack("q", leases[0]), 0);
}

Test(eviction, acks_of_a_deleted_queue_give_way_while_it_is_swept)
{
    for (unsigned i = 0; i < SWEEP_STEP_PARTS / 32 - 1; i++)
        (void)do_jobs("q");
    for (unsigned i = 0; i < SWEEP_STEP_PARTS - 5; i++) /* the first step takes five timers, too */
        cr_assert_eq(push("q", ""), 0);
    cr_assert_eq(queue_delete("q"), 0);
    cr_assert_eq(count(cacheq.timers) + 5, count(cacheq.acked));
    cr_assert_eq(add_to_full("k", 2 * BLOCK), 0);
    sweep_all();
    cr_assert_eq(cacheq.used_bytes, 2 * BLOCK);
    cr_assert_eq(cacheq.acked_bytes + count(cacheq.acked_order), 0);
}

Test(eviction, acks_from_below_the_level_keep_their_time)
{
    caching_fini();
    leasing_init();
    raise_to(EVICTION_LEVEL - 1);
    cr_assert_eq(push("q", "old"), 0);
    cr_assert_eq(push("q", "new"), 0);
    (void)take("q", LEASE_MS, 2);
    cr_assert_eq(ack("q", leases[0]), 0);
    cr_assert_eq(set_evictable("a", 1000), E_BAD_COMMAND);
    raise_to(EVICTION_LEVEL);
    now_ms += 20000;
    cr_assert_eq(ack("q", leases[1]), 0);
    cr_assert_eq(add_to_full("k", ENTRY), E_STORAGE_FULL);
    now_ms += 2UL * QUEUE_ACKED_MS;
    (void)wake();
    cr_assert_eq(count(cacheq.timers) + count(cacheq.acked), 0);
}

Test(eviction, items_from_below_level_3_keep_their_cost_when_they_move)
{
    caching_fini();
    leasing_init();
    const uint64_t empty = cacheq.used_bytes;
    cr_assert_eq(push_later("q", "due at level 3", 1000), 0);
    cr_assert_eq(push_later("q", "due at level 4", 2000), 0);
    const uint64_t fitted = cacheq.used_bytes;
    for (uint64_t level = EVICTION_LEVEL - 1; level <= EVICTION_LEVEL; level++) {
        raise_to(level);
        now_ms += 1000;
        cr_assert_eq(wake(), 1);
        cr_assert_eq(cacheq.used_bytes, fitted + QUEUE_JOB_BYTES);
    }
    caching_commit();
    caching_restart();
    cr_assert_str_eq(take("q", LEASE_MS, 2), "due at level 3/1,due at level 4/1");
    cr_assert_eq(nack("q", leases[1], 0), 0);
    cr_assert_eq(ack("q", leases[0]), 0);
    cr_assert_eq(pop("q"), 0);
    cr_assert_eq(cacheq.used_bytes, empty + cacheq.acked_bytes);
}

Test(eviction, entries_of_level_4_go_first_by_deadline_and_later_ones_by_their_last_write)
{
    static const char *const left[] = {"1,a,c,d,e", "1,2,c,d,e", "1,2,3,c,d", "1,2,3,4,c"};
    cr_assert(set_evictable("a", 9000) == 0 && set_evictable("b", 8000) == 0);
    cr_assert_eq(set_evictable("c", 7000), 0);
    raise_to(LAST_WRITE_LEVEL);
    cr_assert(set_evictable("e", 3000) == 0 && set_evictable("d", 2000) == 0);
    caching_move();
    cr_assert_eq(set_evictable("c", 1000), 0);
    for (unsigned i = 0; i < 4; i++) {
        cr_assert_eq(add_to_full((char[]){(char)('1' + i), '\0'}, ENTRY), 0);
        cr_assert_str_eq(list("", "", 0), left[i]);
    }
}
