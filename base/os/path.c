/* path.c - operations on paths and folders. */
#include "base/os/path.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"

#define PATH_DEPTH_MAX 32    /* nested folders that path_remove_tree follows */
#define PATH_BLOCK_BYTES 512 /* the unit of st_blocks */
#define PATH_REMOVE_TRIES 16 /* per folder that others still write to */

const char *path_join(char out[static PATH_JOIN_BYTES], const char *folder, const char *name)
{
    CHECK(snprintf(out, PATH_JOIN_BYTES, "%s/%s", folder, name) < PATH_JOIN_BYTES);
    return out;
}

int path_find(const char *path)
{
    if (access(path, F_OK) == 0)
        return 0;
    return errno == ENOENT || errno == ENOTDIR ? E_NOT_FOUND : E_IO;
}

int path_absolute(char out[PATH_BYTES], const char *path)
{
    char here[PATH_BYTES];
    if (path[0] == '/')
        return snprintf(out, PATH_BYTES, "%s", path) < PATH_BYTES ? 0 : E_TOO_LARGE;
    if (!getcwd(here, sizeof(here)))
        return errno == ERANGE ? E_TOO_LARGE : E_IO;
    while (path[0] == '.' && path[1] == '/')
        path += 2;
    return snprintf(out, PATH_BYTES, "%s/%s", here, path) < PATH_BYTES ? 0 : E_TOO_LARGE;
}

int path_set(char out[PATH_BYTES], const char *folder, const char *name)
{
    return snprintf(out, PATH_BYTES, "%s/%s", folder, name) < PATH_BYTES ? 0 : E_TOO_LARGE;
}

int path_make_folder(const char *path)
{
    char part[PATH_BYTES];
    size_t len = strlen(path);
    if (len == 0 || len >= sizeof(part)) {
        errno = len ? ENAMETOOLONG : ENOENT;
        return E_IO;
    }
    for (size_t i = 1; i <= len; i++) {
        if (path[i] != '/' && path[i] != '\0')
            continue;
        memcpy(part, path, i);
        part[i] = '\0';
        if (mkdir(part, 0700) != 0 && errno != EEXIST)
            return E_IO;
    }
    struct stat info;
    if (stat(path, &info) != 0)
        return E_IO;
    if (!S_ISDIR(info.st_mode)) {
        errno = ENOTDIR;
        return E_IO;
    }
    return 0;
}

void path_write_in_place(const char *folder)
{
    int flags, fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return;
    if (ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_NOCOW_FL) == 0) {
        flags |= FS_NOCOW_FL;
        (void)ioctl(fd, FS_IOC_SETFLAGS, &flags);
    }
    close(fd);
}

int path_sync_folder(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return E_IO;
    int result = fsync(fd) == 0 ? 0 : E_IO;
    int saved = errno;
    close(fd);
    errno = saved;
    return result;
}

static uint64_t path_bytes_of(const struct statfs *info, uint64_t blocks)
{
    return info->f_blocks == 0 ? PATH_UNLIMITED : blocks * (uint64_t)info->f_frsize;
}

int path_space(const char *path, uint64_t *free_bytes, uint64_t *total_bytes)
{
    struct statfs info;
    if (statfs(path, &info) != 0)
        return E_IO;
    if (free_bytes)
        *free_bytes = path_bytes_of(&info, info.f_bavail);
    if (total_bytes)
        *total_bytes = path_bytes_of(&info, info.f_blocks);
    return 0;
}

/* Uses fstatfs, because fstatvfs is not safe in a signal handler. */
int path_space_of_fd(int fd, uint64_t *free_bytes)
{
    struct statfs info;
    if (fstatfs(fd, &info) != 0)
        return E_IO;
    *free_bytes = path_bytes_of(&info, info.f_bavail);
    return 0;
}

uint64_t path_disk_floor(uint64_t total_bytes)
{
    const uint64_t floor = total_bytes / 16;
    if (floor < LIMIT_DISK_FLOOR_MIN)
        return LIMIT_DISK_FLOOR_MIN;
    return floor > LIMIT_DISK_FLOOR_MAX ? LIMIT_DISK_FLOOR_MAX : floor;
}

uint64_t path_taken(const char *folder)
{
    uint64_t bytes = 0;
    struct stat info;
    DIR *stream = opendir(folder);
    if (!stream)
        return 0;
    for (struct dirent *entry; (entry = readdir(stream));)
        if (fstatat(dirfd(stream), entry->d_name, &info, AT_SYMLINK_NOFOLLOW) == 0 &&
            S_ISREG(info.st_mode))
            bytes += (uint64_t)info.st_blocks * PATH_BLOCK_BYTES;
    closedir(stream);
    return bytes;
}

static int path_remove_at(int parent, const char *name, unsigned depth);

/* Uses descriptors and never follows a link, so that nothing outside the tree can be deleted. */
static int path_empty_at(int parent, const char *name, unsigned depth) // NOLINT(misc-no-recursion)
{
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return errno == ENOENT ? 0 : E_IO;
    DIR *folder = fdopendir(fd);
    if (!folder) {
        close(fd);
        return E_IO;
    }
    int result = 0;
    for (struct dirent *entry; !result && (entry = readdir(folder));)
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            result = path_remove_at(fd, entry->d_name, depth - 1);
    closedir(folder);
    return result;
}

/* Another process may create a file in a folder that has just been emptied, as readers of a map do
 * with its lock file. So the folder is emptied again, up to PATH_REMOVE_TRIES times. */
static int path_remove_at(int parent, const char *name, unsigned depth) // NOLINT(misc-no-recursion)
{
    if (unlinkat(parent, name, 0) == 0 || errno == ENOENT)
        return 0;
    if ((errno != EISDIR && errno != EPERM) || depth == 0)
        return E_IO;
    for (unsigned tries = 0; tries < PATH_REMOVE_TRIES; tries++) {
        if (path_empty_at(parent, name, depth) != 0)
            return E_IO;
        if (unlinkat(parent, name, AT_REMOVEDIR) == 0 || errno == ENOENT)
            return 0;
        if (errno != ENOTEMPTY && errno != EEXIST)
            return E_IO;
    }
    return E_IO;
}

int path_remove_tree(const char *path)
{
    return path_remove_at(AT_FDCWD, path, PATH_DEPTH_MAX);
}
