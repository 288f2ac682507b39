/* output.c - opens, fills and completes the user's output file. */
#include "insic/text/output.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/error.h"
#include "base/os/file.h"
#include "base/os/path.h"
#include "insic/text/print.h"
#include "insic/text/terminal.h"

#define OUTPUT_LINKS_MAX 40 /* as in Linux */
#define OUTPUT_COPY_BYTES (1u << 30)

bool output_is_stdout(const char *file)
{
    return file_leads_to(file, STDOUT_FILENO);
}

static bool output_print_path(char out[PATH_MAX], const char *begin, size_t len, const char *end)
{
    if (snprintf(out, PATH_MAX, "%.*s%s", (int)len, begin, end) < PATH_MAX)
        return true;
    errno = ENAMETOOLONG;
    return false;
}

/* Follows links, also to a file that does not exist. A link of /proc, such as /dev/fd/3, stands for
 * a file that some process has open, so that very file has to get the content. False with errno. */
static bool output_resolve(struct output *output, const char *file)
{
    struct stat link, proc = {0};
    (void)lstat("/proc/self", &proc);
    if (!output_print_path(output->path, "", 0, file))
        return false;
    for (unsigned i = 0; lstat(output->path, &link) == 0 && S_ISLNK(link.st_mode); i++) {
        char from[PATH_MAX], to[PATH_MAX] = "";
        output->keeps_old_inode = link.st_dev == proc.st_dev;
        if (output->keeps_old_inode)
            return true;
        errno = ELOOP;
        if (i == OUTPUT_LINKS_MAX || readlink(output->path, to, sizeof(to) - 1) < 0)
            return false;
        memcpy(from, output->path, sizeof(from));
        const char *slash = to[0] == '/' ? NULL : strrchr(from, '/');
        if (!output_print_path(output->path, from, slash ? (size_t)(slash + 1 - from) : 0, to))
            return false;
    }
    return true;
}

int output_create_temporary(char name[PATH_MAX], int *out_fd)
{
    const char *folder = getenv("TMPDIR");
    snprintf(name, PATH_MAX, "%s/insic-XXXXXX", folder && *folder ? folder : "/tmp");
    *out_fd = mkostemp(name, O_CLOEXEC);
    if (*out_fd < 0)
        return print_file_error("create", name);
    (void)unlink(name);
    return 0;
}

/* For a file beside which insic cannot create another one. */
static int output_open_temporary(struct output *output)
{
    output->keeps_old_inode = true;
    return output_create_temporary(output->name, &output->fd);
}

/* The lock keeps two downloads from mixing their bytes. A part that an earlier one has left is
 * replaced, because others may be able to read it. */
static int output_open_part(struct output *output, mode_t mode)
{
    size_t len = strlen(output->path);
    const char *slash = strrchr(output->path, '/');
    size_t most = (slash ? (size_t)(slash + 1 - output->path) : 0) + NAME_MAX - strlen(".part");
    if (!output_print_path(output->name, output->path, len < most ? len : most, ".part"))
        return print_file_error("create", output->path);
    int left = open(output->name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (left >= 0 && (flock(left, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK))
        (void)unlink(output->name);
    output->fd = open(output->name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    int cause = errno;
    if (left >= 0)
        close(left);
    if (output->fd >= 0 ? flock(output->fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK
                        : cause == EEXIST && left >= 0) {
        print_error("Error", "another download is writing %s", output->name);
        return E_IO;
    }
    output->has_part = output->fd >= 0;
    if (output->has_part)
        return 0;
    errno = cause;
    return output->old_fd >= 0 ? output_open_temporary(output)
                               : print_file_error("create", output->name);
}

static int output_open_file(struct output *output, const char *file, mode_t mode)
{
    struct stat old;
    *output = (struct output){.fd = STDOUT_FILENO, .name = "stdout", .old_fd = -1};
    if (output_is_stdout(file))
        return 0;
    snprintf(output->name, sizeof(output->name), "%s", file);
    output->fd = open(file, O_WRONLY | O_CLOEXEC | O_NOCTTY);
    if (output->fd < 0 ? errno != ENOENT || !*file : fstat(output->fd, &old) != 0)
        return print_file_error("write", file);
    if (output->fd >= 0 && !S_ISREG(old.st_mode))
        return 0;
    output->old_fd = output->fd;
    output->fd = -1;
    output->is_pending = true;
    if (!output_resolve(output, file))
        return print_file_error("create", file);
    return output_open_part(output, output->old_fd >= 0 ? 0600 : mode);
}

int output_open(struct output *output, const char *file, mode_t mode)
{
    int error = output_open_file(output, file, mode);
    if (error == 0 && isatty(output->fd))
        output->terminal = terminal_open(output->fd);
    return error;
}

int output_write(struct output *output, struct slice bytes)
{
    bool is_written = output->terminal
                          ? fwrite(bytes.data, 1, bytes.len, output->terminal) == bytes.len
                          : file_write(output->fd, bytes) == 0;
    return is_written ? 0 : print_file_error("write", output->name);
}

/* Gives the part the owner and mode of the old file. False: it cannot take that file's place. */
static bool output_inherit(const struct output *output)
{
    static const char acl[] = "system.posix_acl_access";
    struct stat old;
    return !output->keeps_old_inode && fstat(output->old_fd, &old) == 0 && old.st_nlink == 1 &&
           fgetxattr(output->old_fd, acl, NULL, 0) < 0 && fgetxattr(output->fd, acl, NULL, 0) < 0 &&
           fchown(output->fd, old.st_uid, old.st_gid) == 0 &&
           fchmod(output->fd, old.st_mode & ACCESSPERMS) == 0;
}

/* The space is reserved first, so that a full disk leaves the old content. */
static int output_copy(const struct output *output)
{
    off_t at = 0, bytes = lseek(output->fd, 0, SEEK_END);
    ssize_t sent = 1;
    if (fallocate(output->old_fd, FALLOC_FL_KEEP_SIZE, 0, bytes) != 0 &&
        (errno == ENOSPC || errno == EDQUOT))
        return print_file_error("write", output->path);
    while (sent > 0)
        sent = sendfile(output->old_fd, output->fd, &at, OUTPUT_COPY_BYTES);
    if (sent < 0 || ftruncate(output->old_fd, at) != 0 || fsync(output->old_fd) != 0)
        return print_file_error("write", output->path);
    return 0;
}

int output_keep(struct output *output)
{
    char folder[PATH_MAX];
    bool exists = output->old_fd >= 0;
    if (!output->is_pending)
        return 0;
    if (exists && !output_inherit(output))
        return output_copy(output);
    if (fsync(output->fd) != 0)
        return print_file_error("write", output->name);
    if (rename(output->name, output->path) != 0) /* for example a file that is a mount point */
        return exists ? output_copy(output) : print_file_error("create", output->path);
    output->has_part = false;
    memcpy(folder, output->path, sizeof(folder));
    /* Only those who may list a folder can sync it. */
    if (path_sync_folder(dirname(folder)) != 0 && errno != EACCES)
        return print_file_error("write", output->path);
    return 0;
}

void output_close(struct output *output)
{
    if (output->terminal)
        fclose(output->terminal);
    if (output->has_part)
        (void)unlink(output->name);
    if (output->fd > STDERR_FILENO)
        close(output->fd);
    if (output->old_fd >= 0)
        close(output->old_fd);
}
