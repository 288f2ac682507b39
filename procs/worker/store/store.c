/* store.c - see store.h, whose rules are cited by number.
 *
 * The mark is a small text file, which is replaced as a whole. It has three lines: "insi-map 1",
 * "boot <id>" and "clean <0|1>". The id names the run. Releases up to 0.3.0 wrote the kernel's boot
 * id there, which has the same length. So each release can read and overwrite the other's marks,
 * and trusts them only if they are clean. In a clean mark the id names the file (rule 8); releases
 * up to 0.4.0 wrote STORE_NO_FILE there. If the file's CRC is known (rule 9), that id is
 * "<hash of the name>+<CRC>". Releases up to 0.6.0 take it for another file, and replace the mark.
 */
#include "procs/worker/store/store.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/node/read_error.h"
#include "base/os/failpoint.h"
#include "base/os/file.h"
#include "base/os/path.h"
#include "base/os/spool.h"
#include "procs/worker/store/map_reserve.h"
#include "shm/map/map_copy.h"
#include "shm/map/map_crashes.h"

#define STORE_MARK_FORMAT 1
#define STORE_FILE_BYTES STORE_PATH_BYTES
#define STORE_TEXT_BYTES 128
#define STORE_RUN_BYTES 37
#define STORE_CRC_AT 16 /* the place of the "+" */
#define STORE_DAMAGED ".damaged"
#define STORE_NO_FILE "00000000-0000-0000-0000-000000000000"

struct store_mark {
    char run[STORE_RUN_BYTES];
    bool is_clean;
};

static int store_failed(const char *event, const char *path)
{
    LOG_ERROR(event, LOG_STR("path", path), LOG_ERRNO(errno));
    return E_IO;
}

/* ---- the mark ---- */

static void store_mark_file(char out[STORE_FILE_BYTES], const char *folder)
{
    int len = snprintf(out, STORE_FILE_BYTES, "%s/mark", folder);
    CHECK(len > 0 && len < STORE_FILE_BYTES);
}

/* E_NOT_FOUND, E_CORRUPT, E_IO. */
static int store_read_mark(const char *folder, struct store_mark *mark)
{
    char path[STORE_FILE_BYTES];
    int format = 0, is_clean = 0, end = 0, fields = 0;
    struct buf text;

    store_mark_file(path, folder);
    buf_init(&text, STORE_TEXT_BYTES);
    int error = file_read(&text, path);
    if (error == E_IO)
        error = errno == ENOENT ? E_NOT_FOUND : store_failed("map_mark_unreadable", path);
    else if (error != 0 || buf_append_byte(&text, '\0') != 0)
        error = E_CORRUPT;
    else /* NOLINTNEXTLINE(cert-err34-c,bugprone-unchecked-*): the text is checked below */
        fields = sscanf((char *)text.data, "insi-map %d boot %36s clean %d %n", &format, mark->run,
                        &is_clean, &end);
    if (error == 0 && (fields != 3 || format != STORE_MARK_FORMAT || text.data[end] != '\0' ||
                       (is_clean & ~1) != 0))
        error = E_CORRUPT;
    mark->is_clean = is_clean == 1;
    buf_fini(&text);
    return error;
}

/* A full disk has no space for a new file, but the old one already has its block. One sector is
 * written as a whole or not at all. A mark that is neither the old nor the new one counts as
 * damaged. */
static int store_overwrite_mark(const char *path, struct slice text)
{
    struct stat status;

    int fd = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return E_IO;
    bool is_written = fstat(fd, &status) == 0 && (size_t)status.st_size == text.len &&
                      pwrite(fd, text.data, text.len, 0) == (ssize_t)text.len && fsync(fd) == 0;
    close(fd);
    return is_written ? 0 : E_IO;
}

static int store_write_mark(const char *folder, const struct store_mark *mark)
{
    char path[STORE_FILE_BYTES], text[STORE_TEXT_BYTES];

    store_mark_file(path, folder);
    int len = snprintf(text, sizeof(text), "insi-map %d\nboot %s\nclean %d\n", STORE_MARK_FORMAT,
                       mark->run, mark->is_clean ? 1 : 0);
    CHECK(len > 0 && len < (int)sizeof(text));
    int error = file_replace_surely(path, slice_of(text, (size_t)len));
    int saved = errno;
    if (error != 0 && (saved == ENOSPC || saved == EDQUOT))
        error = store_overwrite_mark(path, slice_of(text, (size_t)len));
    errno = saved;
    return error != 0 ? store_failed("map_mark_failed", path) : 0;
}

static int store_remove_mark(const char *folder)
{
    char path[STORE_FILE_BYTES];

    store_mark_file(path, folder);
    return unlink(path) == 0 || errno == ENOENT ? 0 : store_failed("map_mark_failed", path);
}

/* insid keeps the file system mounted. But after `umount -l`, the same data can appear at the same
 * path on another device, without the old page cache. */
static int store_name_run(char out[STORE_RUN_BYTES], const char *folder, uint64_t token)
{
    struct stat status;

    if (stat(folder, &status) != 0)
        return store_failed("map_folder_failed", folder);
    snprintf(out, STORE_RUN_BYTES, "%016" PRIx64 "-%019" PRIx64, token, (uint64_t)status.st_dev);
    return 0;
}

/* A copy may get the inode number of a deleted original, but not the time of its last change. */
static void store_name_file(char out[STORE_RUN_BYTES], const char *path)
{
    struct stat status = {0};

    (void)stat(path, &status);
    const uint64_t changed_ns =
        (uint64_t)status.st_ctim.tv_sec * NS_PER_S + (uint64_t)status.st_ctim.tv_nsec;
    snprintf(out, STORE_RUN_BYTES, "%016" PRIx64 "-%019" PRIx64, (uint64_t)status.st_ino,
             changed_ns);
}

/* E_TOO_LARGE, E_TIMEOUT, E_IO. E_CORRUPT: a part of the file is unreadable. */
static int store_sum_file(const char *path, uint64_t deadline_ns, uint64_t *crc)
{
    struct stat status;

    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return E_IO;
    int error = fstat(fd, &status) != 0 ? E_IO : 0;
    if (error == 0 && (uint64_t)status.st_size > STORE_VERIFY_BYTES)
        error = E_TOO_LARGE;
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM); /* readahead makes large folios (rule 8) */
    uint8_t *step = mem_alloc(SPOOL_STEP_BYTES);
    *crc = 0;
    for (ssize_t got; error == 0 && (got = read(fd, step, SPOOL_STEP_BYTES)) != 0;) {
        if (got < 0)
            error = read_error_is_of_device(errno) ? E_CORRUPT : E_IO;
        else if (clock_boot_ns() >= deadline_ns)
            error = E_TIMEOUT;
        else
            *crc = hash_crc64(*crc, step, (size_t)got);
    }
    free(step);
    close(fd);
    return error;
}

static void store_add_crc(char name[STORE_RUN_BYTES], uint64_t crc)
{
    const uint64_t hash = hash_crc64(0, name, strlen(name));

    snprintf(name, STORE_RUN_BYTES, "%016" PRIx64 "+%019" PRIx64, hash, crc);
}

/* False: the mark has none. */
static bool store_get_crc(const struct store_mark *mark, uint64_t *crc)
{
    *crc = strtoull(mark->run + STORE_CRC_AT + 1, NULL, 16);
    return mark->is_clean && mark->run[STORE_CRC_AT] == '+';
}

int store_mark_clean(const char *folder, enum map_kind kind, uint64_t deadline_ns)
{
    struct store_mark mark = {.is_clean = true};
    char path[STORE_FILE_BYTES];
    uint64_t crc;

    CHECK(map_file(path, sizeof(path), folder, kind) == 0);
    store_name_file(mark.run, path);
    if (store_sum_file(path, deadline_ns, &crc) == 0)
        store_add_crc(mark.run, crc);
    return store_write_mark(folder, &mark);
}

/* Rule 8. Returns false if the disk could not store the copy. */
static bool store_uncache_copy(const struct store_options *options, const struct store_mark *mark)
{
    char path[STORE_FILE_BYTES], name[STORE_RUN_BYTES];
    uint64_t crc;

    CHECK(map_file(path, sizeof(path), options->folder, options->kind) == 0);
    store_name_file(name, path);
    if (store_get_crc(mark, &crc))
        store_add_crc(name, crc);
    if (!mark->is_clean || strcmp(mark->run, name) == 0 || strcmp(mark->run, STORE_NO_FILE) == 0)
        return true;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return true;                           /* the opening of the map reports it */
    const bool is_stored = fdatasync(fd) == 0; /* the kernel drops only clean pages */
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    close(fd);
    return is_stored;
}

/* ---- the map ---- */

int store_discard(const char *folder, const char *reason)
{
    char parent[STORE_FILE_BYTES];

    LOG_WARN("map_discarded", LOG_STR("folder", folder), LOG_STR("reason", reason));
    (void)store_remove_mark(folder); /* first, so that the map is not used even if the rest fails */
    if (path_remove_tree(folder) != 0 || path_make_folder(folder) != 0)
        return store_failed("map_discard_failed", folder);
    path_write_in_place(folder);
    snprintf(parent, sizeof(parent), "%s/..", folder);
    if (path_sync_folder(folder) != 0 || path_sync_folder(parent) != 0)
        return store_failed("map_discard_failed", folder);
    return 0;
}

int store_remove(const char *folder)
{
    return path_remove_tree(folder) == 0 ? 0 : store_failed("map_discard_failed", folder);
}

/* The state of rule 5. The signal handler can use only these variables. */

static struct {
    int fd; /* the file "crashes"; -1: faults are not counted */
    uint8_t count;
    bool (*faulted)(void *arg, int signal_number);
    void *arg;
} store_crash = {.fd = -1};

static void store_crash_file(char out[STORE_FILE_BYTES], const char *folder)
{
    snprintf(out, STORE_FILE_BYTES, "%s/crashes", folder);
}

/* The file is never synced: after a crash of the system rule 1 decides. Returns 0 if it
 * cannot be read. */
static uint8_t store_read_crashes(const char *folder)
{
    char path[STORE_FILE_BYTES];
    uint8_t count = 0;

    store_crash_file(path, folder);
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return 0;
    if (read(fd, &count, 1) != 1)
        count = 0;
    close(fd);
    return count;
}

/* If the disk had no block for a page, the write is repeated. Any other fault is counted, and then
 * goes to the handler that was there before. */
static void store_on_fault(int signal_number)
{
    int saved = errno;

    if (store_crash.faulted != NULL && store_crash.faulted(store_crash.arg, signal_number))
        _exit(1);
    if (signal_number == SIGBUS && map_reserve_give()) {
        errno = saved;
        return;
    }
    bool counts = signal_number != SIGBUS || !map_reserve_disk_is_full();
    if (counts && store_crash.fd >= 0 && pwrite(store_crash.fd, &store_crash.count, 1, 0) != 1)
        store_crash.fd = -1; /* it cannot be counted */
    errno = saved;
    map_crashes_pass_on(signal_number);
}

static void store_count_crashes(const struct store_options *options)
{
    const char *folder = options->folder;
    char path[STORE_FILE_BYTES];

    if (store_crash.fd >= 0)
        close(store_crash.fd); /* left from another map; only in tests */
    store_crash.count = (uint8_t)(store_read_crashes(folder) + 1);
    store_crash_file(path, folder);
    store_crash.fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    store_crash.faulted = options->faulted;
    store_crash.arg = options->arg;
    map_crashes_catch(store_on_fault);
}

void store_forget_crashes(const char *folder)
{
    char path[STORE_FILE_BYTES];

    if (store_crash.fd >= 0)
        close(store_crash.fd);
    store_crash.fd = -1;
    store_crash_file(path, folder);
    unlink(path);
}

/* Rule 1: the reason why the map may not be used, or NULL. */
static const char *store_objection(const struct store_mark *mark, int mark_error, const char *run)
{
    if (mark_error == E_NOT_FOUND)
        return "the map has no boot mark";
    if (mark_error != 0)
        return "the map's boot mark is damaged";
    if (mark->is_clean || strcmp(mark->run, run) == 0)
        return NULL;
    return "not closed cleanly, so pages of it may be lost";
}

static int store_check_space(const char *folder, uint64_t needed_bytes)
{
    uint64_t free_bytes;

    if (path_space(folder, &free_bytes, NULL) != 0)
        return store_failed("map_folder_failed", folder);
    return free_bytes >= needed_bytes ? 0 : E_STORAGE_FULL;
}

static void store_staging(char out[STORE_FILE_BYTES], const char *folder)
{
    int len = snprintf(out, STORE_FILE_BYTES, "%s/staged", folder);
    CHECK(len > 0 && len < STORE_FILE_BYTES);
}

int store_clear_staging(const char *folder)
{
    char staging[STORE_FILE_BYTES];

    store_staging(staging, folder);
    return path_remove_tree(staging) == 0 ? 0 : store_failed("map_staging_failed", staging);
}

/* ---- a compact map (rule 7) ---- */

static void store_compacting(char out[STORE_FILE_BYTES], const char *folder)
{
    int len = snprintf(out, STORE_FILE_BYTES, "%s/staged/compact", folder);
    CHECK(len > 0 && len < STORE_FILE_BYTES);
}

/* This file exists until readers know of the new map. */
static void store_whole_file(char out[STORE_FILE_BYTES], const char *folder)
{
    int len = snprintf(out, STORE_FILE_BYTES, "%s/staged/compact/whole", folder);
    CHECK(len > 0 && len < STORE_FILE_BYTES);
}

int store_open_compact(struct map **out, const char *folder, enum map_kind kind)
{
    char compacting[STORE_FILE_BYTES];

    *out = NULL;
    int error = store_clear_staging(folder);
    if (error != 0)
        return error;
    store_compacting(compacting, folder);
    return map_open_writer(out, compacting, kind);
}

int store_place_compact(struct map *compact, const char *folder)
{
    char whole[STORE_FILE_BYTES];

    store_whole_file(whole, folder);
    int fd = open(whole, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0)
        return store_failed("map_staging_failed", whole);
    close(fd);
    FAILPOINT("compact_whole");
    return map_move(compact, folder);
}

static int store_finish_compact(const struct store_options *options, bool *is_replaced)
{
    char compacting[STORE_FILE_BYTES], whole[STORE_FILE_BYTES];

    store_whole_file(whole, options->folder);
    if (access(whole, F_OK) != 0)
        return 0;
    store_compacting(compacting, options->folder);
    *is_replaced = true;
    return map_finish_move(compacting, options->folder, options->kind);
}

static void store_notify_losing(const struct store_options *options)
{
    if (options->losing != NULL)
        options->losing(options->arg);
}

static int store_give_up(const struct store_options *options, const char *reason)
{
    store_notify_losing(options);
    return store_discard(options->folder, reason);
}

void store_forget_damaged(const char *folder)
{
    char kept[STORE_FILE_BYTES];

    snprintf(kept, sizeof(kept), "%s" STORE_DAMAGED, folder);
    (void)unlink(kept);
}

/* Rule 10. It leaves space for the new map and a snapshot. A file that was kept earlier stays. */
static void store_keep_damaged(const struct store_options *options)
{
    char path[STORE_FILE_BYTES], kept[STORE_FILE_BYTES];
    uint64_t file_bytes, free_bytes;

    CHECK(map_file(path, sizeof(path), options->folder, options->kind) == 0);
    snprintf(kept, sizeof(kept), "%s" STORE_DAMAGED, options->folder);
    if (map_space_in(options->folder, options->kind, &file_bytes, &free_bytes) == 0 &&
        free_bytes >= 2 * file_bytes + MAP_RESERVE_MIN_BYTES && link(path, kept) == 0)
        LOG_INFO("map_set_aside", LOG_STR("kept_as", kept));
}

static int store_repair(const struct store_options *options, const char *reason, bool was_at_rest)
{
    if (options->damaged != NULL)
        options->damaged(options->arg, was_at_rest);
    if (options->verify_until_ns != 0)
        store_keep_damaged(options);
    return store_give_up(options, reason);
}

/* Rule 9, before LMDB reads the file. */
static bool store_file_differs(const struct store_options *options, const struct store_mark *mark)
{
    char path[STORE_FILE_BYTES];
    uint64_t expected, found;

    if (!store_get_crc(mark, &expected))
        return false;
    CHECK(map_file(path, sizeof(path), options->folder, options->kind) == 0);
    int error = store_sum_file(path, options->verify_until_ns, &found);
    if (error == E_CORRUPT)
        LOG_WARN("map_not_readable", LOG_STR("path", path));
    for (uint64_t since_ns = 0; error == E_CORRUPT && read_error_wait(&since_ns);)
        error = store_sum_file(path, options->verify_until_ns + clock_boot_ns() - since_ns, &found);
    return error == E_CORRUPT || (error == 0 && found != expected);
}

/* Rule 9. Any error but E_CORRUPT leaves the question open. A walk begins with a commit. */
static int store_walk(struct map *map, const struct store_options *options)
{
    struct map_copy *copy;
    bool is_over = false;

    if (!map_has_checksum(map) || map_end(map) > STORE_VERIFY_BYTES ||
        !map_has_space(map, options->needed_bytes))
        return E_BUSY;
    int error = map_copy_begin(&copy, map);
    while (error == 0 && !is_over)
        error = clock_boot_ns() < options->verify_until_ns
                    ? map_copy_read(copy, SPOOL_STEP_BYTES, NULL, NULL, &is_over)
                    : E_TIMEOUT;
    if (error == 0 && map_copy_differs(copy))
        error = E_CORRUPT;
    map_copy_end(&copy);
    return error;
}

static bool store_is_damaged(struct map *map, const struct store_options *options)
{
    if (map_was_truncated(map)) /* as by an interrupted copy of the folder */
        return true;
    int error = options->verify_until_ns != 0 && !map_is_fresh(map) ? store_walk(map, options) : 0;
    if (error == E_CORRUPT)
        LOG_ERROR("map_check_failed", LOG_STR("folder", options->folder),
                  LOG_STR("reason", "records of the saved map are damaged"));
    else if (error != 0)
        options->unverified(options->arg);
    return error == E_CORRUPT;
}

/* Decides whether the existing map may be used. If not, it is removed. */
static int store_judge(const struct store_options *options, const char *run)
{
    struct store_mark mark = {0};

    if (!map_exists(options->folder, options->kind))
        return 0;
    int mark_error = store_read_mark(options->folder, &mark);
    if (mark_error == E_IO)
        return E_IO;
    const char *objection = store_objection(&mark, mark_error, run);
    if (objection != NULL)
        return mark_error == E_CORRUPT ? store_repair(options, objection, false)
                                       : store_give_up(options, objection);
    if (store_read_crashes(options->folder) >= STORE_CRASHES)
        return store_repair(options, "the worker crashed repeatedly with this map", false);
    if (!store_uncache_copy(options, &mark))
        return store_repair(options, "the disk could not store this copy of the map", false);
    if (!store_file_differs(options, &mark))
        return 0;
    LOG_ERROR("map_check_failed", LOG_STR("folder", options->folder),
              LOG_STR("reason", "the file has changed since it was saved, or is unreadable"));
    return store_repair(options, error_text(E_CORRUPT), true);
}

/* Rules 1, 2, 5 and 7. */
static int store_prepare(const struct store_options *options)
{
    struct store_mark fresh = {.is_clean = false};
    bool is_replaced = false;

    if (path_make_folder(options->folder) != 0) {
        if (errno == ENOSPC || errno == EDQUOT)
            return E_STORAGE_FULL;
        return store_failed("map_folder_failed", options->folder);
    }
    int error = store_name_run(fresh.run, options->folder, options->token);
    if (error == 0)
        error = store_finish_compact(options, &is_replaced);
    if (error == 0)
        error = store_judge(options, fresh.run);
    if (error == 0 && is_replaced && options->replaced != NULL)
        options->replaced(options->arg);
    if (error == 0)
        error = store_clear_staging(options->folder);
    if (error != 0)
        return error;
    if (map_exists(options->folder, options->kind))
        return store_write_mark(options->folder, &fresh);
    store_notify_losing(options);
    error = store_remove_mark(options->folder); /* store_accept writes a new one */
    return error != 0 ? error : store_check_space(options->folder, options->needed_bytes);
}

int store_open(struct map **out, const struct store_options *options)
{
    const char *folder = options->folder;

    *out = NULL;
    int error = store_prepare(options);
    if (error != 0)
        return error;
    store_count_crashes(options); /* LMDB's own checks of the map may crash */
    error = map_open_writer(out, folder, options->kind);
    if (error == 0 && store_is_damaged(*out, options)) {
        map_close(out);
        error = E_CORRUPT;
    }
    if (error == E_CORRUPT || error == E_VERSION || error == E_FOREIGN) { /* rule 3 */
        error = error == E_CORRUPT ? store_repair(options, error_text(error), false)
                                   : store_give_up(options, error_text(error));
        if (error == 0)
            error = store_prepare(options);
        if (error == 0)
            error = map_open_writer(out, folder, options->kind);
    }
    if (error != 0 && error != E_STORAGE_FULL)
        LOG_ERROR("map_open_failed", LOG_STR("folder", folder),
                  LOG_STR("error", error_text(error)));
    return error;
}

/* ---- a map from elsewhere ---- */

int store_stage(const char *folder, enum map_kind kind, char out[STORE_PATH_BYTES])
{
    char staging[STORE_FILE_BYTES];

    int error = store_clear_staging(folder);
    if (error != 0)
        return error;
    store_staging(staging, folder);
    if (path_make_folder(staging) != 0)
        return store_failed("map_staging_failed", staging);
    return map_file(out, STORE_PATH_BYTES, staging, kind) == 0 ? 0 : E_IO;
}

int store_open_staged(struct map **out, const char *folder, enum map_kind kind)
{
    char staging[STORE_FILE_BYTES];

    store_staging(staging, folder);
    return map_open_writer(out, staging, kind);
}

static int store_copy_bytes(struct spool *spool, int fd, uint64_t bytes, uint64_t deadline_ns)
{
    uint8_t *step = mem_alloc(SPOOL_STEP_BYTES);
    int error = 0;

    while (error == 0 && spool->end < bytes) {
        const uint64_t left = bytes - spool->end;
        const ssize_t got =
            pread(fd, step, left < SPOOL_STEP_BYTES ? left : SPOOL_STEP_BYTES, (off_t)spool->end);
        error = got > 0 ? spool_write(spool, step, (size_t)got) : E_IO;
        if (error == 0 && spool->end < bytes && clock_boot_ns() >= deadline_ns)
            error = E_TIMEOUT;
    }
    free(step);
    return error;
}

int store_stage_copy(struct map **out, const char *folder, const struct map *map,
                     uint64_t deadline_ns)
{
    const int fd = map_fd(map);
    char to[STORE_FILE_BYTES];
    const struct spool_options options = {.path = to, .stays_cached = true, .is_mapped = true};
    struct spool spool;

    int error = store_stage(folder, map_kind(map), to);
    if (error != 0)
        return error;
    error = spool_open(&spool, &options);
    if (error == 0)
        error = store_copy_bytes(&spool, fd, map_end(map), deadline_ns);
    spool_close(&spool);
    if (error != 0) /* the map stays in use, and was read into large folios (rule 8) */
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    return error != 0 ? error : store_open_staged(out, folder, map_kind(map));
}

int store_place(struct map *staged, const char *folder)
{
    int error = store_remove_mark(folder);
    if (error != 0)
        return error;
    FAILPOINT("map_unmarked");
    return map_move(staged, folder);
}

int store_accept(const char *folder, uint64_t token)
{
    struct store_mark fresh = {.is_clean = false};

    int error = store_name_run(fresh.run, folder, token);
    if (error == 0)
        error = store_write_mark(folder, &fresh);
    return error != 0 ? error : store_clear_staging(folder);
}
