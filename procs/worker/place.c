/* place.c - measures tmpfs and memory, and keeps the place of the map on the board. */
#include "procs/worker/place.h"

#include <linux/magic.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/failpoint.h"
#include "base/log.h"
#include "procs/worker/map_reserve.h"
#include "procs/worker/store.h"
#include "shm/metrics.h"

#define PLACE_RETURN_MS 60000
#define PLACE_PROBATION_NS (600 * NS_PER_S)
#define PLACE_RETRY_NS NS_PER_S
#define PLACE_MEASURE_NS (20 * NS_PER_MS) /* memory takes 0.1 ms to measure */
#define PLACE_COPY_NS (5 * NS_PER_S)
#define PLACE_CLOSE_NS NS_PER_S /* after the copy, before a stop ends with SIGKILL */
#define PLACE_PACE 6 /* near its bound, a map that moves grows by a byte for this many copied */
#define PLACE_BOUND_REASON "storage.maxMemory is nearly reached"
#define PLACE_SPARE_REASON "cache, queues and events may need the memory"

/* ---- space ---- */

/* Adds enough to these bytes that a quarter of the result is spare. */
static uint64_t place_with_spare(uint64_t bytes)
{
    return bytes + bytes / 3;
}

static uint64_t place_measure_spare(const struct worker *worker)
{
    uint64_t own_bytes = 0, other_bytes = 0;

    if (!worker->place.is_tmpfs || place_has_displaced_sibling(worker))
        return 0;
    for (enum proc proc = PROC_FIRST_WORKER; proc <= PROC_LAST_WORKER; proc++) {
        uint64_t *sum = proc == worker->kind->proc ? &own_bytes : &other_bytes;
        *sum += path_taken(path_of_map(&worker->process.paths, proc, false));
    }
    return tmpfs_storage_bytes(&worker->place.budget, &worker->process.config, own_bytes,
                               other_bytes);
}

static void place_measure(struct worker *worker)
{
    struct worker_place *place = &worker->place;
    const uint64_t now_ns = clock_boot_ns();

    if (now_ns < place->measured_ns + PLACE_MEASURE_NS ||
        tmpfs_budget_measure(&place->source, &place->budget) != 0)
        return;
    place->measured_ns = now_ns;
    if (!worker->kind->is_volatile)
        place->spare_bytes = place_measure_spare(worker);
}

static bool place_has_free(struct worker *worker, uint64_t bytes)
{
    struct worker_place *place = &worker->place;
    uint64_t free_bytes;

    if (path_space(place->source.folder, &free_bytes, NULL) != 0 || free_bytes < bytes) {
        place->reason = "the tmpfs is nearly full";
        return false;
    }
    place_measure(worker);
    if (place->budget.lacks_memory && place->budget.free_bytes * place->source.nodes < bytes) {
        place->reason = "memory is nearly exhausted";
        return false;
    }
    return true;
}

static uint64_t place_memory_bytes(const struct worker *worker)
{
    return worker->map != NULL && !worker->place.is_on_disk ? map_end(worker->map) : 0;
}

/* Whether the map stays within its bound if it takes this much more memory. */
static bool place_is_within_bound(struct worker *worker, uint64_t bytes)
{
    struct worker_place *place = &worker->place;
    const uint64_t max_bytes = worker->process.config.storage.max_memory_bytes;

    if (worker->kind->is_volatile)
        return true;
    place_measure(worker);
    const bool is_setting = max_bytes <= place->spare_bytes;
    if (place_memory_bytes(worker) + bytes <= (is_setting ? max_bytes : place->spare_bytes))
        return true;
    place->reason = is_setting ? PLACE_BOUND_REASON : PLACE_SPARE_REASON;
    return false;
}

/* That bound if no other program took tmpfs or memory. */
static uint64_t place_highest_bound(struct worker *worker)
{
    const struct config *config = &worker->process.config;

    place_measure(worker);
    if (!worker->place.is_tmpfs)
        return 0;
    return MIN(config->storage.max_memory_bytes,
               tmpfs_storage_max_bytes(&worker->place.budget, config));
}

bool place_has_memory(struct worker *worker, uint64_t bytes)
{
    return place_has_free(worker, bytes) && place_is_within_bound(worker, bytes);
}

/* With twice the reserve, the copy does not drive a sibling's map out. */
static uint64_t place_copy_bytes(uint64_t map_bytes)
{
    return place_with_spare(map_bytes) + 2ull * PLACE_RESERVE_BYTES;
}

bool place_fits_memory(struct worker *worker, uint64_t map_bytes)
{
    return place_has_memory(worker, place_copy_bytes(map_bytes));
}

static bool place_disk_takes(const struct worker *worker, uint64_t bytes)
{
    uint64_t free_bytes;

    map_reserve_open(worker->process.paths.disk_reserve);
    return map_reserve_has_space() &&
           path_space(worker->process.paths.data, &free_bytes, NULL) == 0 &&
           free_bytes >= bytes + PLACE_RESERVE_BYTES;
}

/* ---- the place ---- */

const char *place_folder(const struct worker *worker, bool is_on_disk)
{
    return path_of_map(&worker->process.paths, worker->kind->proc, is_on_disk);
}

void place_prepare(struct worker *worker, bool is_on_disk)
{
    const char *folder = place_folder(worker, is_on_disk);

    if (!is_on_disk)
        return;
    map_reserve_open(worker->process.paths.disk_reserve);
    if (path_make_folder(folder) == 0) /* otherwise the store reports it */
        path_write_in_place(folder);
}

void place_set(struct worker *worker, bool is_on_disk)
{
    worker->place.is_on_disk = is_on_disk;
    worker->place.is_leaving = false;
    worker->place.measured_ns = 0;
    worker->folder = place_folder(worker, is_on_disk);
    board_write_place(worker->board, worker->kind->proc,
                      is_on_disk ? BOARD_PLACE_DISK : BOARD_PLACE_MEMORY);
}

/* The board does not know where the last run has left storage's map. Without one, the first map is
 * made in memory if it may be there. */
static bool place_begins_in_memory(struct worker *worker)
{
    return board_read_generation(worker->board, worker->kind->proc) == 0 &&
           !worker->kind->is_volatile && access(place_folder(worker, true), F_OK) != 0 &&
           place_fits_memory(worker, 0);
}

void place_open(struct worker *worker)
{
    struct worker_place *place = &worker->place;
    const enum board_place shown = board_read_place(worker->board, worker->kind->proc);
    const char *return_ms = getenv("INSI_TEST_RETURN_MS");
    struct statfs status;

    tmpfs_budget_open(&place->source, worker->process.paths.shm);
    place->is_tmpfs = statfs(place->source.folder, &status) == 0 && status.f_type == TMPFS_MAGIC;
    place->return_ns = (return_ms ? strtoull(return_ms, NULL, 10) : PLACE_RETURN_MS) * NS_PER_MS;
    if (shown == BOARD_PLACE_DISK && place_begins_in_memory(worker))
        place_set(worker, false);
    else
        place->is_on_disk = shown == BOARD_PLACE_DISK;
    place->was_on_disk = place->is_on_disk;
    worker->folder = place_folder(worker, place->is_on_disk);
    (void)store_remove(place_folder(worker, !place->is_on_disk));
    place_prepare(worker, place->is_on_disk);
    if (!worker->kind->is_volatile) /* raft needs the disk reserve, too */
        map_reserve_open(worker->process.paths.disk_reserve);
    place->reason = "a write found no space on the tmpfs";
    place->is_leaving = shown == BOARD_PLACE_FULL_MEMORY ||
                        (!place->is_on_disk && !place_has_memory(worker, PLACE_RESERVE_BYTES));
}

void place_settle(struct worker *worker)
{
    struct worker_place *place = &worker->place;

    if (place->is_on_disk == place->was_on_disk)
        return;
    const char *old_folder = place_folder(worker, place->was_on_disk);
    store_forget_crashes(old_folder);
    (void)store_remove(old_folder);
    place->was_on_disk = place->is_on_disk;
    place->fits_since_ns = 0;
    if (!place->is_on_disk) {
        place->probation_until_ns = clock_boot_ns() + PLACE_PROBATION_NS;
        LOG_INFO("map_returned", LOG_STR("folder", worker->folder));
        return;
    }
    metric_add(&metrics->map_moves_total, 1);
    LOG_AT(worker->kind->is_volatile ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "map_moved_to_disk",
           LOG_STR("folder", worker->folder), LOG_STR("reason", place->reason));
}

static uint64_t place_copy_deadline_ns(const struct worker *worker)
{
    const uint64_t killed_at_ms = worker->process.killed_at_ms;

    return killed_at_ms != 0 ? killed_at_ms * NS_PER_MS - PLACE_CLOSE_NS
                             : clock_boot_ns() + PLACE_COPY_NS;
}

static int place_copy_map(struct worker *worker, struct map **copy)
{
    const bool is_to_disk = !worker->place.is_on_disk;
    const char *folder = place_folder(worker, is_to_disk);

    if (is_to_disk && !place_disk_takes(worker, map_end(worker->map)))
        return E_STORAGE_FULL;
    place_prepare(worker, is_to_disk);
    int error = store_stage_copy(copy, folder, worker->map, place_copy_deadline_ns(worker));
    FAILPOINT("map_copied");
    if (error == 0)
        error = store_place(*copy, folder);
    if (error == 0)
        error = store_accept(folder, board_read_map_token(worker->board, worker->kind->proc));
    return error;
}

void place_copy(struct worker *worker)
{
    const bool is_to_disk = !worker->place.is_on_disk;
    const char *old_folder = worker->folder, *folder = place_folder(worker, is_to_disk);
    const uint64_t begun_ns = clock_boot_ns(), bytes = map_end(worker->map);
    struct map *copy = NULL;

    if (!is_to_disk && !place_fits_memory(worker, bytes))
        return;
    int error = place_copy_map(worker, &copy);
    if (error != 0) {
        LOG_WARN("map_not_copied", LOG_STR("folder", folder), LOG_U64("bytes", bytes),
                 LOG_STR("error", error_text(error)));
        map_close(&copy);
        (void)store_remove(folder);
        return;
    }
    board_withdraw_map(worker->board, worker->kind->proc);
    place_set(worker, is_to_disk);
    worker->place.was_on_disk = is_to_disk;
    if (!worker->making.is_running) /* a snapshot reads the map until the process ends */
        map_close(&worker->map);
    worker->map = copy;
    (void)store_remove(old_folder);
    LOG_INFO("map_copied", LOG_STR("folder", folder), LOG_U64("bytes", bytes),
             LOG_U64("ms", (clock_boot_ns() - begun_ns) / NS_PER_MS));
}

bool place_is_displaced(const struct worker *worker)
{
    return worker->kind->is_volatile && worker->place.is_on_disk;
}

bool place_has_displaced_sibling(const struct worker *worker)
{
    for (enum proc proc = PROC_CACHEQ; proc <= PROC_LAST_WORKER; proc++) {
        if (proc != worker->kind->proc && board_read_place(worker->board, proc) == BOARD_PLACE_DISK)
            return true;
    }
    return false;
}

/* Storage gives its memory back even while it is idle, unless that is not worth a wake-up. */
bool place_needs_polling(const struct worker *worker)
{
    if (worker->place.is_on_disk)
        return !worker->place.is_too_large;
    return !worker->kind->is_volatile && place_memory_bytes(worker) >= PLACE_RESERVE_BYTES;
}

bool place_may_return(struct worker *worker, uint64_t map_bytes)
{
    struct worker_place *place = &worker->place;
    const uint64_t now_ns = clock_boot_ns();

    if (!worker->kind->is_volatile) {
        map_bytes = place_with_spare(map_bytes); /* to stay clear of place_is_outgrown */
        place->is_too_large = place_copy_bytes(map_bytes) > place_highest_bound(worker);
    }
    if (now_ns < place->probation_until_ns)
        map_bytes += place->free_page_bytes;
    if (!place_fits_memory(worker, map_bytes))
        place->fits_since_ns = 0;
    else if (place->fits_since_ns == 0)
        place->fits_since_ns = now_ns;
    return place->fits_since_ns != 0 && now_ns >= place->fits_since_ns + place->return_ns;
}

/* ---- leaving memory ---- */

/* Some workloads need many free pages, which a move drops. Such a map would move back and forth
 * every minute if only its used pages had to fit. */
static void place_note_leaving(struct worker_place *place, const struct map_usage *usage)
{
    const uint64_t now_ns = clock_boot_ns(), used_bytes = map_used_bytes(usage);

    place->free_page_bytes = usage->file_bytes > used_bytes ? usage->file_bytes - used_bytes : 0;
    if (now_ns < place->probation_until_ns)
        place->probation_until_ns = now_ns + PLACE_PROBATION_NS;
}

bool place_is_outgrown(struct worker *worker, const struct map_usage *usage)
{
    const uint64_t bytes = place_memory_bytes(worker);

    if (worker->place.is_on_disk || place_is_within_bound(worker, place_with_spare(bytes) - bytes))
        return false;
    place_note_leaving(&worker->place, usage);
    return true;
}

void place_leave_memory(struct worker *worker, uint64_t bytes, const char *reason)
{
    struct worker_place *place = &worker->place;
    const uint64_t now_ns = clock_boot_ns();
    struct map_usage usage;

    if (place->is_on_disk || place->is_leaving || worker->stream == STREAM_LOADING ||
        worker->stream == STREAM_ENDED || now_ns < place->retry_ns ||
        map_usage(worker->map, &usage) != 0 ||
        !place_disk_takes(worker, map_compaction_new_bytes(&usage) + bytes))
        return;
    place_note_leaving(place, &usage);
    place->is_leaving = true;
    place->reason = reason;
    loop_timer_set(worker->loop, &worker->compaction.timer, now_ns);
}

/* The growth that is held back until the copy on the disk has advanced. */
static uint64_t place_withheld_bytes(const struct worker *worker)
{
    const struct worker_compaction *compaction = &worker->compaction;

    if (compaction->to == NULL || !compaction->is_to_disk)
        return 0;
    const uint64_t bytes = map_end(worker->map);
    return (bytes - MIN(bytes, map_end(compaction->to))) / PLACE_PACE;
}

void place_on_step(struct worker *worker)
{
    if (worker->place.is_leaving && !worker->kind->is_volatile &&
        place_has_memory(worker, PLACE_RESERVE_BYTES))
        worker->place.is_leaving = false;
}

/* A worker that waits applies no delete either. So only a real lack of memory makes it wait for
 * space on the disk. */
bool place_may_grow(struct worker *worker, uint64_t bytes, uint64_t disk_bytes)
{
    const bool has_free = place_has_free(worker, bytes);

    if (has_free && place_is_within_bound(worker, bytes + place_withheld_bytes(worker)))
        return true;
    place_leave_memory(worker, disk_bytes, worker->place.reason);
    return has_free && !worker->place.is_leaving;
}

void place_start(struct worker *worker)
{
    const bool has_to_leave = worker->place.is_leaving;

    place_set(worker, worker->place.is_on_disk);
    if (has_to_leave)
        place_leave_memory(worker, 0, worker->place.reason);
}

void place_stay(struct worker *worker)
{
    if (worker->place.is_leaving)
        worker->place.retry_ns = clock_boot_ns() + PLACE_RETRY_NS;
    worker->place.is_leaving = false;
    worker->place.fits_since_ns = 0;
}

/* If the process crashes while it moves the map, this clears the token, so the next process
 * rebuilds the map. A full tmpfs has no space to count crashes (store.h). */
bool place_on_fault(void *arg, int signal_number)
{
    struct worker *worker = arg;
    const struct worker_compaction *compaction = &worker->compaction;
    const bool is_on_disk = worker->place.is_on_disk;
    const bool is_copied = compaction->to != NULL;
    const bool is_frozen = worker->place.is_leaving && is_copied;
    const bool writes_memory =
        (!is_on_disk && !is_frozen) || (is_copied && !compaction->is_to_disk);

    if (signal_number == SIGBUS && !writes_memory)
        return false;
    if (worker->place.is_leaving)
        board_write_map_token(worker->board, worker->kind->proc, 0);
    if (signal_number == SIGBUS && !is_on_disk)
        board_write_place(worker->board, worker->kind->proc, BOARD_PLACE_FULL_MEMORY);
    return signal_number == SIGBUS;
}
