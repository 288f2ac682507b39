/* archive_mark.c - sets and reads the times of the marks. */
#include "base/backup/archive/archive_mark.h"

#include <sys/stat.h>

#include "base/os/file.h"

#define MARK_NAME "archived"
#define MARK_COPIED_NAME ".copied"
#define MARK_AHEAD_S 60

int archive_mark_store(const struct node_paths *paths, uint64_t date_s)
{
    char path[PATH_JOIN_BYTES];
    path_join(path, paths->data, MARK_NAME);
    return file_touch_at(path, (struct timespec){.tv_sec = (time_t)date_s});
}

static uint64_t mark_read_s(const char *folder, const char *name, uint64_t now_s)
{
    char path[PATH_JOIN_BYTES];
    struct stat info;
    if (stat(path_join(path, folder, name), &info) != 0)
        return 0;
    return (uint64_t)info.st_mtime <= now_s + MARK_AHEAD_S ? (uint64_t)info.st_mtime : 0;
}

uint64_t archive_mark_read_s(const struct node_paths *paths, uint64_t now_s)
{
    return mark_read_s(paths->data, MARK_NAME, now_s);
}

uint64_t archive_mark_read_copied_s(const char *folder, uint64_t now_s)
{
    return mark_read_s(folder, MARK_COPIED_NAME, now_s);
}
