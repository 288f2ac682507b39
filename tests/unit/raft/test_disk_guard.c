/* Writes are refused before the disk is full, and taken again when there is space. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/raft/space/disk_guard.h"

#define MIB (1ull << 20)

static struct disk_space space;
static unsigned measurements;
static int measure_error;
static struct disk_guard guard;

static int guard_measure(const char *, struct disk_space *out)
{
    measurements++;
    *out = space;
    return measure_error;
}

static void guard_ignore_line(enum log_level, const char *, void *)
{
}

static void guard_setup(void)
{
    log_set_hook(guard_ignore_line, NULL);
    disk_guard_init(&guard, "/tmp");
    guard.measure = guard_measure;
    space = (struct disk_space){1024 * MIB, 500 * MIB};
}

TestSuite(disk_guard, .init = guard_setup);

/* The guard's state after it has measured this much free space. */
static enum disk_state guard_find(uint64_t free_bytes)
{
    static uint64_t now_ns;
    space.free_bytes = free_bytes;
    return disk_guard_state(&guard, now_ns += NS_PER_S, 100);
}

Test(disk_guard, measures_a_real_file_system)
{
    disk_guard_init(&guard, "/tmp");
    disk_guard_state(&guard, 1, 1);
    cr_assert(guard.measured);
}

static bool guard_free_space(void *arg)
{
    unsigned *calls = arg;
    return ++*calls == 1;
}

Test(disk_guard, nothing_is_refused_while_space_is_being_freed)
{
    unsigned calls = 0;
    guard.free_space = guard_free_space;
    guard.arg = &calls;
    cr_assert_eq(guard_find(500 * MIB), DISK_HAS_SPACE);
    cr_assert_eq(calls, 0);
    cr_assert_eq(guard_find(0), DISK_HAS_SPACE);
    cr_assert_eq(guard_find(0), DISK_FULL, "it has not helped");
}

Test(disk_guard, two_floors_lead_down_and_back)
{
    cr_assert_eq(guard_find(500 * MIB), DISK_HAS_SPACE);
    cr_assert_eq(guard_find(64 * MIB), DISK_HAS_SPACE);
    cr_assert_eq(guard_find(64 * MIB - 1), DISK_NEARLY_FULL);
    cr_assert_eq(guard_find(64 * MIB), DISK_NEARLY_FULL, "it must not flutter");
    cr_assert_eq(guard_find(72 * MIB), DISK_HAS_SPACE);
    cr_assert_eq(guard_find(GUARD_LAST_BYTES), DISK_NEARLY_FULL);
    cr_assert_eq(guard_find(GUARD_LAST_BYTES - 1), DISK_FULL);
    cr_assert_eq(guard_find(GUARD_LAST_BYTES), DISK_FULL, "it must not flutter");
    cr_assert_eq(guard_find(GUARD_LAST_BYTES * 9 / 8), DISK_NEARLY_FULL);
    cr_assert_eq(guard_find(0), DISK_FULL);
    cr_assert_eq(guard_find(500 * MIB), DISK_HAS_SPACE);
    cr_assert_eq(guard_find(0), DISK_FULL);
}

Test(disk_guard, the_first_floor_grows_with_the_file_system_up_to_a_limit)
{
    space.total_bytes = 2048 * MIB;
    cr_assert_eq(guard_find(128 * MIB), DISK_HAS_SPACE);
    cr_assert_eq(guard_find(127 * MIB), DISK_NEARLY_FULL);
    guard_setup();
    space.total_bytes = 1048576 * MIB;
    cr_assert_eq(guard_find(256 * MIB), DISK_HAS_SPACE);
    cr_assert_eq(guard_find(255 * MIB), DISK_NEARLY_FULL);
}

static struct disk_needs guard_needs(void *arg)
{
    return *(struct disk_needs *)arg;
}

Test(disk_guard, the_space_of_the_next_snapshot_is_not_for_others)
{
    struct disk_needs needs = {.next_bytes = 100 * MIB};
    guard.needs = guard_needs;
    guard.arg = &needs;
    cr_assert_eq(guard_find(164 * MIB), DISK_HAS_SPACE);
    cr_assert_eq(guard_find(163 * MIB), DISK_NEARLY_FULL);
    cr_assert_eq(guard_find(50 * MIB), DISK_NEARLY_FULL, "deletes may have it");
    needs.aside_bytes = 40 * MIB;
    cr_assert_eq(guard_find(50 * MIB), DISK_FULL);
    cr_assert_eq(guard.free_bytes, 10 * MIB);
    needs = (struct disk_needs){0};
    cr_assert_eq(guard_find(500 * MIB), DISK_HAS_SPACE);
    needs.lacks_snapshot = true;
    cr_assert_eq(guard_find(500 * MIB), DISK_NEARLY_FULL);
}

Test(disk_guard, data_must_fit_into_the_map_although_the_disk_has_space)
{
    setenv("INSI_TEST_MAP_BYTES", "838860800", 1);
    guard_setup();
    guard.data_bytes = 700 * MIB;
    cr_assert_eq(guard_find(500 * MIB), DISK_HAS_SPACE);
    guard.data_bytes++;
    cr_assert_eq(guard_find(500 * MIB), DISK_NEARLY_FULL);
    guard.data_bytes = 600 * MIB;
    cr_assert_eq(guard_find(500 * MIB), DISK_HAS_SPACE);
}

Test(disk_guard, measures_seldom)
{
    measurements = 0;
    for (uint64_t i = 0; i < 1000; i++)
        disk_guard_state(&guard, NS_PER_S + i * 1000000, 100); /* a second in all */
    cr_assert_leq(measurements, 11);
    measurements = 0;
    for (uint64_t i = 0; i < 100; i++)
        disk_guard_state(&guard, 3 * NS_PER_S + i, 1 << 20); /* 100 MiB at once */
    cr_assert_geq(measurements, 25);
    cr_assert_leq(measurements, 27);
}

Test(disk_guard, stays_as_it_is_when_it_cannot_measure)
{
    measure_error = E_IO;
    cr_assert_eq(guard_find(0), DISK_HAS_SPACE);
    measure_error = 0;
    cr_assert_eq(guard_find(0), DISK_FULL);
    measure_error = E_IO;
    cr_assert_eq(guard_find(900 * MIB), DISK_FULL);
}
