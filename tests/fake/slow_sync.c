/* slow_sync.c - a library to preload (LD_PRELOAD) into a node: a disk whose syncs take longer.
 *
 * Each fsync and fdatasync first waits for the milliseconds in INSI_TEST_SYNC_MS, however much
 * there is to write. Network volumes behave like that.
 */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int slow_sync(long call, int fd)
{
    const char *ms = getenv("INSI_TEST_SYNC_MS");
    if (ms != NULL)
        usleep((useconds_t)strtoul(ms, NULL, 10) * 1000);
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
