/* config_file.c - reading, sharing and creating the configuration file. */
#include "insid-supervisor/config_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/file.h"

#define CONFIG_FILE_BYTES_MAX (4 << 20)
#define CONFIG_FILE_MESSAGE_BYTES 1200

void config_file_to_stderr(const char *message, void *)
{
    fprintf(stderr, "insid: %s\n", message);
}

static void config_file_forget(struct buf *text)
{
    if (text->data)
        explicit_bzero(text->data, text->cap);
    buf_fini(text);
}

static void config_file_forget_text(struct config_file *file)
{
    if (file->text)
        explicit_bzero(file->text, file->len);
    free(file->text);
    file->text = NULL;
}

static void config_file_print(struct config_file *file)
{
    config_file_forget_text(file);
    file->text = config_print(&file->config);
    file->len = strlen(file->text);
}

/* Returns a sealed memfd with these bytes, or -1 with errno. */
static int config_file_seal(struct slice bytes)
{
    int fd = memfd_create("insi-config", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (fd < 0)
        return -1;
    if (file_write(fd, bytes) != 0 || fchmod(fd, 0600) != 0 ||
        fcntl(fd, F_ADD_SEALS, F_SEAL_SEAL | F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE) != 0) {
        close(fd);
        return -1;
    }
    return fd;
}

/* Returns E_TOO_LARGE, or E_IO with errno. */
static int config_file_load(struct config_file *file, struct buf *text)
{
    struct stat info;
    int fd = file_open_input(file->path);
    if (fd < 0)
        return E_IO;
    int error = fstat(fd, &info) == 0 ? file_read_from(text, fd) : E_IO;
    if (error == 0 && (!S_ISREG(info.st_mode) || strcmp(file->path, "-") == 0)) {
        int kept = config_file_seal(buf_slice(text));
        file->pipe_fd = kept > 0 ? kept : 0;
        error = kept < 0 ? E_IO : 0;
    }
    int saved = errno;
    close(fd);
    errno = saved;
    return error;
}

/* Frees the text. error is the result of reading it. */
static int config_file_parse(struct config_file *file, struct buf *text, int error,
                             config_error_fn *report, void *arg)
{
    char message[CONFIG_FILE_MESSAGE_BYTES];
    if (error != 0) {
        int saved = error == E_TOO_LARGE ? EFBIG : errno;
        snprintf(message, sizeof(message), "cannot read %s: %s", file->path, strerror(saved));
        report(message, arg);
        config_file_forget(text);
        errno = saved;
        return E_IO;
    }
    error = config_read(&file->config, buf_slice(text), file->path, &file->reading, report, arg);
    config_file_forget(text);
    if (error != 0)
        config_file_fini(file);
    else
        config_file_print(file);
    return error;
}

int config_file_read_as(struct config_file *file, const char *path,
                        const struct config_reading *reading, config_file_choose_fn *choose,
                        config_error_fn *report, void *arg)
{
    struct buf text;
    *file = (struct config_file){.path = path, .reading = *reading};
    buf_init(&text, CONFIG_FILE_BYTES_MAX);
    int error = config_file_load(file, &text);
    if (error == 0 && choose) {
        struct config places;
        config_find_places(&places, buf_slice(&text));
        file->reading.node = choose(&places);
        config_fini(&places);
    }
    return config_file_parse(file, &text, error, report, arg);
}

int config_file_read(struct config_file *file, const char *path,
                     const struct config_reading *reading, config_error_fn *report, void *arg)
{
    return config_file_read_as(file, path, reading, NULL, report, arg);
}

int config_file_read_again(struct config_file *fresh, const struct config_file *file,
                           config_error_fn *report, void *arg)
{
    struct buf text;
    if (file->pipe_fd == 0)
        return config_file_read(fresh, file->path, &file->reading, report, arg);
    LOG_WARN("config_note", LOG_STR("reason", "the configuration came through a pipe, so a reload "
                                              "reads only the certificates again"));
    *fresh = (struct config_file){.path = file->path, .reading = file->reading};
    buf_init(&text, CONFIG_FILE_BYTES_MAX);
    int error =
        lseek(file->pipe_fd, 0, SEEK_SET) == 0 ? file_read_from(&text, file->pipe_fd) : E_IO;
    return config_file_parse(fresh, &text, error, report, arg);
}

void config_file_copy(struct config_file *copy, const struct config_file *file)
{
    *copy = (struct config_file){.path = file->path};
    CHECK(config_parse(&copy->config, slice_of(file->text, file->len), file->path,
                       config_file_to_stderr, NULL) == 0);
    config_file_print(copy);
}

void config_file_adopt(struct config_file *file, struct config_file *fresh)
{
    const struct config_file old = *file;
    file->text = fresh->text;
    file->len = fresh->len;
    file->config.tls = fresh->config.tls;
    file->config.confine = fresh->config.confine;
    file->certificates = fresh->certificates;
    fresh->text = old.text;
    fresh->len = old.len;
    fresh->config.tls = old.config.tls;
    config_file_fini(fresh);
}

int config_file_load_certificates(struct config_file *file, const struct config *used,
                                  certificates_report_fn *report, void *arg)
{
    int error = certificates_load(&file->config, used, &file->certificates, report, arg);
    if (error == 0)
        config_file_print(file);
    return error;
}

void config_file_log_notes(const struct config_file *file)
{
    for (unsigned i = 0; i < file->config.note_count; i++)
        LOG_WARN("config_note", LOG_STR("reason", file->config.notes[i]));
}

int config_file_find_places(struct config_file *file, const char *path)
{
    struct buf text;
    struct stat info;
    *file = (struct config_file){.path = path};
    buf_init(&text, CONFIG_FILE_BYTES_MAX);
    bool is_regular = stat(path, &info) == 0 && S_ISREG(info.st_mode); /* a pipe is used up */
    int error = is_regular ? file_read(&text, path) : E_IO;
    if (error == 0) {
        config_find_places(&file->config, buf_slice(&text));
        file->text = mem_copy_string(""); /* config_file_fini frees both */
    }
    config_file_forget(&text);
    return error != 0 ? E_IO : 0;
}

void config_file_fini(struct config_file *file)
{
    if (file->text)
        config_fini(&file->config);
    config_file_forget_text(file);
    if (file->pipe_fd != 0)
        close(file->pipe_fd);
    file->pipe_fd = 0;
}

int config_file_share(const struct config_file *file)
{
    return config_file_seal(slice_of(file->text, file->len));
}

int config_file_share_without_secrets(const struct config_file *file)
{
    struct config_file current; /* file->config misses most of what a reload has changed */
    config_file_copy(&current, file);
    char *text = config_print_without_secrets(&current.config);
    config_file_fini(&current);
    int fd = config_file_seal(slice_text(text)), saved = errno;
    free(text);
    errno = saved;
    return fd;
}

/* Returns a new descriptor, or -1 with errno. */
static int config_file_open_output(const char *path, bool *is_new)
{
    struct stat info;
    *is_new = false;
    if (file_leads_to(path, STDOUT_FILENO))
        return fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
    if (stat(path, &info) == 0 && (S_ISFIFO(info.st_mode) || S_ISCHR(info.st_mode)))
        return open(path, O_WRONLY | O_CLOEXEC | O_NOCTTY);
    *is_new = true;
    return open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
}

int config_file_create(const char *path, enum config_template kind)
{
    bool is_new;
    int fd = config_file_open_output(path, &is_new);
    if (fd < 0) {
        int cause = errno;
        fprintf(stderr, "insid: cannot create %s: %s\n", path, strerror(cause));
        return cause == EEXIST ? E_EXISTS : E_IO;
    }
    char *text = config_template(kind);
    int error = file_write(fd, slice_text(text));
    if (error == 0 && is_new && fsync(fd) != 0)
        error = E_IO;
    if (error != 0)
        fprintf(stderr, "insid: cannot write %s: %s\n", path, strerror(errno));
    if (error != 0 && is_new)
        unlink(path);
    close(fd);
    explicit_bzero(text, strlen(text));
    free(text);
    return error;
}

void config_file_drop_lease(const char *path)
{
    struct buf text;
    struct stat info;
    /* The new file is private, and would take the place of a link. */
    if (lstat(path, &info) != 0 || !S_ISREG(info.st_mode) || info.st_uid != geteuid())
        return;
    buf_init(&text, CONFIG_FILE_BYTES_MAX);
    if (file_read(&text, path) == 0 && buf_append_byte(&text, '\0') == 0 &&
        strlen((char *)text.data) + 1 == text.len &&
        config_template_drop_lease((char *)text.data) &&
        file_replace(path, slice_text((char *)text.data)) == 0 &&
        chmod(path, info.st_mode & ALLPERMS) == 0)
        fprintf(stderr, "insid: %s: deleted the outdated line 'reads: lease'\n", path);
    if (text.data)
        explicit_bzero(text.data, text.cap);
    buf_fini(&text);
}
