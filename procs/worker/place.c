/* place.c - measures tmpfs and memory, and keeps the place of the map on the board. */
#include "procs/worker/place.h"

#include <signal.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "procs/worker/map_reserve.h"
#include "procs/worker/store.h"
#include "shm/metrics.h"

#define PLACE_RETURN_MS 60000
#define PLACE_PROBATION_NS (600 * NS_PER_S)
#define PLACE_RETRY_NS NS_PER_S
#define PLACE_MEASURE_NS (20 * NS_PER_MS) /* memory takes 0.1 ms to measure */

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
    worker->folder = place_folder(worker, is_on_disk);
    board_write_place(worker->board, worker->kind->proc,
                      is_on_disk ? BOARD_PLACE_DISK : BOARD_PLACE_MEMORY);
}

void place_open(struct worker *worker)
{
    struct worker_place *place = &worker->place;
    const enum board_place shown = board_read_place(worker->board, worker->kind->proc);
    const char *return_ms = getenv("INSI_TEST_RETURN_MS");

    tmpfs_budget_open(&place->source, worker->process.paths.shm);
    place->return_ns = (return_ms ? strtoull(return_ms, NULL, 10) : PLACE_RETURN_MS) * NS_PER_MS;
    place->is_on_disk = place->was_on_disk = shown == BOARD_PLACE_DISK;
    worker->folder = place_folder(worker, place->is_on_disk);
    (void)store_remove(place_folder(worker, !place->is_on_disk));
    place_prepare(worker, place->is_on_disk);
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
    LOG_WARN("map_moved_to_disk", LOG_STR("folder", worker->folder),
             LOG_STR("reason", place->reason));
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

/* ---- space in memory ---- */

bool place_has_memory(struct worker *worker, uint64_t bytes)
{
    struct worker_place *place = &worker->place;
    const uint64_t now_ns = clock_boot_ns();
    uint64_t free_bytes;

    if (path_space(place->source.folder, &free_bytes, NULL) != 0 || free_bytes < bytes) {
        place->reason = "the tmpfs is nearly full";
        return false;
    }
    if (now_ns >= place->measured_ns + PLACE_MEASURE_NS &&
        tmpfs_budget_measure(&place->source, &place->budget) == 0)
        place->measured_ns = now_ns;
    if (place->budget.lacks_memory && place->budget.free_bytes * place->source.nodes < bytes) {
        place->reason = "memory is nearly exhausted";
        return false;
    }
    return true;
}

/* With twice the reserve, the copy does not drive a sibling's map out. */
bool place_fits_memory(struct worker *worker, uint64_t map_bytes)
{
    return place_has_memory(worker, map_bytes / 3 * 4 + 2ull * PLACE_RESERVE_BYTES);
}

bool place_may_return(struct worker *worker, uint64_t map_bytes)
{
    struct worker_place *place = &worker->place;
    const uint64_t now_ns = clock_boot_ns();

    if (now_ns < place->probation_until_ns)
        map_bytes += place->free_page_bytes;
    if (!place_fits_memory(worker, map_bytes))
        place->fits_since_ns = 0;
    else if (place->fits_since_ns == 0)
        place->fits_since_ns = now_ns;
    return place->fits_since_ns != 0 && now_ns >= place->fits_since_ns + place->return_ns;
}

/* ---- leaving memory ---- */

static bool place_disk_takes(const struct worker *worker, uint64_t bytes)
{
    uint64_t free_bytes;

    map_reserve_open(worker->process.paths.disk_reserve);
    return map_reserve_has_space() &&
           path_space(worker->process.paths.data, &free_bytes, NULL) == 0 &&
           free_bytes >= bytes + PLACE_RESERVE_BYTES;
}

/* Some workloads need many free pages, which a move drops. Such a map would move back and forth
 * every minute if only its used pages had to fit. */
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
    const uint64_t used_bytes = map_used_bytes(&usage);
    place->free_page_bytes = usage.file_bytes > used_bytes ? usage.file_bytes - used_bytes : 0;
    if (now_ns < place->probation_until_ns)
        place->probation_until_ns = now_ns + PLACE_PROBATION_NS;
    place->is_leaving = true;
    place->reason = reason;
    loop_timer_set(worker->loop, &worker->compaction.timer, now_ns);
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

    if (signal_number == SIGBUS && (compaction->to != NULL ? compaction->is_to_disk : is_on_disk))
        return false;
    if (worker->place.is_leaving)
        board_write_map_token(worker->board, worker->kind->proc, 0);
    if (signal_number == SIGBUS && !is_on_disk)
        board_write_place(worker->board, worker->kind->proc, BOARD_PLACE_FULL_MEMORY);
    return signal_number == SIGBUS;
}
