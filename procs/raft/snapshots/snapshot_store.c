/* snapshot_store.c - lists, verifies, completes and removes snapshots on disk. */
#include "procs/raft/snapshots/snapshot_store.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/node/read_error.h"
#include "base/os/failpoint.h"
#include "base/os/file.h"
#include "base/os/spool.h"
#include "procs/raft/wal/wal_meta.h"
#include "shm/pages/metrics.h"

#define STORE_DAMAGED ".damaged"
#define STORE_WRONG ".wrong" /* the manifest of a wrong state, which must never pass a check */

static void snapshot_store_index_path(char out[PATH_JOIN_BYTES], const char *folder, uint64_t index,
                                      const char *suffix)
{
    int len = snprintf(out, PATH_JOIN_BYTES, "%s/%lu%s", folder, index, suffix);
    CHECK(len > 0 && len < PATH_JOIN_BYTES);
}

static int snapshot_store_failed(const char *event, const char *path, int error)
{
    enum log_level level = error == E_STORAGE_FULL ? LOG_LEVEL_WARN : LOG_LEVEL_ERROR;
    LOG_AT(level, event, LOG_STR("path", path), LOG_STR("error", error_text(error)),
           LOG_STR("reason", log_errno_text(errno)));
    return error;
}

static int snapshot_store_error(void)
{
    return errno == ENOSPC || errno == EDQUOT ? E_STORAGE_FULL : E_IO;
}

/* ---- reading ---- */

struct store_check { /* the check of one snapshot */
    const struct snapshot_reading *reading;
    uint64_t index;
    bool is_aside;   /* its folder has the suffix STORE_DAMAGED */
    bool reads_sums; /* otherwise only the manifest and the sizes are checked */
    bool has_device_error;
};

/* Only a name that leads to no file proves damage at once. */
static int snapshot_store_unreadable(struct store_check *check, const char *path)
{
    const bool is_missing =
        errno == ENOENT || errno == ENOTDIR || errno == ELOOP || errno == EISDIR;
    const int error = is_missing ? E_CORRUPT : E_IO;
    check->has_device_error = read_error_is_of_device(errno);
    return errno == ENOENT ? error : snapshot_store_failed("snapshot_not_readable", path, error);
}

/* Returns the descriptor, or -1 with errno. The next read goes to the device. */
static int snapshot_store_open_file(const struct store_check *check, const char *name,
                                    const char *suffix, char path[PATH_JOIN_BYTES])
{
    int len = snprintf(path, PATH_JOIN_BYTES, "%s/%lu%s/%s%s", check->reading->folder, check->index,
                       check->is_aside ? STORE_DAMAGED : "", name, suffix);
    CHECK(len > 0 && len < PATH_JOIN_BYTES);
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd >= 0)
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    return fd;
}

static int snapshot_store_read_manifest(struct store_check *check, struct snapshot *snapshot)
{
    char path[PATH_JOIN_BYTES];
    struct stat info;
    struct buf bytes;
    int fd = snapshot_store_open_file(check, SNAPSHOT_MANIFEST, "", path);
    if (fd < 0)
        return snapshot_store_unreadable(check, path);
    buf_init(&bytes, SNAPSHOT_MANIFEST_BYTES);
    int error = file_read_from(&bytes, fd);
    if (error == 0)
        error = snapshot_decode(snapshot, buf_slice(&bytes));
    else
        error = error == E_IO ? snapshot_store_unreadable(check, path) : E_CORRUPT;
    if (fstat(fd, &info) == 0 && info.st_mtim.tv_sec > 0)
        snapshot->since_ms = (uint64_t)info.st_mtim.tv_sec * 1000;
    close(fd);
    buf_fini(&bytes);
    return error == 0 && snapshot->index != check->index ? E_CORRUPT : error;
}

static int snapshot_store_check_part(struct store_check *check, const struct snapshot *snapshot,
                                     enum proc worker)
{
    const struct snapshot_part *part = &snapshot->parts[PROC_WORKER_SLOT(worker)];
    const struct snapshot_reading *reading = check->reading;
    char path[PATH_JOIN_BYTES];
    uint8_t sum[SHA256_BYTES];
    struct stat info;
    uint64_t bytes;
    int fd = snapshot_store_open_file(check, proc_name(worker), ".mdb", path);
    if (fd < 0)
        return snapshot_store_unreadable(check, path);
    int error = fstat(fd, &info) == 0 ? 0 : E_IO;
    const bool has_size = error == 0 && (uint64_t)info.st_size == part->bytes;
    if (has_size && check->reads_sums)
        error = snapshot_store_sum(fd, &bytes, sum, reading->progress, reading->arg);
    if (error != 0)
        error = snapshot_store_unreadable(check, path);
    close(fd);
    if (error != 0 ||
        (has_size && (!check->reads_sums || memcmp(sum, part->sum, sizeof(sum)) == 0)))
        return error;
    if (!check->is_aside)
        LOG_ERROR("snapshot_damaged", LOG_STR("path", path),
                  LOG_STR("reason", has_size ? "wrong checksum" : "wrong file size"));
    return E_CORRUPT;
}

static int snapshot_store_check_once(struct store_check *check, struct snapshot *snapshot)
{
    check->has_device_error = false;
    int error = snapshot_store_read_manifest(check, snapshot);
    for (unsigned part = 0; part < PROC_WORKER_COUNT && error == 0; part++)
        error = snapshot_store_check_part(check, snapshot, SNAPSHOT_PROC(part));
    return error;
}

/* Waits for an error of the device to pass. E_CORRUPT with has_device_error: it has lasted. */
static int snapshot_store_check(struct store_check *check, struct snapshot *snapshot)
{
    const struct snapshot_reading *reading = check->reading;
    for (uint64_t since_ns = 0;;) {
        const int error = snapshot_store_check_once(check, snapshot);
        if (!check->has_device_error || !reading->log_folder ||
            !wal_device_answers(reading->log_folder))
            return error;
        if (!read_error_wait(&since_ns))
            return E_CORRUPT;
        if (reading->progress)
            reading->progress(reading->arg);
    }
}

/* ---- opening ---- */

static void snapshot_store_list_add(struct snapshot_list *list, struct snapshot *snapshot)
{
    size_t at = list->count++;
    list->items = mem_resize(list->items, list->count * sizeof(list->items[0]));
    for (; at > 0 && list->items[at - 1]->index < snapshot->index; at--)
        list->items[at] = list->items[at - 1];
    list->items[at] = snapshot;
}

static int snapshot_store_take(const struct snapshot_reading *reading,
                               const uint8_t cluster[WAL_CLUSTER_BYTES], uint64_t index,
                               struct snapshot_list *list)
{
    char path[PATH_JOIN_BYTES];
    struct store_check check = {.reading = reading, .index = index};
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    int error = snapshot_store_check(&check, snapshot);
    if (error == 0 && memcmp(snapshot->cluster, cluster, WAL_CLUSTER_BYTES) != 0)
        error = E_FOREIGN;
    if (error == 0) {
        snapshot_store_list_add(list, snapshot);
        return 0;
    }
    free(snapshot);
    if (error == E_CORRUPT && reading->is_read_only) {
        list->damaged++;
        return 0;
    }
    if (error == E_CORRUPT)
        return snapshot_store_set_damaged(reading->folder, index, false);
    snapshot_store_index_path(path, reading->folder, index, "");
    LOG_ERROR("snapshot_refused", LOG_STR("path", path), LOG_STR("error", error_text(error)));
    return error;
}

/* A snapshot may have been set aside for a read error that has passed since. It is of use only if
 * no good one is newer. */
static int snapshot_store_take_back(const struct snapshot_reading *reading,
                                    const uint8_t cluster[WAL_CLUSTER_BYTES], uint64_t index,
                                    uint64_t newest_index, struct snapshot_list *list)
{
    char from[PATH_JOIN_BYTES], to[PATH_JOIN_BYTES];
    struct store_check check = {
        .reading = reading, .index = index, .is_aside = true, .reads_sums = true};
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    const int error = index > newest_index ? snapshot_store_check_once(&check, snapshot) : E_EXISTS;
    snapshot_store_index_path(from, reading->folder, index, STORE_DAMAGED);
    snapshot_store_index_path(to, reading->folder, index, "");
    if (error != 0 || memcmp(snapshot->cluster, cluster, WAL_CLUSTER_BYTES) != 0) {
        free(snapshot);
        list->damaged++;
        list->has_unreadable |= error == E_IO;
        LOG_WARN("snapshot_damaged_kept", LOG_STR("folder", reading->folder),
                 LOG_STR("name", strrchr(from, '/') + 1));
        return 0;
    }
    snapshot_store_list_add(list, snapshot);
    if (reading->is_read_only)
        return 0;
    if (rename(from, to) != 0 || path_sync_folder(reading->folder) != 0)
        return snapshot_store_failed("snapshot_not_renamed", from, E_IO);
    LOG_INFO("snapshot_taken_back", LOG_STR("path", to));
    return 0;
}

/* The name must be a number, followed by this suffix. */
static bool snapshot_store_parse_index(const char *name, const char *suffix, uint64_t *index)
{
    char *end;
    if (name[0] < '1' || name[0] > '9')
        return false;
    errno = 0;
    *index = strtoull(name, &end, 10);
    return strcmp(end, suffix) == 0 && errno == 0;
}

static bool snapshot_store_is_damaged(const char *name)
{
    const char *suffix = strstr(name, STORE_DAMAGED);
    return suffix && strcmp(suffix, STORE_DAMAGED) == 0;
}

/* Lists the folder first, because both steps rename its entries. */
static int snapshot_store_scan(const struct snapshot_reading *reading,
                               const uint8_t cluster[WAL_CLUSTER_BYTES], bool is_aside,
                               struct snapshot_list *list)
{
    const uint64_t newest_index = list->count > 0 ? list->items[0]->index : 0;
    struct dirent **entries;
    const int count = scandir(reading->folder, &entries, NULL, NULL);
    int error = 0;
    if (count < 0)
        return snapshot_store_failed("snapshots_not_readable", reading->folder, E_IO);
    for (int i = 0; i < count; i++) {
        uint64_t index;
        if (error == 0 &&
            snapshot_store_parse_index(entries[i]->d_name, is_aside ? STORE_DAMAGED : "", &index))
            error = is_aside ? snapshot_store_take_back(reading, cluster, index, newest_index, list)
                             : snapshot_store_take(reading, cluster, index, list);
        free(entries[i]);
    }
    free(entries);
    return error;
}

static int snapshot_store_tidy(const char *folder)
{
    if (path_make_folder(folder) != 0)
        return snapshot_store_failed("snapshots_not_made", folder, E_IO);
    int error = snapshot_store_delete(folder, SNAPSHOT_REMOVED);
    return error != 0 ? error : snapshot_store_delete(folder, SNAPSHOT_MAKING);
}

int snapshot_store_open(const struct snapshot_reading *reading,
                        const uint8_t cluster[WAL_CLUSTER_BYTES], struct snapshot_list *list)
{
    if (reading->is_read_only && access(reading->folder, F_OK) != 0 && errno == ENOENT)
        return 0;
    int error = reading->is_read_only ? 0 : snapshot_store_tidy(reading->folder);
    error = error != 0 ? error : snapshot_store_scan(reading, cluster, false, list);
    return error != 0 ? error : snapshot_store_scan(reading, cluster, true, list);
}

void snapshot_list_fini(struct snapshot_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        free(list->items[i]);
    free(list->items);
    *list = (struct snapshot_list){0};
}

/* ---- making ---- */

int snapshot_store_begin(const char *folder, const char *name, uint64_t bytes,
                         uint64_t reserve_bytes)
{
    char path[PATH_JOIN_BYTES];
    int error = snapshot_store_delete(folder, name);
    if (error != 0)
        return error;
    if (spool_check_space(folder, bytes, reserve_bytes) == E_STORAGE_FULL)
        (void)snapshot_store_delete(folder, SNAPSHOT_REMOVED);
    if (spool_check_space(folder, bytes, reserve_bytes) == E_STORAGE_FULL)
        return E_STORAGE_FULL; /* the caller logs it now and then */
    path_join(path, folder, name);
    return mkdir(path, 0700) == 0
               ? 0
               : snapshot_store_failed("snapshot_not_begun", path, snapshot_store_error());
}

static int snapshot_store_write_manifest(const char *path, const struct snapshot *snapshot)
{
    const struct spool_options options = {.path = path, .stays_cached = true};
    struct spool spool;
    struct buf bytes;
    buf_init(&bytes, SNAPSHOT_MANIFEST_BYTES);
    snapshot_encode(&bytes, snapshot);
    int error = spool_open(&spool, &options);
    error = error != 0 ? error : spool_write(&spool, bytes.data, bytes.len);
    error = error != 0 ? error : spool_sync(&spool);
    spool_close(&spool);
    buf_fini(&bytes);
    return error;
}

int snapshot_store_name(const char *folder, const char *name, const struct snapshot *snapshot)
{
    char from[PATH_JOIN_BYTES], to[PATH_JOIN_BYTES];
    path_join(from, folder, name);
    snapshot_store_index_path(to, folder, snapshot->index, "");
    FAILPOINT("snapshot_manifest_written");
    if (path_sync_folder(from) != 0)
        return snapshot_store_failed("snapshot_not_finished", from, E_IO);
    FAILPOINT("snapshot_files_synced");
    if (rename(from, to) != 0)
        return errno == ENOTEMPTY || errno == EEXIST
                   ? E_EXISTS
                   : snapshot_store_failed("snapshot_not_finished", to, snapshot_store_error());
    FAILPOINT("snapshot_named");
    return path_sync_folder(folder) == 0
               ? 0
               : snapshot_store_failed("snapshot_not_finished", folder, E_IO);
}

int snapshot_store_finish(const char *folder, const char *name, const struct snapshot *snapshot)
{
    char inner[PATH_JOIN_BYTES], manifest[PATH_JOIN_BYTES];
    path_join(manifest, path_join(inner, folder, name), SNAPSHOT_MANIFEST);
    int error = snapshot_store_write_manifest(manifest, snapshot);
    if (error != 0)
        return snapshot_store_failed("snapshot_not_finished", manifest, error);
    return snapshot_store_name(folder, name, snapshot);
}

int snapshot_store_sum(int fd, uint64_t *bytes, uint8_t out[SHA256_BYTES],
                       void (*progress)(void *arg), void *arg)
{
    struct hash_sum *sum = hash_sum_begin();
    uint8_t *buffer = mem_alloc(SNAPSHOT_READ_BYTES);
    ssize_t got;
    *bytes = 0;
    while ((got = read(fd, buffer, SNAPSHOT_READ_BYTES)) > 0 || (got < 0 && errno == EINTR)) {
        if (got < 0)
            continue;
        hash_sum_add(sum, buffer, (size_t)got);
        (void)posix_fadvise(fd, (off_t)*bytes, got, POSIX_FADV_DONTNEED); /* maps need the cache */
        *bytes += (uint64_t)got;
        if (progress)
            progress(arg);
    }
    const int saved = errno;
    free(buffer);
    hash_sum_end(&sum, out);
    errno = saved;
    return got == 0 ? 0 : E_IO;
}

int snapshot_store_verify(const struct snapshot_reading *reading, uint64_t index,
                          bool *is_unreadable)
{
    struct store_check check = {.reading = reading, .index = index, .reads_sums = true};
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    const int error = snapshot_store_check(&check, snapshot);
    free(snapshot);
    if (is_unreadable)
        *is_unreadable = check.has_device_error;
    return error;
}

uint64_t snapshot_store_taken(const char *folder, const char *name)
{
    char path[PATH_JOIN_BYTES];
    path_join(path, folder, name);
    return path_taken(path);
}

/* ---- removing ---- */

int snapshot_store_delete(const char *folder, const char *name)
{
    char path[PATH_JOIN_BYTES];
    path_join(path, folder, name);
    return path_remove_tree(path) == 0 ? 0
                                       : snapshot_store_failed("snapshot_not_removed", path, E_IO);
}

/* Renames the folder first: a snapshot with half of its files would count as a damaged one. */
static int snapshot_store_retire_folder(const char *folder, const char *path)
{
    char removed[PATH_JOIN_BYTES];
    int error = snapshot_store_delete(folder, SNAPSHOT_REMOVED);
    if (error != 0)
        return error;
    path_join(removed, folder, SNAPSHOT_REMOVED);
    if (rename(path, removed) != 0)
        return errno == ENOENT ? 0 : snapshot_store_failed("snapshot_not_removed", path, E_IO);
    FAILPOINT("snapshot_unnamed");
    return 0;
}

static int snapshot_store_remove_folder(const char *folder, const char *path)
{
    int error = snapshot_store_retire_folder(folder, path);
    return error != 0 ? error : snapshot_store_delete(folder, SNAPSHOT_REMOVED);
}

int snapshot_store_remove(const char *folder, uint64_t index)
{
    char path[PATH_JOIN_BYTES];
    snapshot_store_index_path(path, folder, index, "");
    return snapshot_store_remove_folder(folder, path);
}

int snapshot_store_retire(const char *folder, uint64_t index)
{
    char path[PATH_JOIN_BYTES];
    snapshot_store_index_path(path, folder, index, "");
    return snapshot_store_retire_folder(folder, path);
}

bool snapshot_store_free_some(const char *folder)
{
    char path[PATH_JOIN_BYTES];
    for (unsigned part = 0; part < PROC_WORKER_COUNT; part++) {
        snapshot_part_path(path, folder, SNAPSHOT_REMOVED, 0, SNAPSHOT_PROC(part));
        if (file_shrink_unused(path, SNAPSHOT_FREE_BYTES))
            return true;
    }
    (void)snapshot_store_delete(folder, SNAPSHOT_REMOVED);
    return false;
}

int snapshot_store_set_damaged(const char *folder, uint64_t index, bool is_wrong)
{
    char from[PATH_JOIN_BYTES], to[PATH_JOIN_BYTES];
    snapshot_store_index_path(from, folder, index, "/" SNAPSHOT_MANIFEST);
    snapshot_store_index_path(to, folder, index, "/" SNAPSHOT_MANIFEST STORE_WRONG);
    const bool is_unnamed = is_wrong && rename(from, to) == 0;
    snapshot_store_index_path(from, folder, index, "");
    snapshot_store_index_path(to, folder, index, STORE_DAMAGED);
    if (is_wrong && (!is_unnamed || path_sync_folder(from) != 0))
        (void)snapshot_store_failed("snapshot_not_renamed", from, E_IO);
    LOG_ERROR("snapshot_damaged", LOG_STR("path", from), LOG_STR("kept_as", to));
    metric_add(&metrics->snapshot_repairs_total, 1);
    /* Removes an older one of this index; the next line must succeed. */
    (void)snapshot_store_remove_folder(folder, to);
    if (rename(from, to) != 0)
        return snapshot_store_failed("snapshot_not_renamed", from, E_IO);
    return path_sync_folder(folder) == 0
               ? 0
               : snapshot_store_failed("snapshot_not_renamed", folder, E_IO);
}

int snapshot_store_remove_damaged(const char *folder)
{
    char path[PATH_JOIN_BYTES];
    DIR *stream = opendir(folder);
    int error = 0;
    if (!stream)
        return snapshot_store_failed("snapshots_not_readable", folder, E_IO);
    for (struct dirent *entry; error == 0 && (entry = readdir(stream));) {
        if (!snapshot_store_is_damaged(entry->d_name))
            continue;
        path_join(path, folder, entry->d_name);
        error = snapshot_store_remove_folder(folder, path);
        if (error == 0)
            LOG_INFO("snapshot_damaged_removed", LOG_STR("path", path));
    }
    closedir(stream);
    return error;
}
