/* ballast.c - grows and truncates the ballast. The size of the file is the space that it still
 * holds. */
#include "base/os/ballast.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/os/path.h"

#define BALLAST_BLOCK_BYTES 512 /* unit of st_blocks */

int ballast_open(const char *path)
{
    return open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
}

uint64_t ballast_held(int fd)
{
    struct stat status;
    return fd >= 0 && fstat(fd, &status) == 0 ? (uint64_t)status.st_size : 0;
}

/* Empties a ballast with holes, for example one restored from a backup, because holes hold no
 * space. */
static void ballast_drop_holes(int fd)
{
    struct stat status;
    if (fstat(fd, &status) == 0 && status.st_blocks * BALLAST_BLOCK_BYTES < status.st_size)
        (void)!ftruncate(fd, 0);
}

uint64_t ballast_free_bytes(int fd)
{
    uint64_t free_bytes;
    return path_space_of_fd(fd, &free_bytes) == 0 ? free_bytes : UINT64_MAX;
}

bool ballast_disk_is_full(int fd)
{
    return ballast_free_bytes(fd) < BALLAST_PIECE_BYTES;
}

/* If the file system cannot allocate space in advance, the file only gets the size. Then the
 * ballast cannot help on a full disk. */
static bool ballast_grow(int fd, uint64_t to)
{
    uint64_t held = ballast_held(fd);
    if (held >= to) /* another worker has refilled it meanwhile */
        return true;
    int error = posix_fallocate(fd, (off_t)held, (off_t)(to - held));
    if (error == ENOSPC || error == EDQUOT)
        return false;
    return error == 0 || ftruncate(fd, (off_t)to) == 0;
}

void ballast_fill(int fd)
{
    if (fd < 0)
        return;
    ballast_drop_holes(fd);
    /* Keep one piece free for a process that has just taken a crumb. */
    for (uint64_t to = BALLAST_PIECE_BYTES; to <= BALLAST_BYTES; to += BALLAST_PIECE_BYTES)
        if (ballast_held(fd) < to &&
            (ballast_free_bytes(fd) < 2ull * BALLAST_PIECE_BYTES || !ballast_grow(fd, to)))
            return;
}

bool ballast_give(int fd, unsigned bytes)
{
    struct stat status;
    if (fd < 0 || fstat(fd, &status) != 0 || status.st_size == 0)
        return false;
    off_t left = status.st_size > bytes ? status.st_size - bytes : 0;
    return ftruncate(fd, left) == 0;
}

/* ---- small files ---- */

static const char *ballast_path;

void ballast_use(const char *path)
{
    ballast_path = path;
}

/* The ballast helps only files on its own file system. The check uses the folder, because the file
 * may not exist. */
static bool ballast_is_beside(int fd, const char *path)
{
    char folder[PATH_BYTES];
    struct stat here, there;
    const char *slash = strrchr(path, '/');
    if (!slash || slash == path || (size_t)(slash - path) >= sizeof(folder))
        return false;
    memcpy(folder, path, (size_t)(slash - path));
    folder[slash - path] = '\0';
    return fstat(fd, &here) == 0 && stat(folder, &there) == 0 && here.st_dev == there.st_dev;
}

bool ballast_helps(const char *path)
{
    int saved = errno;
    if (!ballast_path || (saved != ENOSPC && saved != EDQUOT))
        return false;
    int fd = open(ballast_path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
    bool helps = fd >= 0 && ballast_is_beside(fd, path) && ballast_give(fd, BALLAST_CRUMB_BYTES);
    if (fd >= 0)
        close(fd);
    errno = saved;
    return helps;
}
