/* shared_file.c - maps a small file that processes share. */
#include "shm/pages/shared_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/error.h"

#define SHARED_FILE_PATH_BYTES 1100

static int shared_file_fill(int fd, const struct shared_file_head *head)
{
    int error = posix_fallocate(fd, 0, head->bytes);
    if (error != 0) {
        errno = error;
        return E_IO;
    }
    ssize_t written = pwrite(fd, head, sizeof(*head), 0);
    if (written != (ssize_t)sizeof(*head)) {
        errno = written < 0 ? errno : ENOSPC;
        return E_IO;
    }
    return 0;
}

int shared_file_create(const char *path, const struct shared_file_head *head)
{
    char fresh[SHARED_FILE_PATH_BYTES];
    int len = snprintf(fresh, sizeof(fresh), "%s.new", path);

    if (len < 0 || (size_t)len >= sizeof(fresh)) {
        errno = ENAMETOOLONG;
        return E_IO;
    }
    /* A killed node may have left both files. */
    if (unlink(fresh) != 0 && errno != ENOENT)
        return E_IO;
    int fd = open(fresh, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0)
        return E_IO;
    int error = shared_file_fill(fd, head);
    if (error == 0 && rename(fresh, path) != 0)
        error = E_IO;
    int saved = errno;
    close(fd);
    if (error != 0)
        unlink(fresh);
    errno = saved;
    return error;
}

static int shared_file_map(void **out, int fd, const struct shared_file_head *head, bool writable)
{
    struct stat status;

    if (fstat(fd, &status) != 0)
        return E_IO;
    if (!S_ISREG(status.st_mode) || (uint64_t)status.st_size < sizeof(*head) ||
        status.st_size > UINT32_MAX || (head->bytes != 0 && status.st_size != head->bytes))
        return E_VERSION;
    void *page = mmap(NULL, (size_t)status.st_size, writable ? PROT_READ | PROT_WRITE : PROT_READ,
                      MAP_SHARED, fd, 0);
    if (page == MAP_FAILED)
        return E_IO;
    const struct shared_file_head *found = page;
    if (found->magic == head->magic && found->version == head->version &&
        found->bytes == status.st_size) {
        *out = page;
        return 0;
    }
    munmap(page, (size_t)status.st_size);
    return E_VERSION;
}

int shared_file_open(void **out, const char *path, const struct shared_file_head *head,
                     bool writable)
{
    *out = NULL;
    int fd = open(path, (writable ? O_RDWR : O_RDONLY) | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return E_IO;
    int error = shared_file_map(out, fd, head, writable);
    int saved = errno;
    close(fd);
    errno = saved;
    return error;
}

void shared_file_close(void *page)
{
    const struct shared_file_head *head = page;
    munmap(page, head->bytes);
}

static int shared_file_map_counters(void **out, int fd, size_t bytes, size_t used_bytes)
{
    struct stat status;

    if (fstat(fd, &status) != 0)
        return E_IO;
    if (!S_ISREG(status.st_mode) || (uint64_t)status.st_size > bytes)
        return E_INVALID;
    errno = posix_fallocate(fd, 0, (off_t)used_bytes);
    if (errno != 0 || ftruncate(fd, (off_t)bytes) != 0)
        return E_IO;
    *out = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    return *out != MAP_FAILED ? 0 : E_IO;
}

int shared_file_open_counters(void **out, int *out_fd, const char *path, size_t bytes,
                              size_t used_bytes)
{
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0)
        return E_IO;
    int error = shared_file_map_counters(out, fd, bytes, used_bytes), saved = errno;
    if (error == 0 && out_fd != NULL)
        *out_fd = fd;
    else
        close(fd);
    errno = saved;
    return error;
}
