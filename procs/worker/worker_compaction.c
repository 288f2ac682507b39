/* worker_compaction.c - replaces the map by a compact one when its free pages take too much
 * space or time.
 *
 * The loop's thread copies in steps of a millisecond, and pauses for as long after each one. A
 * helper writes to the disk what the steps have added, one MiB at a time (base/os/spool.h).
 * The steps of all compactions take at most a tenth of the worker's time, however much is written.
 * Only a move that entries wait for makes no pauses.
 */
#include "procs/worker/worker_compaction.h"

#include <errno.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "procs/worker/commit.h"
#include "procs/worker/place.h"
#include "procs/worker/store/map_reserve.h"
#include "procs/worker/store/store.h"
#include "procs/worker/worker.h"

#define COMPACTION_STEP_NS NS_PER_MS
#define COMPACTION_STEP_PARTS 2     /* the duty cycle of the steps of one compaction */
#define COMPACTION_PARTS 10         /* the duty cycle of all compactions */
#define COMPACTION_POLL_NS NS_PER_S /* interval between two checks while it waits */
/* Pause before a move, for helpers that are about to end. */
#define COMPACTION_WAIT_NS (5 * NS_PER_MS)
#define COMPACTION_RETRY_NS (10 * NS_PER_S)
#define COMPACTION_READERS_MS 2000 /* an idle gateway wakes up once a second */
/* The most that raft keeps free of a disk. */
#define COMPACTION_RESERVE_BYTES LIMIT_DISK_RECOVERED(LIMIT_DISK_FLOOR_MAX)

/* A volatile map on tmpfs should stay close to the size that counts for cache.maxBytes. */
struct compaction_bounds {
    uint64_t spare_bytes;  /* smaller savings are not worth a compaction */
    unsigned free_percent; /* free pages that are tolerated, in percent of those with data */
    unsigned fill_percent; /* tolerated size of the pages with data, in percent of the data */
};

static struct compaction_bounds compaction_bounds(const struct worker *worker)
{
    if (place_is_on_disk(worker) || !worker->kind->is_volatile)
        return (struct compaction_bounds){64u << 20, 25, 175};
    return (struct compaction_bounds){16u << 20, 12, 160};
}

static void compaction_retry_in(struct worker *worker, uint64_t wait_ns)
{
    struct worker_compaction *compaction = &worker->compaction;

    compaction->paused_until_ns = loop_now_ns(worker->loop) + wait_ns;
    loop_timer_set(worker->loop, &compaction->timer, compaction->paused_until_ns);
}

static void compaction_on_failed(struct worker *worker)
{
    place_on_failed(worker);
    compaction_retry_in(worker, COMPACTION_RETRY_NS);
    worker->compaction.retry_ns = worker->compaction.paused_until_ns;
}

/* ---- space ---- */

/* Whether this place has space for a compact copy. */
static bool compaction_fits(struct worker *worker, const struct map_usage *usage, bool is_to_disk)
{
    if (!is_to_disk)
        return place_has_memory(worker, place_copy_bytes(map_used_bytes(usage)));
    return spool_check_space(worker->process.paths.data, map_compaction_new_bytes(usage),
                             COMPACTION_RESERVE_BYTES) == 0;
}

/* Whether there is still space for the compaction that is running. */
static bool compaction_has_space(struct worker *worker)
{
    const struct worker_compaction *compaction = &worker->compaction;
    const uint64_t missing_bytes = map_compaction_missing_bytes(compaction->walk);

    if (compaction->is_for_speed && place_unclaimed_bytes(worker) <= missing_bytes)
        return false;
    if (!compaction->is_to_disk)
        return place_has_memory(worker, 2ull * PLACE_RESERVE_BYTES + missing_bytes);
    if (place_is_frozen(worker))
        return map_reserve_has_space() && map_has_space(compaction->to, missing_bytes);
    return map_has_space(compaction->to, COMPACTION_RESERVE_BYTES + missing_bytes);
}

static const char *compaction_folder(const struct worker *worker)
{
    return place_folder(worker, worker->compaction.is_to_disk);
}

/* ---- the helper ---- */

/* The last process that closes a deleted file has to free its pages. In a gateway, that would stall
 * all requests for a third of a second per GiB. */
static void compaction_close_last(struct worker_compaction *compaction)
{
    const char *test_ms = getenv("INSI_TEST_READERS_MS");
    const uint64_t wait_ms = test_ms != NULL ? strtoull(test_ms, NULL, 10) : COMPACTION_READERS_MS;
    const uint64_t end_ns = clock_boot_ns() + wait_ms * NS_PER_MS;

    while (map_has_readers(compaction->closes) && !atomic_load(&compaction->is_awaited) &&
           clock_boot_ns() < end_ns)
        duty_cycle_sleep(COMPACTION_WAIT_NS);
    map_close(&compaction->closes);
}

static void compaction_run(struct helper_job *job)
{
    struct worker_compaction *compaction = (struct worker_compaction *)job;

    if (compaction->closes != NULL) {
        spool_close(&compaction->spool);
        compaction_close_last(compaction);
    } else if (spool_follow(&compaction->spool, compaction->end) != 0) {
        LOG_WARN("compaction_write_failed", LOG_ERRNO(errno)); /* the kernel will try again */
    }
}

static void compaction_help(struct worker *worker, struct map *closes)
{
    struct worker_compaction *compaction = &worker->compaction;

    compaction->closes = closes;
    compaction->spool.is_background = !place_is_frozen(worker);
    compaction->is_helped = true;
    atomic_store(&compaction->is_awaited, false);
    if (compaction->helper == NULL)
        compaction->helper = helper_new(worker->loop);
    helper_give(compaction->helper, &compaction->job);
}

/* Closes the map in the helper's thread, because it takes time to unmap a large map. */
static void compaction_leave(struct worker *worker, struct map *map)
{
    struct worker_compaction *compaction = &worker->compaction;

    compaction->left = map;
    if (compaction->is_helped)
        return;
    compaction->left = NULL;
    compaction_help(worker, map);
}

static void compaction_done(struct helper_job *job)
{
    struct worker_compaction *compaction = (struct worker_compaction *)job;
    struct worker *worker = compaction->worker;

    compaction->is_helped = false;
    if (compaction->left != NULL)
        compaction_leave(worker, compaction->left);
    else if (compaction->walk == NULL)
        worker_compaction_consider(worker); /* none could begin while the helper was busy */
    else if (!compaction->is_over)
        loop_timer_set(worker->loop, &compaction->timer, loop_now_ns(worker->loop));
}

/* ---- the end ---- */

static void compaction_pause(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;

    compaction->paused_until_ns =
        clock_boot_ns() + duty_cycle_pause_ns(compaction->worked_ns, COMPACTION_PARTS);
    compaction->worked_ns = 0;
    loop_timer_set(worker->loop, &compaction->timer, compaction->paused_until_ns);
}

static void compaction_abandon(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;

    loop_timer_clear(worker->loop, &compaction->timer);
    if (compaction->walk == NULL)
        return;
    map_compaction_end(&compaction->walk);
    compaction->is_over = false;
    if (compaction->to == NULL)
        return;
    (void)store_clear_staging(compaction_folder(worker));
    compaction_leave(worker, compaction->to);
    compaction->to = NULL;
    LOG_INFO("compaction_given_up", LOG_STR("folder", compaction_folder(worker)));
}

void worker_compaction_give_up(struct worker *worker)
{
    compaction_abandon(worker);
    place_notify(worker, PLACE_COPY_ABANDONED);
}

void worker_compaction_poll_place(struct worker *worker)
{
    if (place_needs_polling(worker))
        loop_timer_set(worker->loop, &worker->compaction.place_timer,
                       clock_boot_ns() + COMPACTION_POLL_NS);
}

/* Nobody reads the other folder until the board names it, so a crash there does no harm. */
static int compaction_place(struct worker *worker)
{
    const struct worker_compaction *compaction = &worker->compaction;
    const char *folder = compaction_folder(worker);
    const enum proc proc = worker->kind->proc;

    if (compaction->is_to_disk == place_is_on_disk(worker)) {
        board_withdraw_map(worker->board, proc);
        return store_place_compact(compaction->to, folder);
    }
    int error = store_place(compaction->to, folder);
    if (error == 0)
        error = store_accept(folder, board_read_map_token(worker->board, proc));
    if (error != 0)
        return error;
    FAILPOINT("move_whole");
    board_withdraw_map(worker->board, proc);
    place_set(worker, compaction->is_to_disk);
    return 0;
}

/* Readers have to open the new map. Until they know, they wait, because the applied index was taken
 * back (shm/pages/board.h). */
static void compaction_switch_maps(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;
    const enum proc proc = worker->kind->proc;

    if (compaction_place(worker) != 0)
        process_exit(&worker->process, 1);
    FAILPOINT("compact_placed");
    map_exchange(worker->map, compaction->to);
    board_raise_generation(worker->board, proc);
    FAILPOINT("compact_shown");
    worker_publish(worker);
    (void)store_clear_staging(worker->folder);
    place_settle(worker);
    worker_compaction_poll_place(worker);
}

static void compaction_finish(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;
    struct map_usage after;

    worker_commit(worker);
    map_compaction_end(&compaction->walk);
    compaction->is_over = false;
    compaction_switch_maps(worker);
    compaction_leave(worker, compaction->to);
    compaction->to = NULL;
    compaction_pause(worker);
    int error = map_usage(worker->map, &after);
    if (error != 0)
        worker_fail(worker, "usage", error);
    LOG_INFO("map_compacted", LOG_STR("folder", worker->folder),
             LOG_U64("bytes_before", compaction->before.file_bytes),
             LOG_U64("bytes", after.file_bytes),
             LOG_U64("ms", (clock_boot_ns() - compaction->begun_ns) / NS_PER_MS));
}

/* ---- the beginning ---- */

static void compaction_walk(struct worker *worker, struct map *to)
{
    struct worker_compaction *compaction = &worker->compaction;

    compaction->begun_ns = clock_boot_ns();
    compaction->to = to;
    compaction->is_for_speed = false;
    map_compaction_begin(&compaction->walk, worker->map, to);
    loop_timer_set(worker->loop, &compaction->timer, compaction->begun_ns);
}

static int compaction_open(struct worker *worker, struct map **to)
{
    struct worker_compaction *compaction = &worker->compaction;
    char path[STORE_PATH_BYTES];
    const struct spool_options options = {.path = path, .follows = true, .stays_cached = true};

    compaction->spool.fd = -1;
    place_prepare(worker, compaction->is_to_disk);
    int error = store_open_compact(to, compaction_folder(worker), worker->kind->map_kind);
    if (error != 0)
        return error;
    compaction->end = 0;
    CHECK(map_file(path, sizeof(path), map_folder(*to), worker->kind->map_kind) == 0);
    return spool_open(&compaction->spool, &options);
}

static void compaction_begin_in(struct worker *worker, bool is_to_disk)
{
    struct worker_compaction *compaction = &worker->compaction;
    struct map *to;

    compaction->is_to_disk = is_to_disk;
    int error = compaction_open(worker, &to);
    if (error == 0) {
        compaction_walk(worker, to);
        if (is_to_disk != place_is_on_disk(worker))
            place_notify(worker, PLACE_COPY_BEGUN);
        return;
    }
    LOG_WARN("compaction_not_begun", LOG_STR("folder", compaction_folder(worker)),
             LOG_STR("error", error_text(error)));
    (void)store_clear_staging(compaction_folder(worker));
    spool_close(&compaction->spool);
    map_close(&to);
    compaction_on_failed(worker);
}

/* A map in memory may keep its free pages if there is no space for a copy. But if a sibling's map
 * needs that memory, this one is compacted by way of the disk. */
static void compaction_begin(struct worker *worker)
{
    if (compaction_fits(worker, &worker->compaction.before, place_is_on_disk(worker))) {
        compaction_begin_in(worker, place_is_on_disk(worker));
        return;
    }
    compaction_retry_in(worker, COMPACTION_RETRY_NS);
    if (place_has_displaced_sibling(worker))
        place_leave_memory(worker, 0, "another map needs the memory of its free pages");
}

static bool compaction_gains_speed(struct worker *worker, const struct map_usage *usage)
{
    return free_pages_are_costly(&worker->compaction.free_pages, usage->free_bytes,
                                 map_used_bytes(usage)) &&
           place_unclaimed_bytes(worker) > map_compaction_new_bytes(usage) &&
           compaction_fits(worker, usage, place_is_on_disk(worker));
}

static void compaction_begin_for_speed(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;

    free_pages_on_compaction(&compaction->free_pages, compaction->before.free_bytes,
                             loop_now_ns(worker->loop));
    compaction_begin_in(worker, place_is_on_disk(worker));
    compaction->is_for_speed = true;
}

static bool compaction_is_idle(const struct worker *worker)
{
    return worker->compaction.walk == NULL && !worker->compaction.is_helped &&
           !worker->making.is_running && !worker->loading.is_running;
}

static bool compaction_may_begin(const struct worker *worker)
{
    return compaction_is_idle(worker) && !place_is_frozen(worker) &&
           worker->stream != STREAM_LOADING && worker->stream != STREAM_ENDED;
}

/* A copy for a snapshot may take minutes, so it is cancelled. Raft asks for another one. */
static void compaction_make_way_for_move(struct worker *worker)
{
    if (worker->making.is_running)
        snapshot_copy_cancel(&worker->making.copy);
    atomic_store(&worker->compaction.is_awaited, true);
}

static void compaction_begin_move(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;

    compaction_abandon(worker);
    compaction_make_way_for_move(worker);
    if (!compaction_is_idle(worker)) {
        loop_timer_set(worker->loop, &compaction->timer, clock_boot_ns() + COMPACTION_WAIT_NS);
        return;
    }
    int error = map_usage(worker->map, &compaction->before);
    if (error != 0)
        worker_fail(worker, "usage", error);
    compaction_begin_in(worker, true);
}

void worker_compaction_consider(struct worker *worker)
{
    const struct compaction_bounds bounds = compaction_bounds(worker);
    struct worker_compaction *compaction = &worker->compaction;
    struct map_usage usage;

    worker_commit(worker);
    int error = map_usage(worker->map, &usage);
    if (error == E_CORRUPT)
        worker_fail(worker, "usage", error);
    if (error != 0)
        return; /* the file was removed, and the node is about to replace all of them */
    const uint64_t used_bytes = map_used_bytes(&usage);
    const uint64_t now_ns = loop_now_ns(worker->loop);
    const enum place_move move = place_review(worker, &usage);
    board_write_data(worker->board, worker->kind->proc, usage.page_bytes);
    const bool is_outgrown = move == PLACE_LEAVE && compaction->walk == NULL &&
                             now_ns >= compaction->retry_ns &&
                             compaction_fits(worker, &usage, true);
    if (is_outgrown)
        compaction_make_way_for_move(worker); /* the map grows fastest while it is copied */
    if (!compaction_may_begin(worker))
        return;
    compaction->before = usage;
    if (is_outgrown)
        compaction_begin_in(worker, true); /* a pause would let the map reach its bound */
    else if (now_ns < compaction->paused_until_ns)
        return;
    else if (move == PLACE_RETURN)
        compaction_begin_in(worker, false);
    else if (usage.file_bytes >
             used_bytes + used_bytes / 100 * bounds.free_percent + bounds.spare_bytes)
        compaction_begin(worker);
    else if (compaction_gains_speed(worker, &usage))
        compaction_begin_for_speed(worker);
    else if (usage.page_bytes > bounds.spare_bytes && usage.changed > usage.records / 2)
        compaction_walk(worker, NULL);
}

/* ---- the steps ---- */

static void compaction_on_measured(struct worker *worker)
{
    const struct compaction_bounds bounds = compaction_bounds(worker);
    struct worker_compaction *compaction = &worker->compaction;

    uint64_t data_bytes = map_compaction_data_bytes(compaction->walk);
    map_compaction_end(&compaction->walk);
    if (compaction->before.page_bytes > data_bytes / 100 * bounds.fill_percent + bounds.spare_bytes)
        compaction_begin(worker);
    else
        compaction_pause(worker);
}

void worker_compaction_on_copied(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;

    worker_commit(worker);
    if (place_is_frozen(worker))
        return; /* its timer is set */
    if (!compaction->is_over)
        worker_compaction_consider(worker);
    else if (map_compaction_is_over(compaction->walk))
        compaction_finish(worker);
    else
        loop_timer_set(worker->loop, &compaction->timer, loop_now_ns(worker->loop));
}

/* Postpones the switch to the new map, because a snapshot is still copying the old one. */
static void compaction_wait(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;
    const bool is_urgent = place_is_frozen(worker);

    compaction->is_over = true;
    if (is_urgent)
        snapshot_copy_cancel(&worker->making.copy);
    loop_timer_set(worker->loop, &compaction->timer,
                   loop_now_ns(worker->loop) +
                       (is_urgent ? COMPACTION_WAIT_NS : COMPACTION_POLL_NS));
}

static void compaction_on_walked(struct worker *worker)
{
    if (worker->compaction.to == NULL)
        compaction_on_measured(worker);
    else if (worker->making.is_running)
        compaction_wait(worker);
    else
        compaction_finish(worker);
}

/* Where the new map's file would end without the pages that are reserved for large values. */
static uint64_t compaction_written_end(const struct worker_compaction *compaction)
{
    return map_end(compaction->to) - map_compaction_missing_bytes(compaction->walk);
}

static void compaction_step(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;
    bool is_over;

    worker_commit(worker);
    uint64_t begun_ns = clock_boot_ns();
    int error = map_compaction_step(compaction->walk, COMPACTION_STEP_NS, &is_over);
    if (error != 0)
        worker_fail(worker, "compaction", error);
    if (compaction->to != NULL)
        FAILPOINT("compact_half");
    uint64_t now_ns = clock_boot_ns();
    compaction->worked_ns += now_ns - begun_ns;
    if (is_over) {
        compaction_on_walked(worker);
        return;
    }
    bool is_on_disk = compaction->to != NULL && compaction->is_to_disk;
    uint64_t end = is_on_disk ? compaction_written_end(compaction) : 0;
    if (end >= compaction->end + SPOOL_STEP_BYTES) {
        compaction->end = end;
        compaction_help(worker, NULL);
    } else if (place_is_frozen(worker)) {
        loop_timer_set(worker->loop, &compaction->timer, now_ns);
    } else {
        loop_timer_set(worker->loop, &compaction->timer,
                       now_ns + duty_cycle_pause_ns(now_ns - begun_ns, COMPACTION_STEP_PARTS));
    }
    place_on_step(worker);
}

static void compaction_on_timer(void *arg)
{
    struct worker *worker = arg;
    struct worker_compaction *compaction = &worker->compaction;

    worker_commit(worker);
    if (place_is_frozen(worker) && (compaction->to == NULL || !compaction->is_to_disk)) {
        compaction_begin_move(worker);
    } else if (compaction->walk == NULL) {
        worker_compaction_consider(worker);
    } else if (compaction->is_helped) {
        return; /* a move has become urgent, and continues when the helper is done */
    } else if (compaction->to != NULL && !compaction_has_space(worker)) {
        compaction_abandon(worker);
        compaction_on_failed(worker);
    } else if (map_compaction_is_over(compaction->walk)) {
        compaction_on_walked(worker);
    } else {
        compaction->is_over = false; /* a large value has changed since then */
        compaction_step(worker);
    }
}

static void compaction_on_place_timer(void *arg)
{
    struct worker *worker = arg;

    worker_commit(worker);
    if (!place_is_on_disk(worker))
        (void)worker_may_write(worker, 0); /* leaves memory if that is short */
    worker_compaction_consider(worker);
    worker_compaction_poll_place(worker);
}

void worker_compaction_init(struct worker *worker)
{
    worker->compaction.worker = worker;
    worker->compaction.job = (struct helper_job){.run = compaction_run, .done = compaction_done};
    worker->compaction.timer = (struct loop_timer){.fire = compaction_on_timer, .arg = worker};
    worker->compaction.place_timer =
        (struct loop_timer){.fire = compaction_on_place_timer, .arg = worker};
    worker_compaction_poll_place(worker);
}
