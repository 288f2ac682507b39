/* spool.c - starts writeback with sync_file_range, one step ahead of the step that it waits for. */
#include "base/os/spool.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/error.h"
#include "base/os/path.h"

static int spool_error(void)
{
    return errno == ENOSPC || errno == EDQUOT ? E_STORAGE_FULL : E_IO;
}

static int spool_compare_space(uint64_t free_bytes, uint64_t bytes, uint64_t reserve_bytes)
{
    if (free_bytes >= reserve_bytes && free_bytes - reserve_bytes >= bytes)
        return 0;
    errno = ENOSPC;
    return E_STORAGE_FULL;
}

int spool_check_space(const char *folder, uint64_t bytes, uint64_t reserve_bytes)
{
    uint64_t free_bytes;
    int error = path_space(folder, &free_bytes, NULL);
    return error != 0 ? error : spool_compare_space(free_bytes, bytes, reserve_bytes);
}

/* Allocates space in advance. If the file system cannot do that, it allocates space when the file
 * is written. */
static int spool_preallocate(const struct spool *spool, uint64_t bytes)
{
    if (bytes == 0 || fallocate(spool->fd, FALLOC_FL_KEEP_SIZE, 0, (off_t)bytes) == 0)
        return 0;
    return errno == ENOSPC || errno == EDQUOT ? E_STORAGE_FULL : 0;
}

int spool_open(struct spool *spool, const struct spool_options *options)
{
    struct stat info;
    int flags = options->follows ? 0 : options->appends ? O_CREAT : O_CREAT | O_EXCL;
    *spool = (struct spool){.stays_cached = options->stays_cached,
                            .is_mapped = options->is_mapped,
                            .is_background = options->is_background,
                            .reserve_bytes = options->reserve_bytes};
    duty_cycle_init(&spool->cycle, SPOOL_LEAST_SPEED);
    spool->fd = open(options->path, O_RDWR | O_CLOEXEC | O_NOFOLLOW | flags, 0600);
    if (spool->fd < 0)
        return spool_error();
    if (fstat(spool->fd, &info) != 0)
        return E_IO;
    if (!options->follows)
        spool->end = spool->begun = spool->finished = spool->checked_at = (uint64_t)info.st_size;
    spool->is_preallocated = options->preallocate_bytes > 0;
    return spool_preallocate(spool, options->preallocate_bytes);
}

/* Without flags, the call only checks its arguments. */
bool spool_has_ranges(int fd)
{
    struct statfs info;
    return sync_file_range(fd, 0, 0, 0) == 0 &&
           (fstatfs(fd, &info) != 0 || info.f_type != OVERLAYFS_SUPER_MAGIC);
}

/* msync is the only other call that takes a range. It needs a descriptor for reading and
 * writing. */
static int spool_sync_mapped(int fd, uint64_t from, uint64_t to)
{
    from -= from % (uint64_t)sysconf(_SC_PAGESIZE);
    void *pages = mmap(NULL, to - from, PROT_READ | PROT_WRITE, MAP_SHARED, fd, (off_t)from);
    if (pages == MAP_FAILED)
        return fdatasync(fd) == 0 ? 0 : spool_error();
    int error = msync(pages, to - from, MS_SYNC) == 0 ? 0 : spool_error();
    int saved = errno;
    munmap(pages, to - from);
    errno = saved;
    return error;
}

static int spool_range(int fd, uint64_t from, uint64_t to, unsigned flags)
{
    if (to == from)
        return 0;
    if (!spool_has_ranges(fd))
        return (flags & SYNC_FILE_RANGE_WAIT_AFTER) != 0 ? spool_sync_mapped(fd, from, to) : 0;
    return sync_file_range(fd, (off64_t)from, (off64_t)(to - from), flags) == 0 ? 0 : spool_error();
}

int spool_write_back(int fd, uint64_t from, uint64_t to)
{
    return spool_range(fd, from, to, SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
}

/* Begins to write up to here, and waits for the previous step. */
static int spool_step(struct spool *spool, uint64_t end)
{
    uint64_t before = spool->begun;
    int error = spool_range(spool->fd, before, end, SYNC_FILE_RANGE_WRITE);
    if (error != 0)
        return error;
    error = spool_range(spool->fd, spool->finished, before,
                        SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |
                            SYNC_FILE_RANGE_WAIT_AFTER);
    if (error != 0)
        return error;
    if (!spool->stays_cached && before > spool->finished)
        (void)posix_fadvise(spool->fd, (off_t)spool->finished, (off_t)(before - spool->finished),
                            POSIX_FADV_DONTNEED);
    spool->begun = end;
    spool->finished = before;
    return 0;
}

static int spool_step_and_pause(struct spool *spool)
{
    uint64_t end = spool->begun + SPOOL_BACKGROUND_BYTES;
    int error = spool_step(spool, end);
    error = error != 0 ? error : spool_step(spool, end); /* writes nothing new, but waits */
    if (error == 0)
        duty_cycle_end_step(&spool->cycle, SPOOL_BACKGROUND_BYTES);
    return error;
}

static int spool_steps(struct spool *spool)
{
    int error = 0;
    if (!spool->is_background)
        return spool->end - spool->begun >= SPOOL_STEP_BYTES ? spool_step(spool, spool->end) : 0;
    while (error == 0 && spool->end - spool->begun >= SPOOL_BACKGROUND_BYTES)
        error = spool_step_and_pause(spool);
    return error;
}

static int spool_check_reserve(struct spool *spool)
{
    uint64_t free_bytes;
    if (spool->reserve_bytes == 0 || spool->end - spool->checked_at < SPOOL_CHECK_BYTES)
        return 0;
    spool->checked_at = spool->end;
    if (path_space_of_fd(spool->fd, &free_bytes) != 0)
        return E_IO;
    return spool_compare_space(free_bytes, 0, spool->reserve_bytes);
}

int spool_follow(struct spool *spool, uint64_t end)
{
    spool->end = end;
    int error = spool_steps(spool);
    return error != 0 ? error : spool_check_reserve(spool);
}

/* The kernel may cache the bytes of one write as one large folio, which it can only write back as a
 * whole, however little of it changes later. */
int spool_write(struct spool *spool, const void *data, size_t len)
{
    const size_t most = spool->is_mapped ? (size_t)sysconf(_SC_PAGESIZE) : SPOOL_STEP_BYTES;
    const uint8_t *at = data;
    while (len > 0) {
        size_t part = len > most ? most : len;
        ssize_t written = pwrite(spool->fd, at, part, (off_t)spool->end);
        if (written < 0 && errno == EINTR)
            continue;
        if (written <= 0)
            return written < 0 ? spool_error() : E_IO;
        at += written;
        len -= (size_t)written;
        int error = spool_follow(spool, spool->end + (uint64_t)written);
        if (error != 0)
            return error;
    }
    return 0;
}

int spool_sync(struct spool *spool)
{
    int error = spool_step(spool, spool->end);
    error = error != 0 ? error : spool_step(spool, spool->end);
    if (error == 0 && spool->is_preallocated && ftruncate(spool->fd, (off_t)spool->end) != 0)
        error = E_IO;
    if (error == 0 && fsync(spool->fd) != 0)
        error = spool_error();
    return error;
}

void spool_close(struct spool *spool)
{
    if (spool->fd >= 0)
        close(spool->fd);
    spool->fd = -1;
}
