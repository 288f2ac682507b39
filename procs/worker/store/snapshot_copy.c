/* snapshot_copy.c - writes a worker's part of a snapshot, in a helper thread. */
#include "procs/worker/store/snapshot_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "shm/pages/metrics.h"

/* One transaction reads this much, in a millisecond or less. The thread then pauses. */
#define COPY_STEP_BYTES (256u << 10)
#define COPY_LAG_BYTES (4ull * COPY_STEP_BYTES)
#define COPY_WAIT_NS NS_PER_MS     /* pause while the worker still copies a large old record */
#define COPY_SUM_SPEED (64u << 20) /* bytes a second, at least; the file is usually cached */

/* Raft logs once that there is no space. If the folder is missing, the snapshot was abandoned in
 * the meantime. */
static int copy_failed(const struct snapshot_copy *copy, const char *what, int error)
{
    if (error == E_STORAGE_FULL)
        return error;
    if (errno == ENOENT)
        return E_CLOSED;
    LOG_WARN("snapshot_copy_failed", LOG_STR("path", copy->path), LOG_STR("call", what),
             LOG_STR("error", error_text(error)), LOG_STR("reason", log_errno_text(errno)));
    return error;
}

/* ---- beginning ---- */

static int copy_check_space(const struct snapshot_copy *copy, struct map *map,
                            uint64_t reserve_bytes, uint64_t *bytes)
{
    char folder[PATH_MAX];
    uint64_t records;
    MDB_txn *txn;

    int error = map_write_begin(map, &txn);
    if (error != 0)
        return error;
    error = map_data_size(map, txn, bytes, &records);
    map_write_abort(map);
    if (error != 0)
        return error;
    snprintf(folder, sizeof(folder), "%s", copy->path);
    error = spool_check_space(dirname(folder), *bytes, reserve_bytes);
    return error != 0 ? copy_failed(copy, "statvfs", error) : 0;
}

int snapshot_copy_begin(struct snapshot_copy *copy, struct map *map, const char *path,
                        uint64_t reserve_bytes)
{
    struct spool_options options = {
        .path = path, .stays_cached = true, .is_background = true, .reserve_bytes = reserve_bytes};

    atomic_store(&copy->is_cancelled, false);
    snprintf(copy->path, sizeof(copy->path), "%s", path);
    if (path[0] == '\0')
        return map_copy_begin(&copy->state, map);
    int error = copy_check_space(copy, map, reserve_bytes, &options.preallocate_bytes);
    if (error != 0)
        return error;
    error = spool_open(&copy->spool, &options);
    if (error != 0) {
        error = copy_failed(copy, "open", error);
        if (copy->spool.fd >= 0)
            unlink(copy->path);
        spool_close(&copy->spool);
        return error;
    }
    error = map_build_begin(&copy->build, copy->path, map_kind(map));
    if (error != 0)
        copy_failed(copy, "create", error);
    else
        error = map_copy_begin(&copy->state, map);
    if (error != 0) {
        map_build_close(&copy->build);
        spool_close(&copy->spool);
        unlink(copy->path);
    }
    return error;
}

void snapshot_copy_end(struct snapshot_copy *copy)
{
    map_copy_end(&copy->state);
}

/* ---- copying ---- */

static int copy_add(enum map_database database, const MDB_val *key, const MDB_val *data, void *arg)
{
    struct snapshot_copy *copy = arg;

    int error = map_build_add(copy->build, database, key, data);
    return error != 0 ? copy_failed(copy, "add", error) : 0;
}

/* Writes to the disk what was added a few calls ago. LMDB reuses the pages that a commit frees two
 * commits later. If those were on the disk already, they would stay dirty until the last sync, and
 * the log would wait for all of them. */
static int copy_flush(struct snapshot_copy *copy)
{
    uint64_t end;

    int error = map_build_flush(copy->build, &end);
    if (error == 0 && end > COPY_LAG_BYTES)
        error = spool_follow(&copy->spool, end - COPY_LAG_BYTES);
    return error != 0 ? copy_failed(copy, "write", error) : 0;
}

/* Pauses while the worker is still saving the old version of the next record. */
static int copy_wait(const struct snapshot_copy *copy)
{
    const struct timespec wait = {.tv_nsec = COPY_WAIT_NS};

    (void)nanosleep(&wait, NULL); /* a signal may end it early */
    return atomic_load(&copy->is_cancelled) ? E_CLOSED : 0;
}

static int copy_records(struct snapshot_copy *copy)
{
    map_copy_visit_fn *visit = copy->build != NULL ? copy_add : NULL;
    struct duty_cycle cycle;
    uint64_t flushed = 0, before = 0;
    bool is_over = false;
    int error = 0;

    duty_cycle_init(&cycle, SPOOL_LEAST_SPEED);
    while (error == 0 && !is_over) {
        error = map_copy_read(copy->state, COPY_STEP_BYTES, visit, copy, &is_over);
        FAILPOINT("copy_half");
        uint64_t read = map_copy_read_bytes(copy->state);
        if (error == 0 && read == before && !is_over)
            error = copy_wait(copy);
        metric_add(&metrics->snapshot_progress_bytes_total, read - before);
        before = read;
        if (error != 0 || read - flushed < COPY_STEP_BYTES)
            continue;
        if (atomic_load(&copy->is_cancelled))
            error = E_CLOSED;
        else if (copy->build != NULL)
            error = copy_flush(copy); /* the spool pauses */
        else
            duty_cycle_end_step(&cycle, read - flushed);
        flushed = read;
    }
    return error;
}

static int copy_finish(struct snapshot_copy *copy)
{
    int error = map_build_finish(copy->build, map_copy_sum(copy->state), &copy->bytes);
    if (error == 0)
        error = spool_follow(&copy->spool, copy->bytes);
    if (error == 0)
        error = spool_sync(&copy->spool);
    return error != 0 ? copy_failed(copy, "sync", error) : 0;
}

/* Computes the checksum, and drops the file from the page cache, where nobody needs it. */
static int copy_sum(struct snapshot_copy *copy)
{
    uint8_t *bytes = mem_alloc(COPY_STEP_BYTES);
    struct hash_sum *sum = hash_sum_begin();
    struct duty_cycle cycle;
    int error = 0;

    duty_cycle_init(&cycle, COPY_SUM_SPEED);
    for (uint64_t at = 0; at < copy->bytes && error == 0;) {
        ssize_t got = pread(copy->spool.fd, bytes, COPY_STEP_BYTES, (off_t)at);
        if (got <= 0) {
            error = got < 0 && errno == EINTR ? 0 : copy_failed(copy, "read", E_IO);
            continue;
        }
        hash_sum_add(sum, bytes, (size_t)got);
        (void)posix_fadvise(copy->spool.fd, (off_t)at, got, POSIX_FADV_DONTNEED);
        at += (uint64_t)got;
        metric_add(&metrics->snapshot_progress_bytes_total, (uint64_t)got);
        duty_cycle_end_step(&cycle, (uint64_t)got);
        if (atomic_load(&copy->is_cancelled))
            error = E_CLOSED;
    }
    hash_sum_end(&sum, copy->sum);
    free(bytes);
    return error;
}

void snapshot_copy_run(struct snapshot_copy *copy)
{
    int error = copy_records(copy);
    if (copy->build == NULL) {
        copy->error = error;
        return;
    }
    FAILPOINT("copy_written");
    if (error == 0)
        error = copy_finish(copy);
    if (error == 0)
        error = copy_sum(copy);
    map_build_close(&copy->build);
    spool_close(&copy->spool);
    if (error != 0)
        unlink(copy->path);
    copy->error = error;
}

void snapshot_copy_cancel(struct snapshot_copy *copy)
{
    atomic_store(&copy->is_cancelled, true);
}
