/* The node's disk reserve: filled when there is space, and freed piece by piece. */
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/disk_reserve.h"
#include "base/file.h"
#include "tests/unit/lib/small_disk.h"

static char path[80];
static int fd = -1;

static void disk_reserve_setup(void)
{
    small_disk_open(48);
    snprintf(path, sizeof(path), "%s/ballast", small_disk);
    fd = disk_reserve_open(path);
    cr_assert_geq(fd, 0);
}

static void disk_reserve_teardown(void)
{
    close(fd);
    small_disk_close();
}

TestSuite(disk_reserve, .init = disk_reserve_setup, .fini = disk_reserve_teardown, .timeout = 30);

Test(disk_reserve, holds_space_that_others_cannot_take)
{
    uint64_t before = small_disk_free();
    disk_reserve_fill(fd);
    cr_assert_eq(disk_reserve_held(fd), DISK_RESERVE_BYTES);
    cr_assert_eq(small_disk_free(), before - DISK_RESERVE_BYTES);
    small_disk_fill(0);
    for (unsigned pieces = DISK_RESERVE_BYTES / DISK_RESERVE_PIECE_BYTES; pieces > 0; pieces--) {
        cr_assert(disk_reserve_disk_is_full(fd));
        cr_assert(disk_reserve_give(fd, DISK_RESERVE_PIECE_BYTES));
        cr_assert_eq(small_disk_free(), DISK_RESERVE_PIECE_BYTES);
        small_disk_fill(0);
    }
    cr_assert_not(disk_reserve_give(fd, DISK_RESERVE_PIECE_BYTES), "nothing is left");
}

Test(disk_reserve, leaves_a_piece_to_those_who_needed_it)
{
    disk_reserve_fill(fd);
    small_disk_fill(0);
    cr_assert(disk_reserve_give(fd, DISK_RESERVE_PIECE_BYTES));
    disk_reserve_fill(fd);
    cr_assert_eq(disk_reserve_held(fd), DISK_RESERVE_BYTES - DISK_RESERVE_PIECE_BYTES);
    small_disk_empty();
    disk_reserve_fill(fd);
    cr_assert_eq(disk_reserve_held(fd), DISK_RESERVE_BYTES);
}

Test(disk_reserve, a_copy_with_holes_holds_nothing_until_it_is_filled)
{
    uint64_t before = small_disk_free();
    cr_assert_eq(ftruncate(fd, DISK_RESERVE_BYTES), 0); /* as cp or tar -S leave it */
    disk_reserve_fill(fd);
    cr_assert_eq(small_disk_free(), before - DISK_RESERVE_BYTES);
}

Test(disk_reserve, small_files_are_written_on_a_full_disk)
{
    char file[80];
    snprintf(file, sizeof(file), "%s/file", small_disk);
    disk_reserve_fill(fd);
    small_disk_fill(0);
    cr_assert_neq(file_replace_surely(file, slice_text("text")), 0,
                  "nobody has said where the ballast is");
    disk_reserve_use(path);
    cr_assert_eq(file_replace_surely(file, slice_text("text")), 0);
    cr_assert_eq(disk_reserve_held(fd), DISK_RESERVE_BYTES - DISK_RESERVE_CRUMB_BYTES);
}

Test(disk_reserve, helps_only_if_its_own_disk_is_full)
{
    char file[80];
    snprintf(file, sizeof(file), "%s/file", small_disk);
    disk_reserve_fill(fd);
    disk_reserve_use(path);
    errno = EACCES;
    cr_assert_not(disk_reserve_helps(file));
    errno = ENOSPC;
    cr_assert_not(disk_reserve_helps("/proc/file"));
    cr_assert_eq(disk_reserve_held(fd), DISK_RESERVE_BYTES);
    cr_assert(disk_reserve_helps(file));
    cr_assert_eq(errno, ENOSPC, "the caller looks at what failed before");
}

Test(disk_reserve, without_a_file_there_is_none)
{
    disk_reserve_use("/tmp/insi-no-such-ballast");
    errno = ENOSPC;
    cr_assert_not(disk_reserve_helps(path));
    disk_reserve_fill(-1);
    cr_assert_eq(disk_reserve_held(-1), 0);
    cr_assert_not(disk_reserve_disk_is_full(-1));
}
