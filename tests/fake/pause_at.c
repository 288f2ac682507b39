/* pause_at.c - a library to preload (LD_PRELOAD) into a command, so that a test can interrupt it
 * before any call that changes a file or sends bytes.
 *
 * The folder INSI_TEST_CALLS has a file for each function, to which a caller appends its pid. With
 * INSI_TEST_PAUSE_AT=rename:3, callers of rename wait from the third call on, until the test
 * removes that file.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PAUSE_POLL_US 2000

/* Returns the number of this call, or 0. */
static long pause_count(const char *path)
{
    const pid_t pid = getpid();
    const int fd = open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
    if (fd < 0)
        return 0;
    const off_t end = syscall(SYS_write, fd, &pid, sizeof(pid)) > 0 ? lseek(fd, 0, SEEK_CUR) : 0;
    close(fd);
    return end / (off_t)sizeof(pid);
}

static void pause_if_due(const char *function)
{
    const char *folder = getenv("INSI_TEST_CALLS"), *at = getenv("INSI_TEST_PAUSE_AT");
    const size_t len = strlen(function);
    const int cause = errno;
    char path[PATH_MAX];
    if (!folder)
        return;
    snprintf(path, sizeof(path), "%s/%s", folder, function);
    const long number = pause_count(path);
    if (at && strncmp(at, function, len) == 0 && at[len] == ':' &&
        number >= strtol(at + len + 1, NULL, 10))
        while (access(path, F_OK) == 0)
            usleep(PAUSE_POLL_US);
    errno = cause;
}

#define PAUSE_THEN(...) (pause_if_due(__func__), syscall(__VA_ARGS__))

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): the system's are reserved

ssize_t write(int fd, const void *bytes, size_t len)
{
    return PAUSE_THEN(SYS_write, fd, bytes, len);
}

ssize_t send(int fd, const void *bytes, size_t len, int flags)
{
    return PAUSE_THEN(SYS_sendto, fd, bytes, len, flags, NULL, 0);
}

int fsync(int fd)
{
    return (int)PAUSE_THEN(SYS_fsync, fd);
}

int rename(const char *from, const char *to)
{
    return (int)PAUSE_THEN(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0);
}

int unlink(const char *path)
{
    return (int)PAUSE_THEN(SYS_unlinkat, AT_FDCWD, path, 0);
}

int unlinkat(int folder, const char *path, int flags)
{
    return (int)PAUSE_THEN(SYS_unlinkat, folder, path, flags);
}

// NOLINTEND(readability-inconsistent-declaration-parameter-name)
