/* file.c - reads small files, and replaces them atomically. */
#include "base/os/file.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/ballast.h"
#include "base/os/path.h"

#define FILE_PIECE_BYTES 4096

/* Allocates space for the whole file at once, because a buffer that grows would leave copies of
 * secrets in freed memory. */
static size_t file_first_piece(int fd)
{
    struct stat info;
    if (fstat(fd, &info) != 0 || !S_ISREG(info.st_mode) || info.st_size < FILE_PIECE_BYTES)
        return FILE_PIECE_BYTES;
    return (size_t)info.st_size + 1; /* one more byte, to detect the end */
}

/* The buffer is full: checks that the file has no more bytes. */
static int file_expect_end(int fd)
{
    uint8_t more;
    ssize_t got;
    do
        got = read(fd, &more, 1);
    while (got < 0 && errno == EINTR);
    return got < 0 ? E_IO : got == 0 ? 0 : E_TOO_LARGE;
}

int file_read_from(struct buf *out, int fd)
{
    for (size_t piece = file_first_piece(fd); out->len < out->max; piece = FILE_PIECE_BYTES) {
        if (out->cap == out->len || piece > FILE_PIECE_BYTES)
            CHECK(buf_reserve(out, piece < out->max - out->len ? piece : out->max - out->len));
        ssize_t got = read(fd, out->data + out->len, out->cap - out->len);
        if (got == 0)
            return 0;
        if (got < 0 && errno != EINTR)
            return E_IO;
        out->len += got > 0 ? (size_t)got : 0;
    }
    return file_expect_end(fd);
}

int file_read(struct buf *out, const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return E_IO;
    int error = file_read_from(out, fd);
    int saved = errno;
    close(fd);
    errno = saved;
    return error;
}

bool file_leads_to(const char *path, int fd)
{
    struct stat named, opened;
    return strcmp(path, "-") == 0 ||
           (stat(path, &named) == 0 && fstat(fd, &opened) == 0 && named.st_dev == opened.st_dev &&
            named.st_ino == opened.st_ino);
}

/* Linux refuses to open /dev/stdin if it is a socket, or the pipe of another user. */
int file_open_input(const char *path)
{
    int fd = strcmp(path, "-") == 0 ? -1 : open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    int saved = errno;
    if (fd < 0 && file_leads_to(path, STDIN_FILENO))
        return fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0);
    errno = saved;
    return fd;
}

int file_write(int fd, struct slice bytes)
{
    const uint8_t *at = bytes.data;
    size_t left = bytes.len;
    while (left > 0) {
        ssize_t put = write(fd, at, left);
        if (put < 0 && errno == EINTR)
            continue;
        if (put <= 0)
            return E_IO;
        at += put;
        left -= (size_t)put;
    }
    return 0;
}

static int file_fill(const char *path, struct slice bytes)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0)
        return E_IO;
    int error = file_write(fd, bytes);
    if (error == 0 && fsync(fd) != 0)
        error = E_IO;
    int saved = errno;
    close(fd);
    errno = saved;
    return error;
}

static int file_sync_folder_of(const char *path)
{
    char folder[PATH_JOIN_BYTES];
    const char *slash = strrchr(path, '/');
    if (!slash)
        return path_sync_folder(".");
    snprintf(folder, sizeof(folder), "%.*s", (int)(slash - path) + 1, path);
    return path_sync_folder(folder);
}

int file_replace_surely(const char *path, struct slice bytes)
{
    int error;
    do
        error = file_replace(path, bytes);
    while (error != 0 && ballast_helps(path));
    return error;
}

int file_replace(const char *path, struct slice bytes)
{
    char fresh[PATH_JOIN_BYTES];
    if (snprintf(fresh, sizeof(fresh), "%s.new", path) >= (int)sizeof(fresh)) {
        errno = ENAMETOOLONG;
        return E_IO;
    }
    int error = file_fill(fresh, bytes);
    if (error == 0 && rename(fresh, path) != 0)
        error = E_IO;
    return error != 0 ? error : file_sync_folder_of(path);
}

static bool file_copy_data(int from, int to)
{
    struct stat info;
    if (fstat(from, &info) != 0 || ftruncate(to, info.st_size) != 0)
        return false;
    for (off_t at = 0; (at = lseek(from, at, SEEK_DATA)) >= 0;) {
        const off_t end = lseek(from, at, SEEK_HOLE);
        if (end < 0 || lseek(to, at, SEEK_SET) < 0 ||
            sendfile(to, from, &at, (size_t)(end - at)) <= 0)
            return false;
    }
    return errno == ENXIO && fsync(to) == 0;
}

int file_copy(const char *from, const char *to)
{
    const int in = open(from, O_RDONLY | O_CLOEXEC);
    const int out = in < 0 ? -1 : open(to, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    const bool is_copied = out >= 0 && file_copy_data(in, out);
    const int reason = errno;
    if (in >= 0)
        close(in);
    if (out >= 0)
        close(out);
    errno = reason;
    return is_copied ? 0 : E_IO;
}

/* The kernel grants a write lease only if nobody else has the file open. If somebody opens it
 * meanwhile, the holder gets a signal: SIGURG is ignored, but the usual SIGIO would be fatal. */
bool file_shrink_unused(const char *path, uint64_t bytes)
{
    struct stat info;
    int fd = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return false;
    const bool has_shrunk = fstat(fd, &info) == 0 && (uint64_t)info.st_size > bytes &&
                            info.st_nlink == 1 && fcntl(fd, F_SETSIG, SIGURG) == 0 &&
                            fcntl(fd, F_SETLEASE, F_WRLCK) == 0 &&
                            ftruncate(fd, info.st_size - (off_t)bytes) == 0;
    close(fd);
    return has_shrunk;
}

int file_touch(const char *path)
{
    return file_touch_at(path, (struct timespec){.tv_nsec = UTIME_NOW});
}

int file_touch_at(const char *path, struct timespec date)
{
    const struct timespec times[] = {date, date};
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0)
        return E_IO;
    int error = futimens(fd, times) == 0 ? 0 : E_IO;
    close(fd);
    return error;
}

int file_link(const char *from, const char *to)
{
    struct stat source, target;
    if (link(from, to) == 0)
        return 0;
    if (errno != EEXIST || stat(from, &source) != 0 || lstat(to, &target) != 0)
        return E_IO;
    if (source.st_dev == target.st_dev && source.st_ino == target.st_ino)
        return 0;
    return unlink(to) == 0 && link(from, to) == 0 ? 0 : E_IO;
}
