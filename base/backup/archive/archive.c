/* archive.c - names and lists the files of an archive. */
#include "base/backup/archive/archive.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/os/file.h"

#define ARCHIVE_ID_DIGITS ((size_t)2 * ARCHIVE_CLUSTER_BYTES)

char *archive_path(char out[ARCHIVE_PATH_BYTES], const struct archive *archive,
                   const struct archive_file *file)
{
    char date[CLOCK_RFC3339_BYTES];
    if (!file) {
        snprintf(out, ARCHIVE_PATH_BYTES, "%s/" ARCHIVE_ID_FILE, archive->folder);
    } else if (file->is_backup) {
        snprintf(out, ARCHIVE_PATH_BYTES, "%s/%020" PRIu64 "-%" PRIu64 ".backup", archive->folder,
                 file->last, file->date_ms);
    } else {
        clock_format_rfc3339(file->date_ms, date);
        snprintf(out, ARCHIVE_PATH_BYTES, "%s/%.10s/%020" PRIu64 "-%020" PRIu64 ".log",
                 archive->folder, date, file->first, file->last);
    }
    return out;
}

static const char *archive_fault_words(int error)
{
    switch (error) {
    case E_NOT_FOUND:
        return "is missing";
    case E_FOREIGN:
        return "belongs to another cluster";
    case E_VERSION:
        return "needs a newer release";
    case E_IO:
        return "cannot be read: ";
    default:
        return "is damaged";
    }
}

char *archive_fault(char out[ARCHIVE_FAULT_BYTES], const struct archive *archive,
                    const struct archive_file *file, int error)
{
    char path[ARCHIVE_PATH_BYTES];
    const char *cause = error == E_IO ? log_errno_text(errno) : "";
    if (!file && error == E_NOT_FOUND) /* a fetch writes the id last */
        cause = " (if 'insi-offsite fetch' did not finish, repeat the fetch)";
    snprintf(out, ARCHIVE_FAULT_BYTES, "%s %s%s", archive_path(path, archive, file),
             archive_fault_words(error), cause);
    return out;
}

int archive_open(struct archive *archive, const char *folder)
{
    char path[ARCHIVE_PATH_BYTES];
    struct buf text;
    *archive = (struct archive){.folder = folder};
    if (strlen(folder) >= PATH_BYTES) {
        errno = ENAMETOOLONG;
        return E_IO;
    }
    buf_init(&text, 2 * ARCHIVE_ID_DIGITS);
    int error = file_read(&text, archive_path(path, archive, NULL));
    if (error == E_IO)
        error = errno == ENOENT ? E_NOT_FOUND : E_IO;
    else if (error != 0 || text.len != ARCHIVE_ID_DIGITS + 1 ||
             !hash_parse_hex(slice_of(text.data, ARCHIVE_ID_DIGITS), archive->cluster,
                             ARCHIVE_CLUSTER_BYTES))
        error = E_CORRUPT;
    buf_fini(&text);
    return error;
}

/* ---- walking ---- */

struct archive_walker {
    const struct archive *archive;
    archive_file_fn *visit;
    void *arg;
    uint64_t day_ms; /* the day of the folder that the walk reads */
};

typedef int archive_name_fn(struct archive_walker *walker, const char *path, const char *name);

/* A folder that retention has just removed is empty. */
static int archive_walk_folder(struct archive_walker *walker, const char *folder,
                               archive_name_fn *take)
{
    char path[ARCHIVE_PATH_BYTES];
    DIR *stream = opendir(folder);
    if (!stream)
        return errno == ENOENT || errno == ENOTDIR ? 0 : E_IO;
    int error = 0;
    while (error == 0) {
        errno = 0;
        const struct dirent *entry = readdir(stream);
        if (!entry) {
            error = errno != 0 ? E_IO : 0;
            break;
        }
        if (snprintf(path, sizeof(path), "%s/%s", folder, entry->d_name) < (int)sizeof(path))
            error = take(walker, path, entry->d_name);
    }
    closedir(stream);
    return error;
}

/* A name counts only if archive_path would write it exactly so. */
static int archive_take_file(struct archive_walker *walker, const char *path, const char *name)
{
    char proper[ARCHIVE_PATH_BYTES], *end;
    const uint64_t first = strtoull(name, &end, 10);
    const uint64_t second = *end == '-' ? strtoull(end + 1, &end, 10) : 0;
    const bool is_backup = strcmp(end, ".backup") == 0;
    const struct archive_file file = {.is_backup = is_backup,
                                      .first = first,
                                      .last = is_backup ? first : second,
                                      .date_ms = is_backup ? second : walker->day_ms};
    if (first == 0 || file.last < first || file.last > INT64_MAX ||
        strcmp(archive_path(proper, walker->archive, &file), path) != 0)
        return 0;
    return walker->visit(walker->arg, &file);
}

static int archive_take_file_or_day(struct archive_walker *walker, const char *path,
                                    const char *name)
{
    struct tm day = {0};
    const char *end = strptime(name, "%Y-%m-%d", &day);
    if (!end || *end != '\0')
        return archive_take_file(walker, path, name);
    walker->day_ms = (uint64_t)timegm(&day) * 1000;
    return archive_walk_folder(walker, path, archive_take_file);
}

int archive_walk(const struct archive *archive, archive_file_fn *visit, void *arg)
{
    struct archive_walker walker = {.archive = archive, .visit = visit, .arg = arg};
    return archive_walk_folder(&walker, archive->folder, archive_take_file_or_day);
}

static int archive_on_any_file(void *, const struct archive_file *)
{
    return E_EXISTS;
}

bool archive_exists(const char *folder)
{
    struct archive archive;
    return archive_open(&archive, folder) == 0 ||
           archive_walk(&archive, archive_on_any_file, NULL) == E_EXISTS;
}

/* ---- listing ---- */

struct archive_listing {
    struct archive_list *list;
    bool wants_backups;
    uint64_t from;
};

static int archive_list_add(void *arg, const struct archive_file *file)
{
    const struct archive_listing *listing = arg;
    struct archive_list *list = listing->list;
    if (file->is_backup != listing->wants_backups || file->last < listing->from)
        return 0;
    if (list->count == list->capacity)
        list->files = mem_grow(list->files, &list->capacity, sizeof(*file), 16);
    list->files[list->count++] = *file;
    return 0;
}

static int archive_compare(const void *a, const void *b)
{
    const struct archive_file *left = a, *right = b;
    if (left->first != right->first)
        return left->first < right->first ? -1 : 1;
    return left->date_ms < right->date_ms ? -1 : left->date_ms > right->date_ms;
}

static int archive_list(const struct archive *archive, struct archive_listing listing)
{
    struct archive_list *list = listing.list;
    *list = (struct archive_list){0};
    const int error = archive_walk(archive, archive_list_add, &listing);
    if (error == 0 && list->count > 0)
        qsort(list->files, list->count, sizeof(*list->files), archive_compare);
    return error;
}

int archive_list_backups(const struct archive *archive, struct archive_list *out)
{
    return archive_list(archive, (struct archive_listing){.list = out, .wants_backups = true});
}

int archive_list_logs(const struct archive *archive, uint64_t from, struct archive_list *out)
{
    return archive_list(archive, (struct archive_listing){.list = out, .from = from});
}

bool archive_backup_is_older(const struct archive_list *backups, unsigned number, uint64_t date_ms)
{
    const uint64_t made_ms = backups->files[number].date_ms, now_ms = clock_wall_ms();
    for (unsigned i = 0; i < number; i++) {
        if (backups->files[i].date_ms > made_ms && backups->files[i].date_ms <= now_ms)
            return false;
    }
    return made_ms < date_ms;
}
