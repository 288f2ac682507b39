/* slow_sync.c - a library to preload (LD_PRELOAD) into a node: a disk whose syncs take longer.
 *
 * Each fsync and fdatasync first waits for the milliseconds in INSI_TEST_SYNC_MS, however much
 * there is to write. Network volumes behave like that. It also waits while the file exists that
 * INSI_TEST_SYNC_HANGS names.
 *
 * Each read of a prefetch (shm/records/map_prefetch.h) waits for those in INSI_TEST_PREFETCH_MS.
 */
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static void slow_down(const char *variable)
{
    const char *ms = getenv(variable);
    if (ms != NULL)
        usleep((useconds_t)strtoul(ms, NULL, 10) * 1000);
}

static int slow_sync(long call, int fd)
{
    const char *hangs = getenv("INSI_TEST_SYNC_HANGS");
    while (hangs != NULL && access(hangs, F_OK) == 0)
        usleep(10000);
    slow_down("INSI_TEST_SYNC_MS");
    return (int)syscall(call, fd);
}

int fsync(int fd)
{
    return slow_sync(SYS_fsync, fd);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): the system's is __fildes */
int fdatasync(int fd)
{
    return slow_sync(SYS_fdatasync, fd);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): the system's is __fp */
ssize_t preadv2(int fd, const struct iovec *parts, int count, off_t at, int flags)
{
    slow_down("INSI_TEST_PREFETCH_MS");
    return syscall(SYS_preadv2, fd, parts, count, at, 0L, flags);
}
