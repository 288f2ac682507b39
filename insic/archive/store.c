/* store.c - finds the end of an archive, and writes its files. */
#include "insic/archive/store.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/os/file.h"
#include "insic/text/print.h"

/* A week has many files, so the pause between two listings is a multiple of what one takes. */
#define STORE_LIST_PAUSE_TIMES 200
#define STORE_LIST_PAUSE_MAX_MS 300000

uint64_t archive_store_sum(const struct archive_entry *entry)
{
    return hash_crc64(entry->term, entry->payload.data, entry->payload.len);
}

bool archive_store_is_whole(const struct archive_store *store)
{
    return store->backup.last != 0 && store->unbroken_from <= store->backup.last + 1;
}

static uint64_t store_file_bytes(const struct archive_store *store, const struct archive_file *file)
{
    char path[ARCHIVE_PATH_BYTES];
    struct stat info;
    return stat(archive_path(path, &store->archive, file), &info) == 0 ? (uint64_t)info.st_size : 0;
}

/* Files that cannot be listed cannot be restored either. */
static void store_check_logs(struct archive_store *store)
{
    const uint64_t begin_ms = clock_boot_ms();
    uint64_t next = store->backup.last + 1;
    struct archive_list logs;
    if (begin_ms < store->list_due_ms || !archive_store_is_whole(store))
        return;
    const int error = archive_list_logs(&store->archive, next, &logs);
    for (unsigned i = 0; error == 0 && i < logs.count && logs.files[i].first <= next; i++)
        next = MAX(next, logs.files[i].last + 1);
    free(logs.files);
    if (next < store->synced.next_index) {
        print_error("Warning",
                    "%s has lost the file with entry %" PRIu64 ", and needs a new backup",
                    store->archive.folder, next);
        store->unbroken_from = store->synced.next_index;
    }
    const uint64_t end_ms = clock_boot_ms();
    store->list_due_ms =
        end_ms + MIN(STORE_LIST_PAUSE_TIMES * (end_ms - begin_ms + 1), STORE_LIST_PAUSE_MAX_MS);
}

int archive_store_check(struct archive_store *store)
{
    char path[ARCHIVE_PATH_BYTES];
    store_check_logs(store);
    if (store->backup.last == 0 ||
        (path_find(archive_path(path, &store->archive, NULL)) != E_NOT_FOUND &&
         path_find(archive_path(path, &store->archive, &store->backup)) != E_NOT_FOUND))
        return 0;
    print_error("Error", "%s was removed; copy the files of an archive, but never move them", path);
    return E_IO;
}

/* ---- opening ---- */

static int store_note_last(void *arg, const struct archive_head *head,
                           const struct archive_entry *entry)
{
    struct archive_store *store = arg;
    store->synced.last_sum = archive_store_sum(entry);
    store->newest_ms = MAX(store->newest_ms, head->date_ms);
    return 0;
}

/* Damage must not end the archiving, so a new backup bridges it. */
static int store_read_last(struct archive_store *store, const struct archive_file *file)
{
    char fault[ARCHIVE_FAULT_BYTES];
    const int error = archive_read_log(&store->archive, file, store_note_last, store);
    store->synced.has_last = error == 0;
    if (error == 0)
        return 0;
    print_error(error == E_CORRUPT ? "Warning" : "Error", "%s",
                archive_fault(fault, &store->archive, file, error));
    store->unbroken_from = file->last + 1;
    return error == E_CORRUPT ? 0 : E_IO;
}

static int store_follow_logs(struct archive_store *store, const struct archive_list *logs)
{
    const struct archive_file *last = NULL;
    uint64_t next = store->backup.last + 1;
    for (unsigned i = 0; i < logs->count; i++) {
        const struct archive_file *file = &logs->files[i];
        if (file->first > next) {
            print_error("Warning", "%s lacks the entries %" PRIu64 " to %" PRIu64,
                        store->archive.folder, next, file->first - 1);
            store->unbroken_from = file->first;
        }
        if (file->last + 1 >= next) {
            next = file->last + 1;
            last = file;
        }
        store->log_bytes += store_file_bytes(store, file);
    }
    store->synced.next_index = next;
    return last ? store_read_last(store, last) : 0;
}

static int store_find_end(struct archive_store *store)
{
    struct archive_list backups, logs = {0};
    int error = archive_list_backups(&store->archive, &backups);
    if (error == 0 && backups.count > 0) {
        store->backup = backups.files[backups.count - 1];
        store->backup_bytes = store_file_bytes(store, &store->backup);
        store->oldest_ms = backups.files[0].date_ms;
        store->second_ms = backups.count > 1 ? backups.files[1].date_ms : 0;
        store->newest_ms = store->backup.date_ms;
    }
    error = error != 0 ? error : archive_list_logs(&store->archive, store->backup.last, &logs);
    if (error != 0)
        error = print_file_error("read", store->archive.folder);
    else if (backups.count + logs.count > 0)
        error = store_follow_logs(store, &logs);
    store->written = store->synced;
    free(backups.files);
    free(logs.files);
    return error;
}

/* NFS locks only files that are open for writing, so the folder itself would not do. */
static int store_lock(struct archive_store *store, const char *folder)
{
    char path[ARCHIVE_PATH_BYTES];
    if (path_make_folder(folder) != 0)
        return print_file_error("create", folder);
    snprintf(path, sizeof(path), "%s/..", folder);
    (void)path_sync_folder(path); /* only those who may list a folder can sync it */
    snprintf(path, sizeof(path), "%s/.lock", folder);
    store->lock_fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (store->lock_fd >= 0 && flock(store->lock_fd, LOCK_EX | LOCK_NB) == 0)
        return 0;
    if (errno != EWOULDBLOCK)
        return print_file_error("lock", path);
    print_error("Error", "another archiver is writing to %s", folder);
    return E_IO;
}

int archive_store_open(struct archive_store *store, const char *folder)
{
    char fault[ARCHIVE_FAULT_BYTES];
    *store = (struct archive_store){.lock_fd = -1, .fd = -1};
    snprintf(store->log_part, sizeof(store->log_part), "%s/.entries", folder);
    snprintf(store->backup_part, sizeof(store->backup_part), "%s/.download", folder);
    if (store_lock(store, folder) != 0)
        return E_IO;
    const int error = archive_open(&store->archive, folder);
    store->has_id = error == 0;
    if (store->has_id)
        return store_find_end(store);
    if (error == E_NOT_FOUND && !archive_exists(folder))
        return 0;
    print_error("Error", "%s; put it back, or give a new directory",
                archive_fault(fault, &store->archive, NULL, error));
    return E_IO;
}

/* ---- writing ---- */

static int store_begin_part(struct archive_store *store)
{
    (void)unlink(store->log_part);
    store->fd = open(store->log_part, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    store->sum = hash_sum_begin();
    store->part_bytes = 0;
    return store->fd >= 0 ? 0 : E_IO;
}

static int store_write(struct archive_store *store, struct slice bytes)
{
    hash_sum_add(store->sum, bytes.data, bytes.len);
    store->part_bytes += bytes.len;
    return file_write(store->fd, bytes);
}

/* Forgets what has no name yet. Keeps errno. */
static void store_end_part(struct archive_store *store)
{
    const int cause = errno;
    if (store->fd >= 0) {
        close(store->fd);
        (void)unlink(store->log_part);
    }
    store->fd = -1;
    hash_sum_end(&store->sum, NULL);
    store->written = store->synced;
    errno = cause;
}

static int store_rename(const struct archive_store *store, const char *part,
                        const struct archive_file *file)
{
    char path[ARCHIVE_PATH_BYTES], copy[ARCHIVE_PATH_BYTES];
    const char *folder = dirname(archive_path(copy, &store->archive, file));
    if ((mkdir(folder, 0700) != 0 && errno != EEXIST) ||
        rename(part, archive_path(path, &store->archive, file)) != 0 ||
        path_sync_folder(folder) != 0)
        return E_IO;
    return path_sync_folder(store->archive.folder);
}

static int store_keep_part(const struct archive_store *store, struct slice last_bytes,
                           const struct archive_file *file)
{
    if (file_write(store->fd, last_bytes) != 0 || fsync(store->fd) != 0)
        return E_IO;
    return store_rename(store, store->log_part, file);
}

int archive_store_set_id(struct archive_store *store, const uint8_t *cluster)
{
    char text[2 * ARCHIVE_CLUSTER_BYTES + 1];
    memcpy(store->archive.cluster, cluster, ARCHIVE_CLUSTER_BYTES);
    hash_hex(cluster, ARCHIVE_CLUSTER_BYTES, text);
    text[sizeof(text) - 1] = '\n';
    int error = store_begin_part(store);
    error = error != 0 ? error : store_keep_part(store, slice_of(text, sizeof(text)), NULL);
    store_end_part(store);
    store->has_id = error == 0;
    return error;
}

int archive_store_sync(struct archive_store *store)
{
    const struct archive_file file = {.first = store->synced.next_index,
                                      .last = store->written.next_index - 1,
                                      .date_ms = store->part_date_ms};
    uint8_t sum[SHA256_BYTES];
    if (store->fd < 0)
        return 0;
    hash_sum_end(&store->sum, sum);
    const int error = store_keep_part(store, slice_of(sum, sizeof(sum)), &file);
    if (error == 0) {
        store->synced = store->written;
        store->log_bytes += store->part_bytes;
    }
    store_end_part(store);
    return error;
}

static int store_begin_log(struct archive_store *store, const struct archive_head *head)
{
    uint8_t bytes[ARCHIVE_HEAD_BYTES];
    archive_head_encode(bytes, head);
    store->part_date_ms = head->date_ms;
    const int error = store_begin_part(store);
    return error != 0 ? error : store_write(store, slice_of(bytes, sizeof(bytes)));
}

int archive_store_append(struct archive_store *store, const struct archive_head *head,
                         struct slice entries, const struct archive_end *end)
{
    store->written = *end;
    if (store->fd < 0 && entries.len == 0) {
        store->synced = *end;
        return 0;
    }
    if ((store->fd < 0 && store_begin_log(store, head) != 0) || store_write(store, entries) != 0) {
        store_end_part(store);
        return E_IO;
    }
    return store->part_bytes >= ARCHIVE_LOG_BYTES ? archive_store_sync(store) : 0;
}

int archive_store_skip(struct archive_store *store, uint64_t index)
{
    if (archive_store_sync(store) != 0)
        return E_IO;
    store->written = store->synced = (struct archive_end){.next_index = index};
    store->unbroken_from = index;
    return 0;
}

int archive_store_add_backup(struct archive_store *store, uint64_t index, uint64_t date_ms)
{
    const struct archive_file file = {
        .is_backup = true, .first = index, .last = index, .date_ms = date_ms};
    if (store_rename(store, store->backup_part, &file) != 0)
        return E_IO;
    store->backup = file;
    store->backup_bytes = store_file_bytes(store, &file);
    store->log_bytes = 0;
    return 0;
}

void archive_store_close(struct archive_store *store)
{
    store_end_part(store);
    if (store->lock_fd >= 0)
        close(store->lock_fd);
}
