/* How cache, queues and events share what a node has on tmpfs. */
#include <criterion/criterion.h>

#include "base/error.h"
#include "base/node/tmpfs_budget.h"

#define MIB (1ull << 20)
#define AMPLE (1ull << 40)

static const struct tmpfs_retention defaults = {64 * MIB, 64 * MIB};

TestSuite(budget, .timeout = 60);

static struct tmpfs_budget judge(uint64_t tmpfs_mib, uint64_t free_mib, uint64_t limit_mib,
                                 uint64_t left_mib, unsigned nodes)
{
    const struct memory memory = {.limit_bytes = limit_mib * MIB, .free_bytes = left_mib * MIB};
    struct tmpfs_budget budget;

    tmpfs_budget_derive(&budget, tmpfs_mib * MIB, free_mib * MIB, &memory, nodes);
    return budget;
}

Test(budget, ends_with_the_file_system_or_with_the_memory)
{
    struct tmpfs_budget budget = judge(450, 300, 64000, 60000, 1);
    cr_assert_eq(budget.total_bytes, 450 * MIB);
    cr_assert_eq(budget.free_bytes, 300 * MIB);
    cr_assert_not(budget.lacks_memory);
    budget = judge(8000, 8000, 256, 220, 1); /* a small container with a large /dev/shm */
    cr_assert_eq(budget.total_bytes, (256 - 32 - 40) * MIB);
    cr_assert_eq(budget.free_bytes, (220 - 32) * MIB);
    cr_assert(budget.lacks_memory);
    budget = judge(8000, 8000, 128, 8, 1);
    cr_assert_eq(budget.free_bytes, 0);
}

Test(budget, is_shared_by_nodes_that_were_started_together)
{
    struct tmpfs_budget budget = judge(900, 600, 64000, 60000, 3);
    cr_assert_eq(budget.total_bytes, 300 * MIB);
    cr_assert_eq(budget.free_bytes, 200 * MIB);
    budget = judge(8000, 8000, 1024, 900, 3);
    cr_assert_eq(budget.total_bytes, (1024 - 128 - 120) * MIB / 3);
}

Test(budget, of_the_parts_fits_together_whatever_the_size)
{
    for (uint64_t mib = 16; mib < 100000; mib += mib / 5) {
        const struct tmpfs_budget budget = judge(mib, mib, 1 << 20, 1 << 20, 1);
        uint64_t cache = tmpfs_cache_bytes(&budget, &defaults);
        uint64_t parts = tmpfs_reserve_bytes(&budget) + tmpfs_events_bytes(&budget, 64 * MIB) +
                         tmpfs_changes_bytes(&budget, 64 * MIB) + cache / TMPFS_FILL_PERCENT * 100;
        cr_assert_leq(parts, budget.total_bytes, "of %lu MiB", mib);
        cr_assert_gt(cache, 0, "of %lu MiB", mib);
    }
}

Test(budget, for_the_cache_follows_from_the_sizes_and_not_from_what_is_free)
{
    const struct tmpfs_budget empty = judge(64, 64, 4000, 4000, 1), full = judge(64, 0, 4000, 0, 1);
    const struct tmpfs_budget little_memory = judge(8000, 8000, 256, 220, 1);

    cr_assert_eq(tmpfs_cache_bytes(&empty, &defaults) / MIB, 22);
    cr_assert_eq(tmpfs_cache_bytes(&full, &defaults), tmpfs_cache_bytes(&empty, &defaults));
    cr_assert_eq(tmpfs_cache_bytes(&little_memory, &defaults) / MIB, 65);
}

Test(budget, can_be_measured_only_for_a_folder_that_exists)
{
    struct tmpfs_place place;
    struct tmpfs_budget budget;

    tmpfs_budget_open(&place, "/proc/no such folder");
    cr_assert_eq(tmpfs_budget_measure(&place, &budget), E_IO);
    tmpfs_budget_open(&place, "/");
    cr_assert_eq(tmpfs_budget_measure(&place, &budget), 0);
    cr_assert_gt(budget.tmpfs_bytes, 0);
}

Test(budget, for_events_is_what_their_setting_takes_or_a_quarter)
{
    const struct tmpfs_budget large = {.total_bytes = AMPLE}, small = {.total_bytes = 64 * MIB};
    cr_assert_eq(tmpfs_events_bytes(&large, 64 * MIB), 129 * MIB);
    cr_assert_eq(tmpfs_events_bytes(&small, 64 * MIB), 16 * MIB);
    cr_assert_eq(tmpfs_max_retention_bytes(&small), 8 * MIB);
}

Test(budget, retains_the_configured_events_where_they_fit)
{
    const struct tmpfs_budget large = {.total_bytes = 1000 * MIB};
    cr_assert_eq(tmpfs_ring_bytes(&large, 64 * MIB, 0, MIB), 64 * MIB);
    cr_assert_eq(tmpfs_ring_bytes(&large, 64 * MIB, 64 * MIB, 127 * MIB), 64 * MIB);
    cr_assert_eq(tmpfs_ring_bytes(&large, 1024, 1024, 4096), 1024);
}

Test(budget, retains_the_events_that_fit_their_part_however_full_the_tmpfs_is)
{
    const struct tmpfs_budget small = {.total_bytes = 64 * MIB, .free_bytes = 0};
    cr_assert_eq(tmpfs_ring_bytes(&small, 64 * MIB, 15 * MIB, 16 * MIB), 64 * MIB, "it may grow");
    cr_assert_eq(tmpfs_ring_bytes(&small, 64 * MIB, 20 * MIB, 20 * MIB), 16 * MIB);
    cr_assert_eq(tmpfs_ring_bytes(&small, 64 * MIB, 10 * MIB, 20 * MIB), 8 * MIB,
                 "of events that take twice their bytes");
}

static uint64_t for_storage_mib(struct tmpfs_budget budget, uint64_t own_mib, uint64_t other_mib)
{
    /* With the reserve, cache, queues and events may need 32 + 129 + 8 + 500 MiB, and the
     * bodies 128 MiB of memory. */
    const struct config config = {.gateway.processes = 1,
                                  .limits.max_body_bytes = MIB,
                                  .cache.max_bytes = 300 * MIB,
                                  .events.retention_bytes = defaults.events_bytes,
                                  .watch.retention_bytes = defaults.watch_bytes};

    return tmpfs_storage_bytes(&budget, &config, own_mib * MIB, other_mib * MIB) / MIB;
}

Test(budget, leaves_storage_what_the_others_cannot_claim)
{
    cr_assert_eq(for_storage_mib(judge(64, 64, 64000, 60000, 1), 0, 0), 0);
    cr_assert_eq(for_storage_mib(judge(1000, 1000, 64000, 60000, 1), 0, 0), 331);
    cr_assert_eq(for_storage_mib(judge(1000, 600, 64000, 60000, 1), 100, 300), 331);
    cr_assert_eq(for_storage_mib(judge(1000, 100, 64000, 60000, 1), 100, 800), 200);
    cr_assert_eq(for_storage_mib(judge(1000, 700, 64000, 60000, 1), 100, 0), 131,
                 "another program");
    cr_assert_eq(for_storage_mib(judge(8000, 8000, 1024, 1000, 1), 0, 0),
                 1024 - 128 - 40 - 128 - 669);
    cr_assert_eq(for_storage_mib(judge(8000, 8000, 64000, 1400, 1), 0, 0), 1400 - 512 - 128 - 669);
    cr_assert_eq(for_storage_mib(judge(3000, 3000, 64000, 60000, 3), 0, 0), 331);
}

static uint64_t auto_mib(uint64_t memory_bytes, unsigned nodes)
{
    return tmpfs_storage_auto_bytes(&(struct tmpfs_budget){.memory_bytes = memory_bytes}, nodes) /
           MIB;
}

Test(budget, auto_is_a_third_of_the_memory_for_all_nodes_and_at_least_the_default)
{
    cr_assert_eq(auto_mib(18000ull * MIB, 1), 6000);
    cr_assert_eq(auto_mib(18000ull * MIB, 3), 2000);
    cr_assert_eq(auto_mib(2000ull * MIB, 1), 1024);
    cr_assert_eq(auto_mib(6000ull * MIB, 3), 1024);
    cr_assert_eq(auto_mib(UINT64_MAX, 1), 1024, "the memory is unknown");
}
