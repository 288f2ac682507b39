/* small_disk.c - mounts and fills a small private file system. */
#include "tests/unit/lib/small_disk.h"

#include <criterion/criterion.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/os/path.h"

char small_disk[64];
static int small_disk_filler = -1;

void small_disk_open(unsigned mib)
{
    char size[32], path[80];
    snprintf(size, sizeof(size), "size=%um", mib);
    snprintf(small_disk, sizeof(small_disk), "/tmp/insi-small-disk-XXXXXX");
    cr_assert_not_null(mkdtemp(small_disk));
    if (geteuid() != 0 || unshare(CLONE_NEWNS) != 0 ||
        mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        mount("none", small_disk, "tmpfs", 0, size) != 0) {
        rmdir(small_disk);
        small_disk[0] = '\0';
        cr_skip_test("needs root and mount namespaces");
    }
    snprintf(path, sizeof(path), "%s/filler", small_disk);
    small_disk_filler = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    cr_assert_geq(small_disk_filler, 0);
}

void small_disk_close(void)
{
    if (small_disk[0] == '\0')
        return;
    close(small_disk_filler);
    umount2(small_disk, MNT_DETACH);
    rmdir(small_disk);
}

uint64_t small_disk_free(void)
{
    uint64_t free_bytes = 0;
    cr_assert_eq(path_space(small_disk, &free_bytes, NULL), 0);
    return free_bytes;
}

void small_disk_fill(uint64_t leave_bytes)
{
    struct stat status;
    uint64_t free_bytes = small_disk_free();
    cr_assert_eq(fstat(small_disk_filler, &status), 0);
    if (free_bytes > leave_bytes)
        cr_assert_eq(
            posix_fallocate(small_disk_filler, status.st_size, (off_t)(free_bytes - leave_bytes)),
            0);
}

void small_disk_empty(void)
{
    cr_assert_eq(ftruncate(small_disk_filler, 0), 0);
}
