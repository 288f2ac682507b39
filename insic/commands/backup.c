/* backup.c - saves the state of the cluster in a file, and checks such a file. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/backup.h"
#include "base/error.h"
#include "base/file.h"
#include "insic/command.h"
#include "insic/download.h"
#include "insic/output.h"
#include "insic/print.h"
#include "insic/terminal.h"

/* The server responds when it has made a snapshot, which may take hours, or when that has stalled.
 * TCP keepalive detects a dead host, so this limit is only for a node that is frozen. */
#define BACKUP_BEGIN_MS (24ull * 60 * 60 * 1000)
#define BACKUP_SILENCE_MS (5ull * 60 * 1000)

static int backup_on_bytes(void *arg, const struct target *from, struct slice bytes)
{
    if (backup_check_add(arg, bytes) == 0)
        return 0;
    print_error("Error", "the response of %s is not a backup", from->name);
    return E_IO;
}

static int backup_on_end(void *arg)
{
    int fault = backup_check_end(arg);
    if (fault == 0 || fault == E_TRUNCATED)
        return fault;
    if (fault == E_INVALID)
        print_error("Error",
                    "the node's snapshot is damaged, so nothing was saved; ask another node");
    else
        print_error("Error", "bytes of the backup have changed on the way; nothing was saved");
    return E_IO;
}

static void backup_print(FILE *out, const char *file, const struct backup_check *check)
{
    terminal_print_name(out, slice_text(file));
    fprintf(out, ": complete, %" PRIu64 " bytes, state after log index %" PRIu64 "\n", check->bytes,
            check->head.index);
}

static void backup_on_progress(void *arg, const struct backup_check *check)
{
    (void)arg;
    print_progress_bytes(check->taken, check->bytes);
}

static int backup_verify(const char *file)
{
    struct backup_check check;
    int fd = file_open_input(file);
    if (fd < 0)
        return print_file_error("read", file);
    int error = backup_check_file(&check, fd, backup_on_progress, NULL);
    int cause = errno;
    print_progress_end();
    close(fd);
    errno = cause;
    if (error == E_IO)
        return print_file_error("read", file);
    if (error != 0)
        print_error("Error", "%s %s", file, backup_fault(&check, error));
    else
        backup_print(stdout, file, &check);
    return error != 0 ? E_IO : 0;
}

int command_backup(struct client *client, struct arguments *arguments)
{
    const char *file = arguments->list[0];
    struct backup_check check;
    uint64_t bytes;
    if (arguments_flag(arguments, "--verify"))
        return backup_verify(file);
    const struct download_params params = {.path = "/admin/backup",
                                           .query = "",
                                           .type = "application/octet-stream",
                                           .file = file,
                                           .mode = 0600,
                                           .begin_ms = BACKUP_BEGIN_MS,
                                           .silence_ms = BACKUP_SILENCE_MS,
                                           .check_bytes = backup_on_bytes,
                                           .check_end = backup_on_end,
                                           .arg = &check};
    backup_check_begin(&check);
    int error = download_save(client, &params, &bytes);
    backup_check_free(&check);
    if (error == 0)
        backup_print(output_is_stdout(file) ? stderr : stdout, file, &check);
    return error;
}
