/* A map on a disk that becomes full: its worker gets the pages that it needs, or does not begin. */
#include <criterion/criterion.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/error.h"
#include "base/os/ballast.h"
#include "procs/worker/store/map_reserve.h"
#include "procs/worker/store/store.h"
#include "tests/unit/lib/small_disk.h"

static char ballast[80], folder[80];
static struct map *map;

static void disk_setup(void)
{
    small_disk_open(48);
    snprintf(ballast, sizeof(ballast), "%s/ballast", small_disk);
    snprintf(folder, sizeof(folder), "%s/values", small_disk);
}

static void disk_teardown(void)
{
    map_close(&map);
    small_disk_close();
}

TestSuite(map_reserve, .init = disk_setup, .fini = disk_teardown, .timeout = 60);

static void open_map(void)
{
    const struct store_options options = {.folder = folder, .kind = MAP_VALUES};
    map_reserve_open(ballast);
    cr_assert_eq(store_open(&map, &options), 0);
    if (map_is_fresh(map))
        cr_assert_eq(store_accept(folder, options.token), 0);
}

static void write_record(const char *name, size_t bytes)
{
    static uint8_t value[BALLAST_BYTES];
    MDB_txn *txn;
    memset(value, 'v', bytes);
    cr_assert_eq(map_write_begin(map, &txn), 0);
    cr_assert_eq(map_meta_put_bytes(map, txn, name, value, bytes), 0);
    cr_assert_eq(map_write_commit(map, map_applied_index(map) + 1), 0);
}

Test(map_reserve, a_transaction_that_finds_the_disk_full_ends_on_ballast)
{
    open_map();
    cr_assert(map_reserve_has_space());
    small_disk_fill(0);
    write_record("large", 6u << 20);
    cr_assert(map_reserve_was_used());
    cr_assert_eq(map_applied_index(map), 1);
    cr_assert(map_reserve_has_space(), "more than 8 MiB are left");
    cr_assert_leq(small_disk_free(), BALLAST_CRUMB_BYTES, "little is left for others to take");
    cr_assert_not(map_reserve_was_used());
    small_disk_fill(0);
    write_record("more", 2u << 20);
    cr_assert_not(map_reserve_has_space());
    small_disk_empty();
    cr_assert(map_reserve_has_space());
    map_reserve_refill();
    cr_assert_eq(small_disk_free() / BALLAST_PIECE_BYTES, 5, "48 MiB without ballast and map");
}

Test(map_reserve, a_new_map_gets_what_the_reserve_can_spare)
{
    const uint64_t mib = 1u << 20;
    map_reserve_open(ballast);
    small_disk_fill(10 * mib);
    map_reserve_make_space(9 * mib);
    cr_assert_eq(small_disk_free(), 10 * mib, "nothing is needed");
    map_reserve_make_space(18 * mib + 1);
    cr_assert_eq(small_disk_free(), 10 * mib, "it would not be enough");
    map_reserve_make_space(12 * mib);
    cr_assert_eq(small_disk_free(), 12 * mib + BALLAST_CRUMB_BYTES);
    map_reserve_make_space(18 * mib);
    cr_assert_eq(small_disk_free(), 18 * mib, "a transaction can still begin");
    map_reserve_open(ballast);
    cr_assert_eq(small_disk_free(), 18 * mib, "the space is not taken back");
}

/* The map is whole: the next process may use it, however often that has happened. */
Test(map_reserve, a_fault_for_lack_of_space_does_not_count_against_the_map)
{
    int status;
    open_map();
    write_record("small", 100);
    map_close(&map);
    small_disk_fill(0);
    for (unsigned i = 0; i < STORE_CRASHES + 1; i++) {
        pid_t pid = fork();
        if (pid == 0) {
            for (unsigned fault = 0; fault < NSIG; fault++)
                signal((int)fault, SIG_DFL); /* the sanitizers' */
            open_map();
            small_disk_fill(0);
            write_record("large", BALLAST_BYTES);
            _exit(0);
        }
        cr_assert_eq(waitpid(pid, &status, 0), pid);
        cr_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGBUS, "status %x", status);
        small_disk_fill(0);
    }
    open_map();
    cr_assert_eq(map_applied_index(map), 1);
}
