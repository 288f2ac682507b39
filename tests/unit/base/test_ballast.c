/* The node's ballast: filled when there is space, and freed piece by piece. */
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/os/ballast.h"
#include "base/os/file.h"
#include "tests/unit/lib/small_disk.h"

static char path[80];
static int fd = -1;

static void ballast_setup(void)
{
    small_disk_open(48);
    snprintf(path, sizeof(path), "%s/ballast", small_disk);
    fd = ballast_open(path);
    cr_assert_geq(fd, 0);
}

static void ballast_teardown(void)
{
    close(fd);
    small_disk_close();
}

TestSuite(ballast, .init = ballast_setup, .fini = ballast_teardown, .timeout = 30);

Test(ballast, holds_space_that_others_cannot_take)
{
    uint64_t before = small_disk_free();
    ballast_fill(fd);
    cr_assert_eq(ballast_held(fd), BALLAST_BYTES);
    cr_assert_eq(small_disk_free(), before - BALLAST_BYTES);
    small_disk_fill(0);
    for (unsigned pieces = BALLAST_BYTES / BALLAST_PIECE_BYTES; pieces > 0; pieces--) {
        cr_assert(ballast_disk_is_full(fd));
        cr_assert(ballast_give(fd, BALLAST_PIECE_BYTES));
        cr_assert_eq(small_disk_free(), BALLAST_PIECE_BYTES);
        small_disk_fill(0);
    }
    cr_assert_not(ballast_give(fd, BALLAST_PIECE_BYTES), "nothing is left");
}

Test(ballast, leaves_a_piece_to_those_who_needed_it)
{
    ballast_fill(fd);
    small_disk_fill(0);
    cr_assert(ballast_give(fd, BALLAST_PIECE_BYTES));
    ballast_fill(fd);
    cr_assert_eq(ballast_held(fd), BALLAST_BYTES - BALLAST_PIECE_BYTES);
    small_disk_empty();
    ballast_fill(fd);
    cr_assert_eq(ballast_held(fd), BALLAST_BYTES);
}

Test(ballast, a_copy_with_holes_holds_nothing_until_it_is_filled)
{
    uint64_t before = small_disk_free();
    cr_assert_eq(ftruncate(fd, BALLAST_BYTES), 0); /* as cp or tar -S leave it */
    ballast_fill(fd);
    cr_assert_eq(small_disk_free(), before - BALLAST_BYTES);
}

Test(ballast, small_files_are_written_on_a_full_disk)
{
    char file[80];
    snprintf(file, sizeof(file), "%s/file", small_disk);
    ballast_fill(fd);
    small_disk_fill(0);
    cr_assert_neq(file_replace_surely(file, slice_text("text")), 0,
                  "nobody has said where the ballast is");
    ballast_use(path);
    cr_assert_eq(file_replace_surely(file, slice_text("text")), 0);
    cr_assert_eq(ballast_held(fd), BALLAST_BYTES - BALLAST_CRUMB_BYTES);
}

Test(ballast, helps_only_if_its_own_disk_is_full)
{
    char file[80];
    snprintf(file, sizeof(file), "%s/file", small_disk);
    ballast_fill(fd);
    ballast_use(path);
    errno = EACCES;
    cr_assert_not(ballast_helps(file));
    errno = ENOSPC;
    cr_assert_not(ballast_helps("/proc/file"));
    cr_assert_eq(ballast_held(fd), BALLAST_BYTES);
    cr_assert(ballast_helps(file));
    cr_assert_eq(errno, ENOSPC, "the caller looks at what failed before");
}

Test(ballast, without_a_file_there_is_none)
{
    ballast_use("/tmp/insi-no-such-ballast");
    errno = ENOSPC;
    cr_assert_not(ballast_helps(path));
    ballast_fill(-1);
    cr_assert_eq(ballast_held(-1), 0);
    cr_assert_not(ballast_disk_is_full(-1));
}
