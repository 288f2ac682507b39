/* bad_reads.c - a library to preload (LD_PRELOAD) into a node: a device that fails reads with EIO.
 *
 * INSI_TEST_BAD_READS names a symbolic link. While it exists, its target is a pattern of fnmatch,
 * and reads of the files that match it fail. With a leading "!", only direct reads fail, as for a
 * bad sector whose page is still cached.
 */
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool bad_reads_fail(int fd)
{
    const char *setting = getenv("INSI_TEST_BAD_READS");
    char pattern[PATH_MAX] = "", path[PATH_MAX] = "", link[64];
    const int saved = errno;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    const bool is_set = setting != NULL && readlink(setting, pattern, sizeof(pattern) - 1) > 0 &&
                        readlink(link, path, sizeof(path) - 1) > 0;
    const bool spares_cache = pattern[0] == '!';
    const bool fails = is_set && fnmatch(pattern + spares_cache, path, 0) == 0 &&
                       (!spares_cache || (fcntl(fd, F_GETFL) & O_DIRECT) != 0);
    errno = fails ? EIO : saved;
    return fails;
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): the system's are reserved */
ssize_t read(int fd, void *out, size_t len)
{
    return bad_reads_fail(fd) ? -1 : syscall(SYS_read, fd, out, len);
}

ssize_t pread(int fd, void *out, size_t len, off_t at)
{
    return bad_reads_fail(fd) ? -1 : syscall(SYS_pread64, fd, out, len, at);
}

ssize_t pread64(int fd, void *out, size_t len, off64_t at)
{
    return pread(fd, out, len, at);
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
