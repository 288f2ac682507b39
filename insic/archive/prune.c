/* prune.c - checks the backup that stays, and deletes the files before it. */
#include "insic/archive/prune.h"

#include <errno.h>
#include <libgen.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/error.h"
#include "insic/text/print.h"

struct prune {
    const struct archive *archive;
    const struct archive_file *base; /* the oldest backup that stays */
};

static bool prune_precedes(const struct archive_file *file, const struct archive_file *base)
{
    return file->last < base->last ||
           (file->is_backup && file->last == base->last && file->date_ms < base->date_ms);
}

static int prune_find(void *arg, const struct archive_file *file)
{
    const struct prune *prune = arg;
    return prune_precedes(file, prune->base) ? E_EXISTS : 0;
}

static int prune_delete(void *arg, const struct archive_file *file)
{
    const struct prune *prune = arg;
    char path[ARCHIVE_PATH_BYTES];
    if (!prune_precedes(file, prune->base))
        return 0;
    if (unlink(archive_path(path, prune->archive, file)) != 0 && errno != ENOENT)
        return E_IO;
    if (!file->is_backup)
        (void)rmdir(dirname(path)); /* succeeds after the last file of a day */
    return 0;
}

static int prune_before(const struct archive *archive, const struct archive_list *backups,
                        uint64_t date_ms)
{
    char fault[ARCHIVE_FAULT_BYTES];
    for (unsigned i = backups->count; i > 0; i--) {
        struct prune prune = {archive, &backups->files[i - 1]};
        if (!archive_backup_is_older(backups, i - 1, date_ms))
            continue;
        int error = archive_walk(archive, prune_find, &prune);
        if (error != E_EXISTS) /* so the backup need not be read */
            return error;
        error = archive_check_backup(archive, prune.base);
        if (error == 0)
            return archive_walk(archive, prune_delete, &prune);
        print_error("Warning", "%s, so the backup before it stays",
                    archive_fault(fault, archive, prune.base, error));
    }
    return 0;
}

int archive_prune(const struct archive *archive, uint64_t date_ms)
{
    struct archive_list backups;
    int error = archive_list_backups(archive, &backups);
    error = error != 0 ? error : prune_before(archive, &backups, date_ms);
    if (error != 0)
        error = print_file_error("delete old files in", archive->folder);
    free(backups.files);
    return error;
}
