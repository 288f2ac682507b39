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
        uint64_t cache = room_cache_bytes(&room, &defaults);
        uint64_t parts = room_reserve_bytes(&room) + room_events_bytes(&room, 64 * MIB) +
                         room_changes_bytes(&room, 64 * MIB) + cache / ROOM_FILL_PERCENT * 100;
        cr_assert_leq(parts, room.total_bytes, "of %lu MiB", mib);
        cr_assert_gt(cache, 0, "of %lu MiB", mib);
    }
}

Test(room, for_the_cache_follows_from_the_sizes_and_not_from_what_is_free)
{
    const struct room empty = judge(64, 64, 4000, 4000, 1), full = judge(64, 0, 4000, 0, 1);
    const struct room little_memory = judge(8000, 8000, 256, 220, 1);

    cr_assert_eq(room_cache_bytes(&empty, &defaults) / MIB, 22);
    cr_assert_eq(room_cache_bytes(&full, &defaults), room_cache_bytes(&empty, &defaults));
    cr_assert_eq(room_cache_bytes(&little_memory, &defaults) / MIB, 65);
}

Test(room, is_unknown_until_it_could_be_measured)
{
    struct room_gauge missing = {0}, root = {0};

    room_open(&missing.place, "/proc/no such folder");
    cr_assert_null(room_gauge_read(&missing));
    room_open(&root.place, "/");
    cr_assert_gt(room_gauge_read(&root)->tmpfs_bytes, 0);
}

Test(room, for_events_is_what_their_setting_takes_or_a_quarter)
{
    const struct room large = {.total_bytes = ROOMY}, small = {.total_bytes = 64 * MIB};
    cr_assert_eq(room_events_bytes(&large, 64 * MIB), 129 * MIB);
    cr_assert_eq(room_events_bytes(&small, 64 * MIB), 16 * MIB);
    cr_assert_eq(room_fitting_retention_bytes(&small), 8 * MIB);
}

Test(room, retains_the_configured_events_where_they_fit)
{
    const struct room large = {.total_bytes = 1000 * MIB};
    cr_assert_eq(room_ring_bytes(&large, 64 * MIB, 0, MIB), 64 * MIB);
    cr_assert_eq(room_ring_bytes(&large, 64 * MIB, 64 * MIB, 127 * MIB), 64 * MIB);
    cr_assert_eq(room_ring_bytes(&large, 1024, 1024, 4096), 1024);
}

Test(room, retains_the_events_that_fit_their_part_however_full_the_tmpfs_is)
{
    const struct room small = {.total_bytes = 64 * MIB, .free_bytes = 0};
    cr_assert_eq(room_ring_bytes(&small, 64 * MIB, 15 * MIB, 16 * MIB), 64 * MIB, "it may grow");
    cr_assert_eq(room_ring_bytes(&small, 64 * MIB, 20 * MIB, 20 * MIB), 16 * MIB);
    cr_assert_eq(room_ring_bytes(&small, 64 * MIB, 10 * MIB, 20 * MIB), 8 * MIB,
                 "of events that take twice their bytes");
}
