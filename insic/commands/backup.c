/* backup.c - saves the state of the cluster in a file, and checks such a file. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/backup/backup.h"
#include "base/error.h"
#include "base/os/file.h"
#include "insic/command.h"
#include "insic/net/backup_download.h"
#include "insic/text/output.h"
#include "insic/text/print.h"
#include "insic/text/terminal.h"

static void backup_print(FILE *out, const char *file, const struct backup_check *check)
{
    terminal_print_name(out, slice_text(file));
    fprintf(out, ": complete, %" PRIu64 " bytes, state after log index %" PRIu64 "\n", check->bytes,
            check->head.index);
}

static void backup_on_progress(void *, const struct backup_check *check)
{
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
    if (arguments_flag(arguments, "--verify"))
        return backup_verify(file);
    int error = backup_download(client, file, &check);
    if (error == 0)
        backup_print(output_is_stdout(file) ? stderr : stdout, file, &check);
    return error;
}
