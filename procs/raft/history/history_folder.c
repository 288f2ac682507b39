/* history_folder.c - reads the folder of a history. */
#include "procs/raft/history/history_folder.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/file.h"
#include "procs/raft/wal/wal_cursor.h"
#include "procs/raft/wal/wal_segment.h"

#define HISTORY_LIST_CAPACITY_MIN 64

void history_file_path(char out[PATH_JOIN_BYTES], const char *folder, uint64_t index, unsigned file)
{
    char name[BACKUP_NAME_BYTES];
    backup_file_name(name, file);
    snprintf(out, PATH_JOIN_BYTES, "%s/%" PRIu64 ".%s", folder, index, name);
}

/* ---- the list ---- */

static bool history_parse_name(struct history_snapshot *out, const char *name)
{
    char known[BACKUP_NAME_BYTES], *end;
    if (name[0] < '1' || name[0] > '9')
        return false;
    out->index = strtoull(name, &end, 10);
    for (unsigned file = 0; file < BACKUP_FILES && *end == '.'; file++) {
        backup_file_name(known, file);
        out->files = 1u << file;
        if (strcmp(end + 1, known) == 0)
            return out->index < UINT64_MAX;
    }
    return false;
}

static int history_compare(const void *a, const void *b)
{
    const struct history_snapshot *left = a, *right = b;
    return left->index < right->index ? -1 : left->index > right->index;
}

/* Turns an item for each file into an item for each snapshot. */
static void history_list_merge(struct history_list *list)
{
    size_t last = 0;
    if (list->snapshot_count == 0)
        return;
    qsort(list->snapshots, list->snapshot_count, sizeof(*list->snapshots), history_compare);
    for (size_t i = 1; i < list->snapshot_count; i++) {
        if (list->snapshots[i].index == list->snapshots[last].index)
            list->snapshots[last].files |= list->snapshots[i].files;
        else
            list->snapshots[++last] = list->snapshots[i];
    }
    list->snapshot_count = last + 1;
}

int history_list_read(struct history_list *list, const char *folder)
{
    unsigned capacity = 0;
    history_list_fini(list);
    if (wal_list_segments(folder, &list->segments, &list->segment_count) != 0)
        return E_IO;
    DIR *stream = opendir(folder);
    if (!stream)
        return E_IO;
    for (struct dirent *entry; (errno = 0, entry = readdir(stream));) {
        struct history_snapshot found;
        if (!history_parse_name(&found, entry->d_name))
            continue;
        if (list->snapshot_count == capacity)
            list->snapshots =
                mem_grow(list->snapshots, &capacity, sizeof(found), HISTORY_LIST_CAPACITY_MIN);
        list->snapshots[list->snapshot_count++] = found;
    }
    const int failure = errno;
    closedir(stream);
    history_list_merge(list);
    errno = failure;
    return failure != 0 ? E_IO : 0;
}

void history_list_fini(struct history_list *list)
{
    free(list->segments);
    free(list->snapshots);
    *list = (struct history_list){0};
}

uint64_t history_whole_after(const struct history_list *list, uint64_t index)
{
    for (size_t i = 0; i < list->snapshot_count; i++)
        if (list->snapshots[i].index > index && list->snapshots[i].files == HISTORY_WHOLE)
            return list->snapshots[i].index;
    return 0;
}

uint64_t history_whole_before(const struct history_list *list, uint64_t index)
{
    for (size_t i = list->snapshot_count; i > 0; i--)
        if (list->snapshots[i - 1].index < index && list->snapshots[i - 1].files == HISTORY_WHOLE)
            return list->snapshots[i - 1].index;
    return 0;
}

/* ---- reading ---- */

int history_read_manifest(struct snapshot *out, const char *folder, uint64_t index)
{
    char path[PATH_JOIN_BYTES];
    struct buf bytes;
    history_file_path(path, folder, index, HISTORY_MANIFEST);
    buf_init(&bytes, SNAPSHOT_MANIFEST_BYTES);
    int error = file_read(&bytes, path);
    error = error != 0 ? error : snapshot_decode(out, buf_slice(&bytes));
    buf_fini(&bytes);
    return error == E_TOO_LARGE || (error == 0 && out->index != index) ? E_CORRUPT : error;
}

/* UINT64_MAX: the segment has no entry, or cannot be read. */
static uint64_t history_first_index(const char *folder, uint64_t sequence)
{
    struct wal_cursor cursor;
    int error = wal_cursor_open(&cursor, folder, sequence);
    while (error == 0 && cursor.span.count == 0)
        error = wal_cursor_next(&cursor);
    const uint64_t index = error == 0 ? cursor.span.entries[0].index : UINT64_MAX;
    wal_cursor_close(&cursor);
    return index;
}

/* A segment that begins at or before index + 1 overrides all later entries of earlier segments. So
 * any such segment will do, although their first indexes do not always ascend. */
size_t history_find_segment(const struct history_list *list, const char *folder, uint64_t index)
{
    size_t low = 0, high = list->segment_count;
    while (high - low > 1) {
        const size_t middle = low + (high - low) / 2;
        size_t at = middle;
        uint64_t first = history_first_index(folder, list->segments[at]);
        while (first == UINT64_MAX && at + 1 < high) /* damage must not hide later segments */
            first = history_first_index(folder, list->segments[++at]);
        if (first - 1 <= index)
            low = at;
        else
            high = middle;
    }
    return low;
}
