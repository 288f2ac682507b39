/* worker_compaction.c - replaces the map by a compact one when it has grown far beyond its data.
 *
 * The loop's thread copies in steps of a millisecond, and pauses for as long after each one. A
 * helper writes to the disk what the steps have added, one MiB at a time (base/spool.h).
 * The steps of all compactions take at most a tenth of the worker's time, however much is written.
 */
#include "procs/worker/worker_compaction.h"

#include <errno.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/failpoint.h"
#include "base/log.h"
#include "base/room.h"
#include "procs/worker/commit.h"
#include "procs/worker/store.h"
#include "procs/worker/worker.h"

#define COMPACTION_STEP_NS NS_PER_MS
#define COMPACTION_STEP_PARTS 2     /* the duty cycle of the steps of one compaction */
#define COMPACTION_PARTS 10         /* the duty cycle of all compactions */
#define COMPACTION_LOOK_NS NS_PER_S /* between two looks for space, while it waits for a copy */
#define COMPACTION_ROOM_NS (10 * NS_PER_S)
#define COMPACTION_RESERVE_BYTES (288ull << 20) /* of a disk: the most that raft keeps free */

/* A map on tmpfs should stay close to the size that counts for cache.maxBytes. */
struct compaction_bounds {
    uint64_t spare_bytes;  /* smaller savings are not worth a compaction */
    unsigned free_percent; /* free pages that are tolerated, in percent of those with data */
    unsigned fill_percent; /* tolerated size of the pages with data, in percent of the data */
};

static struct compaction_bounds compaction_bounds(const struct worker *worker)
{
    return worker->kind->is_volatile ? (struct compaction_bounds){16u << 20, 12, 160}
                                     : (struct compaction_bounds){64u << 20, 25, 175};
}

static void compaction_look_again(struct worker *worker, uint64_t wait_ns)
{
    struct worker_compaction *compaction = &worker->compaction;

    compaction->paused_until_ns = loop_now_ns(worker->loop) + wait_ns;
    loop_timer_set(worker->loop, &compaction->timer, compaction->paused_until_ns);
}

/* ---- space ---- */

/* A compaction must not reduce the limit of cache and queues (base/room.h). If there is too little
 * space for that anyway, only a compaction gives some back. */
static bool compaction_fits_in_memory(const struct worker *worker, uint64_t bytes)
{
    struct room_place place = {0};
    struct room room;

    room_open(&place, worker->process.paths.shm);
    if (room_look(&place, &room) != 0)
        return false;
    uint64_t reserve = 2 * room_reserve_bytes(&room);
    if (room.free_bytes < reserve)
        reserve = 2 * worker->kind->reserve_bytes;
    return room.free_bytes >= reserve + bytes;
}

static bool compaction_fits(const struct worker *worker, uint64_t bytes)
{
    if (worker->kind->is_volatile)
        return compaction_fits_in_memory(worker, bytes);
    return map_has_room(worker->map, COMPACTION_RESERVE_BYTES + bytes);
}

/* The new map is hardly larger than this. */
static uint64_t compaction_new_bytes(const struct worker_compaction *compaction)
{
    return (compaction->before.page_bytes + compaction->before.changes_bytes) / 2 * 3;
}

/* What the steps that follow will add. On tmpfs, nothing else would have space for it. */
static uint64_t compaction_missing_bytes(const struct worker_compaction *compaction)
{
    uint64_t bytes = compaction_new_bytes(compaction), end = map_end(compaction->to);
    uint64_t reserved_bytes = map_compaction_missing_bytes(compaction->walk);

    return reserved_bytes + (compaction->is_over || end > bytes ? 0 : bytes - end);
}

/* Whether there is still space for the compaction that is running. While it waits for the end of a
 * copy, which may take minutes, it must not take the space that a command waits for. */
static bool compaction_has_room(const struct worker *worker)
{
    const struct worker_compaction *compaction = &worker->compaction;

    if (compaction->is_over && worker->stream == STREAM_HELD)
        return false;
    if (!worker->kind->is_volatile)
        return map_has_room(worker->map, COMPACTION_RESERVE_BYTES +
                                             map_compaction_missing_bytes(compaction->walk));
    return map_has_room(worker->map,
                        2 * worker->kind->reserve_bytes + compaction_missing_bytes(compaction));
}

/* ---- the helper ---- */

static void compaction_run(struct helper_job *job)
{
    struct worker_compaction *compaction = (struct worker_compaction *)job;

    if (compaction->closes != NULL) {
        spool_close(&compaction->spool);
        map_close(&compaction->closes);
    } else if (spool_follow(&compaction->spool, compaction->end) != 0) {
        LOG_WARN("compaction_write_failed", LOG_ERRNO(errno)); /* the kernel will try again */
    }
}

static void compaction_help(struct worker *worker, struct map *closes)
{
    struct worker_compaction *compaction = &worker->compaction;

    compaction->closes = closes;
    compaction->is_helped = true;
    if (compaction->helper == NULL)
        compaction->helper = helper_new(worker->loop);
    helper_give(compaction->helper, &compaction->job);
}

/* In the helper, because it takes time to unmap a large map. */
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
    else if (compaction->walk != NULL && !compaction->is_over)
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

void worker_compaction_give_up(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;

    loop_timer_clear(worker->loop, &compaction->timer);
    if (compaction->walk == NULL)
        return;
    map_compaction_end(&compaction->walk);
    compaction->is_over = false;
    if (compaction->to == NULL)
        return;
    (void)store_end_compact(worker->folder);
    compaction_leave(worker, compaction->to);
    compaction->to = NULL;
    LOG_INFO("compaction_given_up", LOG_STR("folder", worker->folder));
}

/* Readers have to open the new map. Until they know, they wait, because the applied index was taken
 * back (shm/board.h). */
static void compaction_change_over(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;
    const enum proc proc = worker->kind->proc;

    board_withdraw_map(worker->board, proc);
    if (store_place_compact(compaction->to, worker->folder) != 0)
        process_exit(&worker->process, 1);
    FAILPOINT("compact_placed");
    map_exchange(worker->map, compaction->to);
    board_raise_generation(worker->board, proc);
    FAILPOINT("compact_shown");
    worker_publish(worker);
    (void)store_end_compact(worker->folder);
}

static void compaction_finish(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;
    struct map_usage after;

    worker_commit(worker);
    map_compaction_end(&compaction->walk);
    compaction->is_over = false;
    compaction_change_over(worker);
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
    map_compaction_begin(&compaction->walk, worker->map, to);
    loop_timer_set(worker->loop, &compaction->timer, compaction->begun_ns);
}

static int compaction_open(struct worker *worker, struct map **to)
{
    struct worker_compaction *compaction = &worker->compaction;
    char path[STORE_PATH_BYTES];
    const struct spool_options options = {
        .path = path, .follows = true, .stays_cached = true, .is_background = true};

    compaction->spool.fd = -1;
    int error = store_open_compact(to, worker->folder, worker->kind->map_kind);
    if (error != 0)
        return error;
    compaction->end = 0;
    CHECK(map_file(path, sizeof(path), map_folder(*to), worker->kind->map_kind) == 0);
    return spool_open(&compaction->spool, &options);
}

static void compaction_begin(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;
    struct map *to;

    if (!compaction_fits(worker, compaction_new_bytes(compaction))) {
        compaction_look_again(worker, COMPACTION_ROOM_NS);
        return;
    }
    int error = compaction_open(worker, &to);
    if (error == 0) {
        compaction_walk(worker, to);
        return;
    }
    LOG_WARN("compaction_not_begun", LOG_STR("folder", worker->folder),
             LOG_STR("error", error_text(error)));
    (void)store_end_compact(worker->folder);
    spool_close(&compaction->spool);
    map_close(&to);
    compaction_look_again(worker, COMPACTION_ROOM_NS);
}

static bool compaction_may_begin(const struct worker *worker)
{
    const struct worker_compaction *compaction = &worker->compaction;

    return compaction->walk == NULL && !compaction->is_helped && !worker->making.is_running &&
           !worker->loading.is_running && worker->stream != STREAM_LOADING &&
           worker->stream != STREAM_ENDED &&
           loop_now_ns(worker->loop) >= compaction->paused_until_ns;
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
    uint64_t used_bytes = usage.page_bytes + usage.changes_bytes;
    board_write_data(worker->board, worker->kind->proc, usage.page_bytes);
    if (!compaction_may_begin(worker))
        return;
    compaction->before = usage;
    if (usage.file_bytes > used_bytes + used_bytes / 100 * bounds.free_percent + bounds.spare_bytes)
        compaction_begin(worker);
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
    if (!compaction->is_over)
        worker_compaction_consider(worker);
    else if (map_compaction_is_over(compaction->walk))
        compaction_finish(worker);
    else
        loop_timer_set(worker->loop, &compaction->timer, loop_now_ns(worker->loop));
}

/* The old map is being copied, and has to stay until that is over. */
static void compaction_wait(struct worker *worker)
{
    struct worker_compaction *compaction = &worker->compaction;

    compaction->is_over = true;
    loop_timer_set(worker->loop, &compaction->timer,
                   loop_now_ns(worker->loop) + COMPACTION_LOOK_NS);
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
    bool is_on_disk = compaction->to != NULL && !worker->kind->is_volatile;
    uint64_t end = is_on_disk ? compaction_written_end(compaction) : 0;
    if (end >= compaction->end + SPOOL_STEP_BYTES) {
        compaction->end = end;
        compaction_help(worker, NULL);
    } else {
        loop_timer_set(worker->loop, &compaction->timer,
                       now_ns + duty_cycle_pause_ns(now_ns - begun_ns, COMPACTION_STEP_PARTS));
    }
}

static void compaction_on_timer(void *arg)
{
    struct worker *worker = arg;
    struct worker_compaction *compaction = &worker->compaction;

    worker_commit(worker);
    if (compaction->walk == NULL) {
        worker_compaction_consider(worker);
    } else if (compaction->to != NULL && !compaction_has_room(worker)) {
        worker_compaction_give_up(worker);
        compaction_look_again(worker, COMPACTION_ROOM_NS);
    } else if (map_compaction_is_over(compaction->walk)) {
        compaction_on_walked(worker);
    } else {
        compaction->is_over = false; /* a large value has changed since then */
        compaction_step(worker);
    }
}

void worker_compaction_init(struct worker *worker)
{
    worker->compaction.worker = worker;
    worker->compaction.job = (struct helper_job){.run = compaction_run, .done = compaction_done};
    worker->compaction.timer = (struct loop_timer){.fire = compaction_on_timer, .arg = worker};
}
