/* test_load.c - how busy a node is. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/os/file.h"
#include "base/os/memory.h"
#include "shm/pages/load.h"

static struct node_paths paths;

static void begin(void)
{
    strcpy(paths.volatile_map, "/tmp/insi-load-XXXXXX");
    cr_assert_not_null(mkdtemp(paths.volatile_map));
    snprintf(paths.events_map, sizeof(paths.events_map), "%s/events", paths.volatile_map);
    cr_assert_eq(path_make_folder(paths.events_map), 0);
}

static void end(void)
{
    cr_assert_eq(path_remove_tree(paths.volatile_map), 0);
}

TestSuite(load, .init = begin, .fini = end);

static void put(const char *folder, size_t bytes)
{
    char path[PATH_BYTES + 16];
    char *text = malloc(bytes);
    cr_assert_not_null(text);
    memset(text, 'x', bytes);
    snprintf(path, sizeof(path), "%s/file", folder);
    cr_assert_eq(file_replace(path, slice_of(text, bytes)), 0);
    free(text);
}

Test(load, memory_is_that_of_processes_and_of_files_on_tmpfs)
{
    const uint64_t mib = 1 << 20;
    struct load idle, load;
    load_measure(&idle, metrics_page(), &paths);
    cr_assert_eq(idle.memory_bytes, 0);
    cr_assert_eq(idle.reads.per_second, 0);
    cr_assert_eq(idle.reads.p50_us, LOAD_UNKNOWN);
    put(paths.volatile_map, 3 * mib);
    put(paths.events_map, 2 * mib);
    metric_put(&metrics->pid, (uint64_t)getpid());
    load_measure(&load, metrics_page(), &paths);
    uint64_t own = memory_of_process((uint64_t)getpid());
    cr_assert(own > 0 && load.memory_bytes > 5 * mib + own / 2);
    cr_assert_lt(load.memory_bytes, 6 * mib + own * 2);
}

Test(load, reads_and_writes_are_distinguished)
{
    struct load load;
    uint64_t counted_ns;
    do { /* again if the machine stood still until these answers were too old */
        counted_ns = clock_boot_ns() - NS_PER_S;
        for (unsigned i = 0; i < 10 * RECENT_SECONDS; i++)
            metrics_count_recent(RECENT_READS, counted_ns, 100000);
        for (unsigned i = 0; i < 3 * RECENT_SECONDS; i++)
            metrics_count_recent(RECENT_WRITES, counted_ns, 5000000);
        load_measure(&load, metrics_page(), &paths);
    } while (clock_boot_ns() / NS_PER_S - counted_ns / NS_PER_S > RECENT_SECONDS);
    cr_assert_eq(load.reads.per_second, 10);
    cr_assert_eq(load.writes.per_second, 3);
    cr_assert(load.reads.p50_us > 100 && load.reads.p99_us <= 125);
    cr_assert(load.writes.p50_us > 5000 && load.writes.p99_us <= 6250);
}
