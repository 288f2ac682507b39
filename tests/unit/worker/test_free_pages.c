/* The remedies for free pages, under drawn loads. Each seed is in the message of its failure. */
#include <criterion/criterion.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/rng.h"
#include "procs/worker/free_pages.h"

#define MIB (1ull << 20)
#define SEEDS 500
#define HOUR 3600

/* ---- the writeback ---- */

struct traffic {
    uint64_t written_bytes, burst_bytes;
};

/* Each second, commits take reused_bytes of the free pages, and change data_bytes of others. */
static struct traffic write_for_a_minute(uint64_t free_bytes, uint64_t reused_bytes,
                                         uint64_t data_bytes)
{
    struct free_pages_dirt dirt = {0};
    struct traffic traffic = {0};
    uint64_t clean_bytes = free_bytes;

    for (unsigned second = 0; second < 60; second++) {
        const uint64_t taken_bytes = MIN(clean_bytes, reused_bytes);
        clean_bytes -= taken_bytes;
        traffic.written_bytes += taken_bytes + data_bytes;
        const bool waits = free_pages_delay_writeback(&dirt, taken_bytes + data_bytes, free_bytes);
        traffic.burst_bytes = MAX(traffic.burst_bytes, dirt.bytes);
        if (!waits) {
            dirt = (struct free_pages_dirt){0};
            clean_bytes = free_bytes;
        }
    }
    return traffic;
}

Test(free_pages, a_few_that_are_reused_quickly_are_written_only_along_with_data)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        struct rng rng = {seed};
        const uint64_t free_bytes = rng_between(&rng, 1, FREE_PAGES_FEW_BYTES);
        const uint64_t data_bytes = rng_below(&rng, MIB);
        const struct traffic traffic = write_for_a_minute(
            free_bytes, rng_between(&rng, free_bytes / 2, 100 * MIB), data_bytes);
        cr_assert_leq(traffic.written_bytes, free_bytes + data_bytes * 60 * 5, "seed %u", seed);
    }
}

Test(free_pages, dirty_pages_accumulate_only_a_little_and_only_for_a_gain)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        struct rng rng = {seed};
        const uint64_t free_bytes = rng_below(&rng, MIB << rng_below(&rng, 8));
        const uint64_t reused_bytes = rng_below(&rng, free_bytes + 1);
        const uint64_t data_bytes = rng_below(&rng, MIB << rng_below(&rng, 8));
        const uint64_t second_bytes = reused_bytes + data_bytes;
        const uint64_t added_bytes =
            write_for_a_minute(free_bytes, reused_bytes, data_bytes).burst_bytes - second_bytes;
        cr_assert_leq(added_bytes, MIN(4 * second_bytes, 32 * MIB), "seed %u", seed);
        if (free_bytes > 4 * second_bytes || second_bytes > free_bytes * 5 / 4 + MIB / 2)
            cr_assert_eq(added_bytes, 0, "seed %u", seed);
    }
    cr_assert_not(free_pages_delay_writeback(&(struct free_pages_dirt){0}, 0, 0),
                  "a kernel that does not count");
}

/* ---- the compaction ---- */

struct aged_map {
    struct free_pages pages;
    struct free_pages_second load;
    uint64_t used_bytes, now_ns;
};

/* A map after a clean-up, with small writes on the disk, or with large ones in memory. */
static struct aged_map draw_map(unsigned seed)
{
    struct rng rng = {seed};
    struct aged_map map = {.used_bytes = rng_between(&rng, 200 * MIB, 2000 * MIB)};

    map.load.free_bytes = rng_between(&rng, 32 * MIB, map.used_bytes / 4);
    if (seed % 2 == 0)
        map.load.disk_commits = rng_between(&rng, 150, 3000);
    else
        map.load.search_ns = rng_between(&rng, 10, 300) * NS_PER_MS;
    return map;
}

/* Returns the seconds until a compaction, or 0 if none begins. */
static unsigned run(struct aged_map *map, uint64_t free_bytes, unsigned seconds)
{
    struct free_pages_second load = map->load;

    load.free_bytes = free_bytes;
    for (unsigned second = 1; second <= seconds; second++) {
        map->now_ns += NS_PER_S;
        free_pages_count(&map->pages, &load, map->now_ns);
        if (free_pages_are_costly(&map->pages, free_bytes, map->used_bytes)) {
            free_pages_on_compaction(&map->pages, free_bytes, map->now_ns);
            return second;
        }
    }
    return 0;
}

Test(free_pages, each_hourly_clean_up_is_compacted_within_minutes)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        struct aged_map map = draw_map(seed);
        for (unsigned hour = 0; hour < 5; hour++) {
            cr_assert_neq(run(&map, map.load.free_bytes, 600), 0, "seed %u", seed);
            cr_assert_eq(run(&map, 8 * MIB, HOUR), 0, "seed %u", seed);
        }
    }
}

Test(free_pages, one_of_the_remedies_applies_at_any_rate)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        struct rng rng = {seed};
        const uint64_t free_bytes = rng_between(&rng, 3 * MIB, 20 * MIB);
        struct aged_map map = {.used_bytes = 50 * MIB, .load.disk_commits = 1 + seed};
        const struct traffic traffic =
            write_for_a_minute(free_bytes, map.load.disk_commits * (32 << 10), 0);
        cr_assert(traffic.written_bytes == free_bytes || run(&map, free_bytes, HOUR) != 0,
                  "seed %u", seed);
    }
}

Test(free_pages, those_of_a_new_map_stay_at_any_rate)
{
    for (unsigned commits = 1; commits < 100; commits++) {
        struct aged_map map = {.used_bytes = MIB, .load.disk_commits = commits};
        cr_assert_eq(run(&map, MIB, HOUR), 0, "%u commits a second", commits);
    }
}

Test(free_pages, a_load_that_brings_them_back_is_not_compacted_in_a_loop)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        struct aged_map map = draw_map(seed);
        const unsigned first = run(&map, map.load.free_bytes, HOUR);
        unsigned last = first;
        for (unsigned round = 0; round < 4; round++) {
            cr_assert_eq(run(&map, 0, seed), 0, "seed %u", seed); /* until the next batch */
            const unsigned next = run(&map, map.load.free_bytes, 100 * HOUR);
            cr_assert_geq(next, 2 * last, "seed %u", seed);
            last = next;
        }
        cr_assert_neq(run(&map, 3 * map.load.free_bytes, first), 0, "a clean-up, seed %u", seed);
    }
}

Test(free_pages, those_that_get_used_up_or_cost_nothing_stay)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        struct aged_map map = draw_map(seed), twin = map;
        const unsigned seconds = run(&twin, map.load.free_bytes, HOUR) - 1;
        for (unsigned round = 0; round < 10; round++) {
            cr_assert_eq(run(&map, map.load.free_bytes, seconds), 0, "seed %u", seed);
            cr_assert_eq(run(&map, MIB, 1), 0, "seed %u", seed);
        }
        map.load = (struct free_pages_second){0};
        cr_assert_eq(run(&map, map.used_bytes, HOUR), 0, "seed %u", seed);
    }
}
