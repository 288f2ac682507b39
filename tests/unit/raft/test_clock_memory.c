/* The file log/clock: what a node remembers of cluster time. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "procs/raft/clock/clock_memory.h"

static char folder[64], path[96];
static struct loop *loop;
static struct clock_memory memory;

static void on_turn(void *)
{
    if (!memory.is_storing)
        loop_stop(loop);
}

static void start(void)
{
    snprintf(folder, sizeof(folder), "/tmp/insi-clock-XXXXXX");
    cr_assert_not_null(mkdtemp(folder));
    snprintf(path, sizeof(path), "%s/clock", folder);
    loop = loop_new();
    cr_assert_eq(loop_add_runner(loop, on_turn, NULL), 0);
    clock_memory_open(&memory, folder, loop);
}

static void stop(void)
{
    clock_memory_close(&memory);
    loop_free(&loop);
    path_remove_tree(folder);
}

TestSuite(clock_file, .init = start, .fini = stop, .timeout = 60);

/* Stores the offset, and waits for the helper. False: there was nothing to store. */
static bool keep(int64_t offset_ms)
{
    clock_memory_keep(&memory, offset_ms);
    bool is_storing = memory.is_storing;
    if (is_storing)
        loop_run(loop);
    return is_storing;
}

static int64_t stored_ms(void)
{
    struct clock_record record;
    clock_record_load(&record, path);
    return record.boot_id[0] ? record.boot_offset_ms : -1;
}

Test(clock_file, small_changes_are_not_worth_a_write)
{
    cr_assert(keep(1000000));
    cr_assert_eq(stored_ms(), 1000000);
    cr_assert_not(keep(1000000 + CLOCK_MEMORY_TOLERANCE_MS / 2));
    cr_assert(keep(1000000 + 2 * CLOCK_MEMORY_STEP_MS));
    cr_assert_eq(stored_ms(), 1000000 + 2 * CLOCK_MEMORY_STEP_MS);
}

Test(clock_file, what_could_not_be_stored_is_tried_again_after_a_while)
{
    cr_assert_eq(mkdir(path, 0700), 0); /* no file can take its place */
    cr_assert(keep(1000000));
    cr_assert_eq(rmdir(path), 0);
    cr_assert_not(keep(1000000), "not at once");
    memory.stored_ms -= CLOCK_MEMORY_PAUSE_MS;
    cr_assert(keep(1000000));
    cr_assert_eq(stored_ms(), 1000000);
    memory.stored_ms -= CLOCK_MEMORY_PAUSE_MS;
    cr_assert_not(keep(1000000));
}

Test(clock_file, is_stored_even_if_the_process_stops_at_once)
{
    for (int64_t step = 1; step <= 20; step++) {
        clock_memory_keep(&memory, 2 * step * CLOCK_MEMORY_STEP_MS);
        clock_memory_close(&memory);
        cr_assert_eq(stored_ms(), 2 * step * CLOCK_MEMORY_STEP_MS);
        clock_memory_open(&memory, folder, loop);
    }
}
