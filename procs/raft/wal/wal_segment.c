/* wal_segment.c - the log's files. */
#include "procs/raft/wal/wal_segment.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/node/read_error.h"
#include "base/os/duty_cycle.h"
#include "base/os/file.h"
#include "base/os/spool.h"

#define WAL_DIRECT_ALIGN 4096
#define WAL_LIST_CAPACITY_MIN 64
#define WAL_READ_BYTES (1u << 30) /* maximum bytes in one system call */
#define WAL_ZEROS_BYTES (16u << 10)
#define WAL_FILL_BYTES (256u << 10)
#define WAL_FILL_PAUSE_NS (5 * NS_PER_MS) /* at most: a writer may need the segment */

void wal_segment_name(char out[PATH_JOIN_BYTES], const char *folder, uint64_t sequence)
{
    snprintf(out, PATH_JOIN_BYTES, "%s/%016" PRIx64 ".log", folder, sequence);
}

void wal_prepared_name(char out[PATH_JOIN_BYTES], const char *folder)
{
    path_join(out, folder, "prepared");
}

/* ---- listing and removing ---- */

static int wal_compare_sequences(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;
    return left < right ? -1 : left > right;
}

int wal_list_segments(const char *folder, uint64_t **out, size_t *count)
{
    unsigned capacity = 0;
    *out = NULL;
    *count = 0;
    DIR *dir = opendir(folder);
    if (!dir)
        return E_IO;
    for (struct dirent *entry; (errno = 0, entry = readdir(dir));) {
        char *end;
        uint64_t sequence = strtoull(entry->d_name, &end, 16);
        if (end != entry->d_name + 16 || strcmp(end, ".log") != 0)
            continue;
        if (*count == capacity)
            *out = mem_grow(*out, &capacity, sizeof(**out), WAL_LIST_CAPACITY_MIN);
        (*out)[(*count)++] = sequence;
    }
    const int failure = errno; /* a short list would suggest missing segments */
    closedir(dir);
    if (failure != 0)
        *count = 0;
    if (*count > 0)
        qsort(*out, *count, sizeof(**out), wal_compare_sequences);
    errno = failure;
    return failure != 0 ? E_IO : 0;
}

int wal_remove_segments(const char *folder, uint64_t first_sequence)
{
    char name[PATH_JOIN_BYTES];
    uint64_t *sequences;
    size_t count;
    int error = wal_list_segments(folder, &sequences, &count);
    for (size_t i = 0; i < count && sequences[i] < first_sequence && error == 0; i++) {
        wal_segment_name(name, folder, sequences[i]);
        if (unlink(name) != 0 && errno != ENOENT)
            error = E_IO;
    }
    free(sequences);
    return error;
}

void wal_evict_segment(const char *folder, uint64_t sequence)
{
    char name[PATH_JOIN_BYTES];
    wal_segment_name(name, folder, sequence);
    int fd = open(name, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    close(fd);
}

/* ---- making ---- */

/* The kernel may cache each write as one folio, and then counts all of it as written by each small
 * append. So the writes are small; single pages would make large appends costlier. */
static int wal_write_zeros(int fd, size_t len)
{
    static const uint8_t zeros[WAL_ZEROS_BYTES];
    while (len > 0) {
        ssize_t written = write(fd, zeros, MIN(len, sizeof(zeros)));
        if (written < 0 && errno == EINTR)
            continue;
        if (written <= 0) {
            errno = written < 0 ? errno : EIO;
            return errno == ENOSPC || errno == EDQUOT ? E_STORAGE_FULL : E_IO;
        }
        len -= (size_t)written;
    }
    return 0;
}

static int wal_close_synced(int fd, int error)
{
    if (error == 0 && fsync(fd) != 0)
        error = errno == ENOSPC || errno == EDQUOT ? E_STORAGE_FULL : E_IO;
    int saved = errno;
    close(fd);
    errno = saved;
    return error;
}

/* Writes zeros instead of only allocating: syncing an overwritten block changes no metadata. Each
 * piece is synced on its own, or the log's next sync would queue after all of them. Blocks that
 * are only allocated also read as zeros. */
static int wal_fill_zeros(int fd, size_t bytes, uint64_t spare_ns, const atomic_bool *skips_zeros)
{
    int failed = posix_fallocate(fd, 0, (off_t)bytes);
    if (failed == ENOSPC || failed == EDQUOT) {
        errno = failed;
        return E_STORAGE_FULL;
    }
    uint64_t pause_ns = spare_ns / (bytes / WAL_FILL_BYTES + 1);
    int error = 0;
    for (size_t done = 0; done < bytes && error == 0; done += WAL_FILL_BYTES) {
        if (failed == 0 && atomic_load(skips_zeros))
            break;
        if (done > 0)
            duty_cycle_sleep(pause_ns < WAL_FILL_PAUSE_NS ? pause_ns : WAL_FILL_PAUSE_NS);
        error = wal_write_zeros(fd, MIN(bytes - done, WAL_FILL_BYTES));
        error = error != 0 ? error : spool_write_back(fd, done, done + WAL_FILL_BYTES);
    }
    return error;
}

bool wal_prepared_is_unused(const char *folder, size_t bytes)
{
    char name[PATH_JOIN_BYTES];
    struct stat info;
    uint64_t first;
    wal_prepared_name(name, folder);
    int fd = open(name, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    bool is_unused = fstat(fd, &info) == 0 && (size_t)info.st_size == bytes &&
                     read(fd, &first, sizeof(first)) == (ssize_t)sizeof(first) && first == 0;
    close(fd);
    return is_unused;
}

int wal_prepare_segment(const char *folder, size_t bytes, uint64_t spare_ns,
                        const atomic_bool *skips_zeros)
{
    char name[PATH_JOIN_BYTES], fresh[PATH_JOIN_BYTES + 8];
    if (wal_prepared_is_unused(folder, bytes))
        return 0;
    wal_prepared_name(name, folder);
    unlink(name); /* a full disk needs its space for the new one */
    snprintf(fresh, sizeof(fresh), "%s.new", name);
    int fd = open(fresh, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0)
        return errno == ENOSPC || errno == EDQUOT ? E_STORAGE_FULL : E_IO;
    int error = wal_close_synced(fd, wal_fill_zeros(fd, bytes, spare_ns, skips_zeros));
    if (error == 0 && rename(fresh, name) != 0)
        error = E_IO;
    if (error == 0)
        return path_sync_folder(folder);
    int saved = errno;
    unlink(fresh); /* others need the space */
    errno = saved;
    return error;
}

int wal_use_prepared(const char *folder, uint64_t sequence)
{
    char prepared[PATH_JOIN_BYTES], name[PATH_JOIN_BYTES];
    wal_prepared_name(prepared, folder);
    wal_segment_name(name, folder, sequence);
    return rename(prepared, name) == 0 ? 0 : E_IO;
}

int wal_share_segment(const char *folder, const char *other, uint64_t sequence)
{
    char name[PATH_JOIN_BYTES], other_name[PATH_JOIN_BYTES];
    wal_segment_name(name, folder, sequence);
    wal_segment_name(other_name, other, sequence);
    return file_link(name, other_name);
}

/* ---- reading ---- */

/* Reads the file's bytes from `done` up to `end`. A direct read must end at a whole block, so a
 * read may ask for more, up to `limit`. */
static int wal_read_range(int fd, struct wal_file *file, size_t done, size_t end, size_t limit)
{
    while (done < end) {
        ssize_t got = pread(fd, file->data + done, MIN(limit - done, WAL_READ_BYTES), (off_t)done);
        if (got < 0 && errno == EINTR)
            continue;
        if (got <= 0) {
            errno = got < 0 ? errno : EIO; /* the file was longer a moment ago */
            return E_IO;
        }
        done += (size_t)got;
    }
    return 0;
}

/* Returns the descriptor, or -1 with errno. The buffer extends to a whole block. */
static int wal_file_open(struct wal_file *file, const char *path, int flags)
{
    struct stat info;
    *file = (struct wal_file){0};
    int fd = open(path, O_RDONLY | O_CLOEXEC | flags);
    if (fd < 0)
        return -1;
    if (fstat(fd, &info) != 0) {
        int saved = errno;
        close(fd);
        errno = saved;
        return -1;
    }
    file->len = (size_t)info.st_size;
    file->capacity = file->len / WAL_DIRECT_ALIGN * WAL_DIRECT_ALIGN + WAL_DIRECT_ALIGN;
    file->data = mmap(NULL, file->capacity, PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
    CHECK(file->data != MAP_FAILED);
    return fd;
}

static int wal_file_close(struct wal_file *file, int fd, int error)
{
    int saved = errno;
    close(fd);
    if (error != 0)
        wal_file_free(file);
    errno = saved;
    return error;
}

static int wal_file_read_with(struct wal_file *file, const char *path, int flags)
{
    int fd = wal_file_open(file, path, flags);
    if (fd < 0)
        return E_IO;
    file->by_device = flags == O_DIRECT;
    const size_t limit = file->by_device ? file->capacity : file->len;
    return wal_file_close(file, fd, wal_read_range(fd, file, 0, file->len, limit));
}

/* EINVAL: the file system has no direct reads. After any other error, the page cache would only
 * hide that the device has lost the file. */
int wal_file_read(struct wal_file *file, const char *path, bool from_device)
{
    int error = wal_file_read_with(file, path, from_device ? O_DIRECT : 0);
    return error != 0 && from_device && errno == EINVAL ? wal_file_read_with(file, path, 0) : error;
}

int wal_file_read_around(struct wal_file *file, const char *path, size_t *readable_from)
{
    int error = 0, fd = wal_file_open(file, path, 0);
    *readable_from = 0;
    if (fd < 0)
        return E_IO;
    for (size_t at = 0; at < file->len && error == 0; at += WAL_DIRECT_ALIGN) {
        const size_t end = MIN(at + WAL_DIRECT_ALIGN, file->len);
        error = wal_read_range(fd, file, at, end, end);
        if (error != 0 && read_error_is_of_device(errno)) {
            *readable_from = end;
            error = 0;
        }
    }
    return wal_file_close(file, fd, error);
}

void wal_file_free(struct wal_file *file)
{
    if (file->data)
        munmap(file->data, file->capacity);
    *file = (struct wal_file){0};
}
