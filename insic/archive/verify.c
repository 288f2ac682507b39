/* verify.c - reads all files by index, and follows the ranges that begin at intact backups. */
#include "insic/archive/verify.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/backup/archive/archive.h"
#include "base/clock.h"
#include "base/error.h"
#include "insic/text/print.h"

struct verify_point {
    uint64_t before, date_ms;
};

struct verify {
    struct archive archive;
    struct verify_point from, to; /* the present range; zeros: none has begun */
    uint64_t end;                 /* the highest index in any name */
    unsigned checked, faults;
};

static void verify_print_range(const struct verify *verify)
{
    char from[CLOCK_RFC3339_BYTES], to[CLOCK_RFC3339_BYTES];
    print_progress_end();
    clock_format_rfc3339(verify->from.date_ms, from);
    clock_format_rfc3339(MAX(verify->from.date_ms, verify->to.date_ms), to);
    if (verify->to.before != 0)
        printf("restorable: --before %" PRIu64 " to %" PRIu64 ", %s to %s\n", verify->from.before,
               verify->to.before, from, to);
}

/* Returns whether the file is intact. One that retention has deleted meanwhile is no fault. */
static bool verify_count(struct verify *verify, const struct archive_file *file, int error)
{
    char fault[ARCHIVE_FAULT_BYTES];
    if (error != 0 && error != E_NOT_FOUND) {
        print_error("Error", "%s", archive_fault(fault, &verify->archive, file, error));
        verify->faults++;
    }
    verify->end = MAX(verify->end, file->last);
    print_progress(++verify->checked, "files");
    return error == 0;
}

static int verify_note_entry(void *arg, const struct archive_head *head,
                             const struct archive_entry *entry)
{
    struct verify_point *point = arg;
    if (entry->index == point->before)
        *point = (struct verify_point){entry->index + 1,
                                       archive_entry_date_ms(head, entry, point->date_ms)};
    return 0;
}

static void verify_log(struct verify *verify, const struct archive_file *file)
{
    struct verify_point to = verify->to;
    const int error = archive_read_log(&verify->archive, file, verify_note_entry, &to);
    if (verify_count(verify, file, error))
        verify->to = to;
}

/* Only a restore reads the backup's cluster time, which shows whether the clock is to blame. */
static void verify_warn_of_return(const struct verify *verify, const struct archive_file *file)
{
    char path[ARCHIVE_PATH_BYTES];
    if (verify->to.date_ms > file->date_ms + 1)
        print_error("Warning",
                    "%s is older than writes with lower indexes. Either a clock was set back, or "
                    "the nodes have returned to old disks, and a restore refuses that backup",
                    archive_path(path, &verify->archive, file));
}

static void verify_backup(struct verify *verify, const struct archive_file *file)
{
    if (!verify_count(verify, file, archive_check_backup(&verify->archive, file)) ||
        file->last < verify->to.before)
        return;
    verify_print_range(verify);
    if (verify->to.before != 0 && verify->to.before < file->last)
        print_error("Warning",
                    "the archive has a gap: --before %" PRIu64 " to %" PRIu64 " cannot be restored",
                    verify->to.before + 1, file->last);
    verify_warn_of_return(verify, file);
    verify->from = verify->to = (struct verify_point){file->last + 1, file->date_ms + 1};
}

/* A log file comes before a backup only if it continues the range, or ends before that backup. If
 * such a file reaches beyond the backup, it is either damaged or carries the range past it. */
static void verify_files(struct verify *verify, const struct archive_list *backups,
                         const struct archive_list *logs)
{
    unsigned next = 0;
    for (unsigned i = 0; i < logs->count; i++) {
        const struct archive_file *log = &logs->files[i];
        while (next < backups->count && log->first > verify->to.before &&
               backups->files[next].last < log->last)
            verify_backup(verify, &backups->files[next++]);
        verify_log(verify, log);
    }
    while (next < backups->count)
        verify_backup(verify, &backups->files[next++]);
    verify_print_range(verify);
}

static void verify_overlaps(struct verify *verify, const struct archive_list *logs)
{
    char conflict[ARCHIVE_CONFLICT_BYTES];
    if (archive_find_conflict(conflict, &verify->archive, logs, 0) == UINT64_MAX)
        return;
    print_error("Error", "%s", conflict);
    verify->faults++;
}

static int verify_conclude(const struct verify *verify)
{
    const char *folder = verify->archive.folder;
    const uint64_t before = verify->to.before;
    (void)fflush(stdout); /* the ranges come first; print_finish reports a failure */
    if (before == 0)
        print_error("Error", "%s has no intact backup, so nothing can be restored", folder);
    else if (before <= verify->end)
        print_error("Error",
                    "%s has no intact file %020" PRIu64 "-*.log, so the last good point is "
                    "--before %" PRIu64,
                    folder, before, before);
    if (before <= verify->end || verify->faults > 0)
        return E_IO;
    printf("OK, %u files\n", verify->checked);
    return 0;
}

int archive_verify(const char *folder)
{
    char fault[ARCHIVE_FAULT_BYTES];
    struct verify verify = {0};
    struct archive_list backups, logs = {0};
    int error = archive_open(&verify.archive, folder);
    if (error != 0) {
        print_error("Error", "%s", archive_fault(fault, &verify.archive, NULL, error));
        return E_IO;
    }
    if (archive_list_backups(&verify.archive, &backups) != 0 ||
        archive_list_logs(&verify.archive, 0, &logs) != 0) {
        error = print_file_error("read", folder);
    } else {
        verify_files(&verify, &backups, &logs);
        verify_overlaps(&verify, &logs);
        error = verify_conclude(&verify);
    }
    free(backups.files);
    free(logs.files);
    return error;
}
