/* wal_helper.c - the thread for slow work: prepares and removes segments, stores the floor. */
#include "procs/raft/wal/wal_private.h"

#include <errno.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/duty_cycle.h"
#include "procs/raft/wal/wal_meta.h"

/* Older segments are seldom read. In the page cache, a log that grows by gigabytes would displace
 * the maps. */
#define WAL_CACHED_SEGMENTS 16

/* ---- failures of the disk, for all threads ---- */

void wal_fail(const struct wal *wal, const char *what, int error_number)
{
    wal_mark_suspect(wal->folder);
    LOG_ERROR("log_write_failed", LOG_STR("operation", what), LOG_STR("folder", wal->folder),
              LOG_U64("segment", wal->sequence), LOG_ERRNO(error_number));
    _exit(1);
}

void wal_sync_folder(const struct wal *wal)
{
    if (wal->io->sync_folder(wal->folder) != 0)
        wal_fail(wal, "sync_folder", errno);
}

/* ---- the reserve ---- */

static void wal_helper_make_reserve(struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    uint64_t sequence = wal->reserve_sequence, spare_ns = wal->reserve_spare_ns;
    pthread_mutex_unlock(&wal->mutex);
    wal_sync_folder(wal); /* so that a crash cannot bring the last segment back as `prepared` */
    if (sequence > WAL_CACHED_SEGMENTS)
        wal_evict_segment(wal->folder, sequence - WAL_CACHED_SEGMENTS);
    int error =
        wal_prepare_segment(wal->folder, wal->segment_bytes, spare_ns, &wal->reserve_skips_zeros);
    if (error != 0 && error != E_STORAGE_FULL)
        wal_fail(wal, "prepare", errno);
    if (error != 0)
        LOG_WARN("log_reserve_failed", LOG_STR("folder", wal->folder), LOG_ERRNO(errno));
    pthread_mutex_lock(&wal->mutex);
    wal->reserve = error != 0 ? WAL_RESERVE_FAILED : WAL_RESERVE_READY;
    pthread_cond_signal(&wal->reserved);
    pthread_mutex_unlock(&wal->mutex);
}

void wal_wait_for_space(struct wal *wal)
{
    struct timespec until;
    if (!wal->lacks_space)
        LOG_ERROR("log_waits_for_room", LOG_STR("folder", wal->folder));
    wal->lacks_space = true;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &until) == 0);
    until.tv_sec++;
    if (!wal->stopping)
        (void)pthread_cond_timedwait(&wal->work, &wal->mutex, &until);
    if (!wal->stopping)
        return;
    pthread_mutex_unlock(&wal->mutex);
    pthread_exit(NULL);
}

/* Entries that were accepted must be written, and none of them was acknowledged yet. So the writer
 * waits until the disk has space. The core sees a disk that stalls, and hands over (E8). */
void wal_take_reserve(struct wal *wal)
{
    bool tried = false;
    pthread_mutex_lock(&wal->mutex);
    while (wal->reserve != WAL_RESERVE_READY) {
        atomic_store(&wal->reserve_skips_zeros, true);
        if (wal->reserve == WAL_RESERVE_FAILED) {
            if (tried)
                wal_wait_for_space(wal);
            tried = true;
            wal->reserve = WAL_RESERVE_WANTED;
            pthread_cond_signal(&wal->chores);
        }
        pthread_cond_wait(&wal->reserved, &wal->mutex);
    }
    wal->lacks_space = false;
    pthread_mutex_unlock(&wal->mutex);
}

/* ---- the floor ---- */

void wal_store_wanted_floor(struct wal *wal)
{
    pthread_mutex_lock(&wal->floor_mutex);
    pthread_mutex_lock(&wal->mutex);
    struct wal_floor floor = wal->floor;
    uint64_t raft_id = wal->identity.raft_id;
    bool is_stored = floor.first_sequence == wal->stored_sequence;
    pthread_mutex_unlock(&wal->mutex);
    if (!is_stored) {
        wal_sync_folder(wal); /* the floor may name a segment that was only just renamed */
        if (wal_store_floor(wal->folder, raft_id, &floor) != 0)
            wal_fail(wal, "floor", errno);
    }
    pthread_mutex_lock(&wal->mutex);
    wal->stored_sequence = floor.first_sequence;
    pthread_cond_signal(&wal->chores);
    pthread_mutex_unlock(&wal->mutex);
    pthread_mutex_unlock(&wal->floor_mutex);
}

/* ---- the thread ---- */

enum wal_chore {
    WAL_CHORE_NONE,
    WAL_CHORE_STOP,
    WAL_CHORE_FLOOR,
    WAL_CHORE_REMOVE,
    WAL_CHORE_RESERVE
};

/* The reserve comes first, because the writer may wait for it. A floor that was requested is stored
 * even when the thread stops. */
static enum wal_chore wal_helper_next(const struct wal *wal)
{
    if (wal->reserve == WAL_RESERVE_WANTED && !wal->helper_stops)
        return WAL_CHORE_RESERVE;
    if (wal->floor.first_sequence != wal->stored_sequence)
        return WAL_CHORE_FLOOR;
    if (wal->removed_sequence < wal->stored_sequence)
        return WAL_CHORE_REMOVE;
    return wal->helper_stops ? WAL_CHORE_STOP : WAL_CHORE_NONE;
}

/* The segments below this one must not wait for a pause. The mutex is held. */
static uint64_t wal_helper_urgent_sequence(const struct wal *wal)
{
    if (wal->helper_stops || wal->reserve == WAL_RESERVE_FAILED)
        return wal->stored_sequence;
    return MIN(wal->urgent_sequence, wal->stored_sequence);
}

/* Removes one segment, or all urgent ones, and pauses. Any other chore ends the pause. */
static void wal_helper_remove(struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    const uint64_t first = MAX(wal->removed_sequence + 1, wal_helper_urgent_sequence(wal));
    pthread_mutex_unlock(&wal->mutex);
    const int error = wal_remove_segments(wal->folder, first);
    if (error != 0) /* the next floor tries again */
        LOG_WARN("log_segments_kept", LOG_STR("folder", wal->folder), LOG_ERRNO(errno));

    struct timespec until;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &until) == 0);
    const uint64_t ns = (uint64_t)until.tv_nsec + duty_cycle_free_pause_ns(wal->segment_bytes);
    until = (struct timespec){until.tv_sec + (time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)};
    pthread_mutex_lock(&wal->mutex);
    wal->removed_sequence = error == 0 ? first : wal->stored_sequence;
    if (wal_helper_next(wal) == WAL_CHORE_REMOVE && wal_helper_urgent_sequence(wal) <= first)
        (void)pthread_cond_timedwait(&wal->chores, &wal->mutex, &until);
    pthread_mutex_unlock(&wal->mutex);
}

void *wal_helper_run(void *arg)
{
    struct wal *wal = arg;
    for (;;) {
        pthread_mutex_lock(&wal->mutex);
        enum wal_chore chore;
        while ((chore = wal_helper_next(wal)) == WAL_CHORE_NONE)
            pthread_cond_wait(&wal->chores, &wal->mutex);
        pthread_mutex_unlock(&wal->mutex);
        if (chore == WAL_CHORE_STOP)
            return NULL;
        if (chore == WAL_CHORE_RESERVE)
            wal_helper_make_reserve(wal);
        else if (chore == WAL_CHORE_FLOOR)
            wal_store_wanted_floor(wal);
        else
            wal_helper_remove(wal);
    }
}
