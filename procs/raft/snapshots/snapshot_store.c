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
#include "base/failpoint.h"
#include "base/file.h"
#include "base/log.h"
#include "base/spool.h"
#include "shm/metrics.h"

#define STORE_DAMAGED ".damaged"

static void snapshot_store_path(char out[SNAPSHOT_PATH_BYTES], const char *folder, const char *name)
{
    int len = snprintf(out, SNAPSHOT_PATH_BYTES, "%s/%s", folder, name);
    CHECK(len > 0 && len < SNAPSHOT_PATH_BYTES);
}

static void snapshot_store_index_path(char out[SNAPSHOT_PATH_BYTES], const char *folder,
                                      uint64_t index, const char *suffix)
{
    int len = snprintf(out, SNAPSHOT_PATH_BYTES, "%s/%lu%s", folder, index, suffix);
    CHECK(len > 0 && len < SNAPSHOT_PATH_BYTES);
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

/* A file that cannot be read is damaged, unless this process lacks the means to read it. */
static int snapshot_store_unreadable(const char *path)
{
    const int error = errno == EMFILE || errno == ENFILE || errno == ENOMEM ? E_IO : E_CORRUPT;
    return errno == ENOENT ? error : snapshot_store_failed("snapshot_not_readable", path, error);
}

/* Also returns when the file was written. E_CORRUPT: the manifest is missing or incomplete. */
static int snapshot_store_read_manifest(const char *path, struct buf *out, uint64_t *written_ms)
{
    struct stat info;
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return snapshot_store_unreadable(path);
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    if (fstat(fd, &info) == 0 && info.st_mtim.tv_sec > 0)
        *written_ms = (uint64_t)info.st_mtim.tv_sec * 1000;
    uint8_t *buffer = buf_reserve(out, SNAPSHOT_MANIFEST_BYTES);
    ssize_t got = read(fd, buffer, SNAPSHOT_MANIFEST_BYTES);
    close(fd);
    if (got <= 0)
        return E_CORRUPT;
    out->len += (size_t)got;
    return 0;
}

static bool snapshot_store_has_files(const char *folder, const struct snapshot *snapshot)
{
    char path[SNAPSHOT_PATH_BYTES];
    struct stat info;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        enum proc worker = (enum proc)(PROC_FIRST_WORKER + (int)i);
        snapshot_part_path(path, folder, NULL, snapshot->index, worker);
        if (stat(path, &info) != 0 || !S_ISREG(info.st_mode) ||
            (uint64_t)info.st_size != snapshot->parts[i].bytes)
            return false;
    }
    return true;
}

static int snapshot_store_load(const char *folder, uint64_t index, struct snapshot *snapshot)
{
    char path[SNAPSHOT_PATH_BYTES];
    struct buf bytes;
    uint64_t since_ms = 0;
    snapshot_store_index_path(path, folder, index, "/" SNAPSHOT_MANIFEST);
    buf_init(&bytes, SNAPSHOT_MANIFEST_BYTES);
    int error = snapshot_store_read_manifest(path, &bytes, &since_ms);
    error = error != 0 ? error : snapshot_decode(snapshot, buf_slice(&bytes));
    if (error == 0 && (snapshot->index != index || !snapshot_store_has_files(folder, snapshot)))
        error = E_CORRUPT;
    snapshot->since_ms = since_ms;
    buf_fini(&bytes);
    return error;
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

static int snapshot_store_take(const char *folder, const uint8_t cluster[WAL_CLUSTER_BYTES],
                               uint64_t index, struct snapshot_list *list)
{
    char path[SNAPSHOT_PATH_BYTES];
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    int error = snapshot_store_load(folder, index, snapshot);
    if (error == 0 && memcmp(snapshot->cluster, cluster, WAL_CLUSTER_BYTES) != 0)
        error = E_FOREIGN;
    if (error == 0) {
        snapshot_store_list_add(list, snapshot);
        return 0;
    }
    free(snapshot);
    if (error == E_CORRUPT) {
        list->damaged++;
        return snapshot_store_set_damaged(folder, index);
    }
    snapshot_store_index_path(path, folder, index, "");
    LOG_ERROR("snapshot_refused", LOG_STR("path", path), LOG_STR("error", error_text(error)));
    return error;
}

/* The whole name must be a number. */
static bool snapshot_store_parse_index(const char *name, uint64_t *index)
{
    char *end;
    if (name[0] < '1' || name[0] > '9')
        return false;
    errno = 0;
    *index = strtoull(name, &end, 10);
    return *end == '\0' && errno == 0;
}

static bool snapshot_store_is_damaged(const char *name)
{
    const char *suffix = strstr(name, STORE_DAMAGED);
    return suffix && strcmp(suffix, STORE_DAMAGED) == 0;
}

static int snapshot_store_scan(const char *folder, const uint8_t cluster[WAL_CLUSTER_BYTES],
                               struct snapshot_list *list)
{
    DIR *stream = opendir(folder);
    int error = 0;
    if (!stream)
        return snapshot_store_failed("snapshots_not_readable", folder, E_IO);
    for (struct dirent *entry; error == 0 && (entry = readdir(stream));) {
        uint64_t index;
        if (snapshot_store_is_damaged(entry->d_name)) {
            list->damaged++;
            LOG_WARN("snapshot_damaged_kept", LOG_STR("folder", folder),
                     LOG_STR("name", entry->d_name));
        } else if (snapshot_store_parse_index(entry->d_name, &index)) {
            error = snapshot_store_take(folder, cluster, index, list);
        }
    }
    closedir(stream);
    return error;
}

int snapshot_store_open(const char *folder, const uint8_t cluster[WAL_CLUSTER_BYTES],
                        struct snapshot_list *list)
{
    if (path_make_folder(folder) != 0)
        return snapshot_store_failed("snapshots_not_made", folder, E_IO);
    int error = snapshot_store_forget(folder, SNAPSHOT_REMOVED);
    error = error != 0 ? error : snapshot_store_forget(folder, SNAPSHOT_MAKING);
    return error != 0 ? error : snapshot_store_scan(folder, cluster, list);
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
    char path[SNAPSHOT_PATH_BYTES];
    int error = snapshot_store_forget(folder, name);
    if (error != 0)
        return error;
    if (spool_check_space(folder, bytes, reserve_bytes) == E_STORAGE_FULL)
        (void)snapshot_store_forget(folder, SNAPSHOT_REMOVED);
    if (spool_check_space(folder, bytes, reserve_bytes) == E_STORAGE_FULL)
        return E_STORAGE_FULL; /* the caller logs it now and then */
    snapshot_store_path(path, folder, name);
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
    char from[SNAPSHOT_PATH_BYTES], to[SNAPSHOT_PATH_BYTES];
    snapshot_store_path(from, folder, name);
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
    char manifest[SNAPSHOT_PATH_BYTES + 256];
    snprintf(manifest, sizeof(manifest), "%s/%s/" SNAPSHOT_MANIFEST, folder, name);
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
    free(buffer);
    hash_sum_end(&sum, out);
    return got == 0 ? 0 : E_IO;
}

static int snapshot_store_verify_part(const char *folder, const struct snapshot *snapshot,
                                      enum proc worker, void (*progress)(void *arg), void *arg)
{
    char path[SNAPSHOT_PATH_BYTES];
    uint8_t sum[SHA256_BYTES];
    uint64_t bytes;
    const struct snapshot_part *part = &snapshot->parts[PROC_WORKER_SLOT(worker)];
    snapshot_part_path(path, folder, NULL, snapshot->index, worker);
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return snapshot_store_unreadable(path);
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    int error = snapshot_store_sum(fd, &bytes, sum, progress, arg);
    if (error != 0)
        error = snapshot_store_unreadable(path);
    close(fd);
    if (error != 0)
        return error;
    if (bytes == part->bytes && memcmp(sum, part->sum, sizeof(sum)) == 0)
        return 0;
    LOG_ERROR("snapshot_damaged", LOG_STR("path", path),
              LOG_STR("reason", bytes == part->bytes ? "wrong checksum" : "wrong file size"));
    return E_CORRUPT;
}

int snapshot_store_verify(const char *folder, uint64_t index, void (*progress)(void *arg),
                          void *arg)
{
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    int error = snapshot_store_load(folder, index, snapshot);
    for (unsigned part = 0; part < PROC_WORKER_COUNT && error == 0; part++)
        error = snapshot_store_verify_part(folder, snapshot, SNAPSHOT_PROC(part), progress, arg);
    free(snapshot);
    return error;
}

uint64_t snapshot_store_taken(const char *folder, const char *name)
{
    char path[SNAPSHOT_PATH_BYTES];
    snapshot_store_path(path, folder, name);
    return path_taken(path);
}

/* ---- removing ---- */

int snapshot_store_forget(const char *folder, const char *name)
{
    char path[SNAPSHOT_PATH_BYTES];
    snapshot_store_path(path, folder, name);
    return path_remove_tree(path) == 0 ? 0
                                       : snapshot_store_failed("snapshot_not_removed", path, E_IO);
}

/* Renames the folder first: a snapshot with half of its files would count as a damaged one. */
static int snapshot_store_retire_folder(const char *folder, const char *path)
{
    char removed[SNAPSHOT_PATH_BYTES];
    int error = snapshot_store_forget(folder, SNAPSHOT_REMOVED);
    if (error != 0)
        return error;
    snapshot_store_path(removed, folder, SNAPSHOT_REMOVED);
    if (rename(path, removed) != 0)
        return errno == ENOENT ? 0 : snapshot_store_failed("snapshot_not_removed", path, E_IO);
    FAILPOINT("snapshot_unnamed");
    return 0;
}

static int snapshot_store_remove_folder(const char *folder, const char *path)
{
    int error = snapshot_store_retire_folder(folder, path);
    return error != 0 ? error : snapshot_store_forget(folder, SNAPSHOT_REMOVED);
}

int snapshot_store_remove(const char *folder, uint64_t index)
{
    char path[SNAPSHOT_PATH_BYTES];
    snapshot_store_index_path(path, folder, index, "");
    return snapshot_store_remove_folder(folder, path);
}

int snapshot_store_retire(const char *folder, uint64_t index)
{
    char path[SNAPSHOT_PATH_BYTES];
    snapshot_store_index_path(path, folder, index, "");
    return snapshot_store_retire_folder(folder, path);
}

bool snapshot_store_free_some(const char *folder)
{
    char path[SNAPSHOT_PATH_BYTES];
    for (unsigned part = 0; part < PROC_WORKER_COUNT; part++) {
        snapshot_part_path(path, folder, SNAPSHOT_REMOVED, 0, SNAPSHOT_PROC(part));
        if (file_shrink_unused(path, SNAPSHOT_FREE_BYTES))
            return true;
    }
    (void)snapshot_store_forget(folder, SNAPSHOT_REMOVED);
    return false;
}

int snapshot_store_set_damaged(const char *folder, uint64_t index)
{
    char from[SNAPSHOT_PATH_BYTES], to[SNAPSHOT_PATH_BYTES];
    snapshot_store_index_path(from, folder, index, "");
    snapshot_store_index_path(to, folder, index, STORE_DAMAGED);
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
    char path[SNAPSHOT_PATH_BYTES + 256];
    DIR *stream = opendir(folder);
    int error = 0;
    if (!stream)
        return snapshot_store_failed("snapshots_not_readable", folder, E_IO);
    for (struct dirent *entry; error == 0 && (entry = readdir(stream));) {
        if (!snapshot_store_is_damaged(entry->d_name))
            continue;
        snprintf(path, sizeof(path), "%s/%s", folder, entry->d_name);
        error = snapshot_store_remove_folder(folder, path);
        if (error == 0)
            LOG_INFO("snapshot_damaged_removed", LOG_STR("path", path));
    }
    closedir(stream);
    return error;
}
