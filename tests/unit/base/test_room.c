/* How cache, queues and events share what a node has on tmpfs. */
#include <criterion/criterion.h>

#include "base/room.h"

#define MIB (1ull << 20)
#define ROOMY (1ull << 40)

static const struct room_retention defaults = {64 * MIB, 64 * MIB};

TestSuite(room, .timeout = 60);

static struct room judge(uint64_t tmpfs_mib, uint64_t free_mib, uint64_t limit_mib,
                         uint64_t left_mib, unsigned nodes)
{
    const struct memory memory = {.limit_bytes = limit_mib * MIB, .free_bytes = left_mib * MIB};
    struct room room;

    room_judge(&room, tmpfs_mib * MIB, free_mib * MIB, &memory, nodes);
    return room;
}

/* A node whose tmpfs has this size and holds nothing else, with so much in its maps. */
static uint64_t limit_of(uint64_t tmpfs_mib, uint64_t counted_mib, uint64_t volatile_mib,
                         uint64_t events_mib)
{
    const struct room_use use = {counted_mib * MIB, volatile_mib * MIB,
                                 .events_file_bytes = events_mib * MIB};
    const struct room room =
        judge(tmpfs_mib, tmpfs_mib - volatile_mib - events_mib, 1 << 20, 1 << 20, 1);

    return room_cache_bytes(&room, &use, &defaults) / MIB;
}

Test(room, ends_with_the_file_system_or_with_the_memory)
{
    struct room room = judge(450, 300, 64000, 60000, 1);
    cr_assert_eq(room.total_bytes, 450 * MIB);
    cr_assert_eq(room.free_bytes, 300 * MIB);
    cr_assert_not(room.lacks_memory);
    room = judge(8000, 8000, 256, 220, 1); /* a small container with a large /dev/shm */
    cr_assert_eq(room.total_bytes, (256 - 32 - 40) * MIB);
    cr_assert_eq(room.free_bytes, (220 - 32) * MIB);
    cr_assert(room.lacks_memory);
    room = judge(8000, 8000, 128, 8, 1);
    cr_assert_eq(room.free_bytes, 0);
}

Test(room, is_shared_by_nodes_that_were_started_together)
{
    struct room room = judge(900, 600, 64000, 60000, 3);
    cr_assert_eq(room.total_bytes, 300 * MIB);
    cr_assert_eq(room.free_bytes, 200 * MIB);
    room = judge(8000, 8000, 1024, 900, 3);
    cr_assert_eq(room.total_bytes, (1024 - 128 - 120) * MIB / 3);
}

Test(room, of_the_parts_fits_together_whatever_the_size)
{
    for (uint64_t mib = 16; mib < 100000; mib += mib / 5) {
        const struct room room = judge(mib, mib, 1 << 20, 1 << 20, 1);
        const struct room_use empty = {0};
        uint64_t cache = room_cache_bytes(&room, &empty, &defaults);
        uint64_t parts = room_reserve_bytes(&room) + room_events_bytes(&room, 64 * MIB) +
                         room_changes_bytes(&room, 64 * MIB) + cache / ROOM_FILL_PERCENT * 100;
        cr_assert_leq(parts, room.total_bytes, "of %lu MiB", mib);
        cr_assert_gt(cache, 0, "of %lu MiB", mib);
        cr_assert_eq(cache, room_fitting_cache_bytes(&room, &defaults));
    }
}

Test(room, for_the_cache_does_not_depend_on_how_full_the_maps_are)
{
    uint64_t empty = limit_of(450, 0, 0, 0);
    cr_assert_gt(empty, 150);
    cr_assert_lt(empty, 200);
    cr_assert_eq(limit_of(450, 100, 130, 0), empty);
    cr_assert_eq(limit_of(450, 100, 130, 100), empty);
}

Test(room, that_values_fill_badly_ends_before_the_file_system)
{
    cr_assert_lt(limit_of(450, 100, 200, 100), limit_of(450, 120, 200, 100));
    cr_assert_eq(limit_of(450, 150, 310, 112), 150, "no more room: what counts now may stay");
    cr_assert_eq(limit_of(450, 400, 310, 112), 400);
}

Test(room, that_items_may_grow_into_is_not_given_away)
{
    const struct room room = judge(450, 220, 1 << 20, 1 << 20, 1); /* 167 MiB are spare */
    struct room_use use = {100 * MIB, 130 * MIB, .events_file_bytes = 100 * MIB};
    const uint64_t plain = room_cache_bytes(&room, &use, &defaults);

    use.growth_bytes = 20 * MIB;
    cr_assert_eq(room_cache_bytes(&room, &use, &defaults), plain, "the pages have that to spare");
    use.growth_bytes = 170 * MIB;
    cr_assert_eq(room_cache_bytes(&room, &use, &defaults), use.counted_bytes);
    use.free_page_bytes = 20 * MIB;
    cr_assert_eq(room_cache_bytes(&room, &use, &defaults) / MIB, 110);
}

Test(room, is_short_when_the_reserve_is_half_gone)
{
    cr_assert_not(room_is_short(&(struct room){.total_bytes = 450 * MIB, .free_bytes = 20 * MIB}));
    cr_assert(room_is_short(&(struct room){.total_bytes = 450 * MIB, .free_bytes = 15 * MIB}));
    cr_assert_not(room_is_short(&(struct room){.total_bytes = 16 * MIB, .free_bytes = 5 * MIB}));
    cr_assert(room_is_short(&(struct room){.total_bytes = 16 * MIB, .free_bytes = 3 * MIB}));
}

Test(room, for_events_is_what_their_setting_takes_or_a_quarter)
{
    const struct room large = {.total_bytes = ROOMY}, small = {.total_bytes = 64 * MIB};
    cr_assert_eq(room_events_bytes(&large, 64 * MIB), 129 * MIB);
    cr_assert_eq(room_events_bytes(&small, 64 * MIB), 16 * MIB);
    cr_assert_eq(room_fitting_retention_bytes(&small), 8 * MIB);
}
