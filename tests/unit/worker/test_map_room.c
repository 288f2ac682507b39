/* A map on a disk that becomes full: its worker gets the pages that it needs, or does not begin. */
#include <criterion/criterion.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/disk_reserve.h"
#include "base/error.h"
#include "procs/worker/map_room.h"
#include "procs/worker/store.h"
#include "tests/unit/lib/small_disk.h"

static char disk_reserve[80], folder[80];
static struct map *map;

static void room_setup(void)
{
    small_disk_open(48);
    snprintf(disk_reserve, sizeof(disk_reserve), "%s/ballast", small_disk);
    snprintf(folder, sizeof(folder), "%s/values", small_disk);
}

static void room_teardown(void)
{
    map_close(&map);
    small_disk_close();
}

TestSuite(map_room, .init = room_setup, .fini = room_teardown, .timeout = 60);

static void tmpfs_budget_open(void)
{
    const struct store_options options = {.folder = folder, .kind = MAP_VALUES};
    map_room_open(disk_reserve);
    cr_assert_eq(store_open(&map, &options), 0);
    if (map_is_fresh(map))
        cr_assert_eq(store_accept(folder, options.token), 0);
}

static void room_write(const char *name, size_t bytes)
{
    static uint8_t value[DISK_RESERVE_BYTES];
    MDB_txn *txn;
    memset(value, 'v', bytes);
    cr_assert_eq(map_write_begin(map, &txn), 0);
    cr_assert_eq(map_meta_put_bytes(map, txn, name, value, bytes), 0);
    cr_assert_eq(map_write_commit(map, map_applied_index(map) + 1), 0);
}

Test(map_room, a_transaction_that_finds_the_disk_full_ends_on_ballast)
{
    tmpfs_budget_open();
    cr_assert(map_room_is_there());
    small_disk_fill(0);
    room_write("large", 6u << 20);
    cr_assert(map_room_is_short());
    cr_assert_eq(map_applied_index(map), 1);
    cr_assert(map_room_is_there(), "8 MiB are left");
    cr_assert_not(map_room_is_short());
    small_disk_fill(0);
    room_write("more", 2u << 20);
    cr_assert_not(map_room_is_there());
    small_disk_empty();
    cr_assert(map_room_is_there());
    map_room_refill();
    cr_assert_eq(small_disk_free() / DISK_RESERVE_PIECE_BYTES, 5, "48 MiB without ballast and map");
}

/* The map is whole: the next process may use it, however often that has happened. */
Test(map_room, a_fault_for_want_of_room_does_not_speak_against_the_map)
{
    int status;
    tmpfs_budget_open();
    room_write("small", 100);
    map_close(&map);
    small_disk_fill(0);
    for (unsigned i = 0; i < STORE_CRASHES + 1; i++) {
        pid_t pid = fork();
        if (pid == 0) {
            for (unsigned fault = 0; fault < NSIG; fault++)
                signal((int)fault, SIG_DFL); /* the sanitizers' */
            tmpfs_budget_open();
            small_disk_fill(0);
            room_write("large", DISK_RESERVE_BYTES);
            _exit(0);
        }
        cr_assert_eq(waitpid(pid, &status, 0), pid);
        cr_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGBUS, "status %x", status);
        small_disk_fill(0);
    }
    tmpfs_budget_open();
    cr_assert_eq(map_applied_index(map), 1);
}
