/* run.c - a state worker's start, timers, end of each turn, and stop. */
#include "procs/worker/run.h"

#include <errno.h>
#include <poll.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/node/tmpfs_budget.h"
#include "base/os/failpoint.h"
#include "procs/worker/apply/applier.h"
#include "procs/worker/commit.h"
#include "procs/worker/gateways.h"
#include "procs/worker/place.h"
#include "procs/worker/results.h"
#include "procs/worker/siblings.h"
#include "procs/worker/store/map_reserve.h"
#include "procs/worker/store/store.h"
#include "procs/worker/stream.h"
#include "procs/worker/sweeper.h"
#include "procs/worker/worker.h"
#include "procs/worker/worker_compaction.h"
#include "procs/worker/worker_snapshots.h"
#include "procs/worker/worker_state.h"
#include "procs/worker/writeback.h"
#include "shm/map/map_write.h"

#define WORKER_SPACE_POLL_MS 1000     /* interval between two checks for space to make a map */
#define WORKER_STOP_POLL_NS NS_PER_MS /* interval between two checks of the links */
#define WORKER_STOP_WAIT_NS (300 * NS_PER_MS) /* grace period for gateways that do not read */

/* ---- stop ---- */

static void worker_settle(struct worker *worker)
{
    int error = worker_may_write(worker, 0) ? applier_settle(&worker->applier) : 0;
    if (error != 0)
        worker_fail(worker, "settle", error);
}

/* False while the map is being rebuilt. */
static bool worker_is_whole(const struct worker *worker)
{
    const enum proc proc = worker->kind->proc;

    return board_read_applied(worker->board, proc) >= board_read_floor(worker->board, proc);
}

/* Only a map on the disk outlives the run. The next run serves stale reads from a clean map at
 * once, so a map that is still being rebuilt is neither saved nor marked clean. */
static void worker_finish(struct worker *worker)
{
    const bool is_whole = worker_is_whole(worker);
    const bool node_stops = worker->process.yielding;

    worker_settle(worker);
    worker_check_written(worker);
    if (node_stops && is_whole)
        place_save(worker);
    if (map_sync(worker->map) != 0)
        worker_fail(worker, "sync", E_CORRUPT); /* unwritten pages may be lost */
    /* The file is sparse, and a copy of the folder with tar or rsync would fill in its 1 TiB. */
    if (node_stops)
        (void)!ftruncate(map_fd(worker->map), (off_t)map_end(worker->map));
    /* A copy that is being made reads the map until the process ends. */
    if (!worker->making.is_running)
        map_close(&worker->map);
    store_forget_crashes(worker->folder);
    if (is_whole && place_is_on_disk(worker) &&
        store_mark_clean(worker->folder, worker->kind->map_kind,
                         node_stops ? place_copy_deadline_ns(worker) : 0) != 0)
        process_exit(&worker->process, 1);
    LOG_INFO("map_closed", LOG_U64("applied_index", worker->applier.last_index));
    process_exit(&worker->process, 0);
}

/* Ends the process when the links are idle, or at the deadline: results are remembered anyway. */
static void worker_on_stop_timer(void *arg)
{
    struct worker *worker = arg;
    uint64_t now_ns = loop_now_ns(worker->loop);
    bool is_idle = results_are_idle(worker) && link_is_idle(worker->raft);

    if (is_idle || now_ns >= worker->stop_deadline_ns)
        worker_finish(worker);
    loop_timer_set(worker->loop, &worker->stop_timer, now_ns + WORKER_STOP_POLL_NS);
}

static void worker_on_stop(void *arg)
{
    struct worker *worker = arg;
    uint64_t now_ns = clock_boot_ns();

    worker_commit(worker);
    worker_compaction_give_up(worker);
    worker->stream = STREAM_ENDED;
    worker->stop_deadline_ns = now_ns + WORKER_STOP_WAIT_NS;
    loop_timer_clear(worker->loop, &worker->hold_timer);
    loop_timer_set(worker->loop, &worker->stop_timer, now_ns);
}

/* ---- timers and turns ---- */

/* A replay changes each page many times, and clients wait for it. So its pages are left to the
 * kernel, and it is no reason for a compaction. */
static void worker_review_pages(struct worker *worker)
{
    const struct map_work work = map_take_work(worker->map);
    struct map_usage usage;

    if (!worker_is_whole(worker) || map_usage(worker->map, &usage) != 0)
        return; /* worker_compaction_consider handles the error */
    if (place_is_on_disk(worker))
        writeback_consider(worker, &usage);
    const struct free_pages_second second = {.free_bytes = usage.free_bytes,
                                             .disk_commits =
                                                 place_is_on_disk(worker) ? work.commits : 0,
                                             .search_ns = work.search_ns};
    free_pages_count(&worker->compaction.free_pages, &second, loop_now_ns(worker->loop));
}

/* Runs a second after the first commit since its last run. It also stores an applied index that
 * only moved past entries of other workers, so that a worker that is killed later does not ask for
 * them again. */
static void worker_on_sweep_timer(void *arg)
{
    struct worker *worker = arg;

    worker_release_readers(worker);
    worker_check_written(worker);
    if (place_is_on_disk(worker) || !worker->kind->is_volatile)
        map_reserve_refill();
    worker_commit(worker);
    worker_settle(worker);
    worker_review_pages(worker);
    worker_compaction_consider(worker);
    worker_compaction_poll_place(worker);
}

/* Runs a minute after the last commits, when the kernel has tried to write their pages. */
static void worker_on_written_timer(void *arg)
{
    worker_check_written(arg);
}

/* The gateway that sent these pieces may have died. A command through the log releases their space.
 * Pieces that are not idle stay, so it does no harm to propose it too often. */
static void worker_on_pieces_timer(void *arg)
{
    struct worker *worker = arg;

    worker_watch_pieces(worker);
    if (worker->applier.pieces.count > 0 &&
        worker->is_leader) /* if it is lost, the next run repeats it */
        (void)worker_propose(worker, &(struct command){.operation = COMMAND_PIECE_DROP}, false);
}

static void worker_on_turn_end(void *arg)
{
    struct worker *worker = arg;

    stream_run_backlog(worker);
    worker_commit(worker);
    results_retry_applied(worker);
    siblings_send(worker);
    worker->applier.effects.copying_bytes = 0; /* raft is about to learn what is applied */
    if (worker->kind->turn_ended != NULL)
        worker->kind->turn_ended(worker->kind->arg, worker);
}

/* The map has been open for STORE_CRASH_S, so a later crash does not count against it (store.h). */
static void worker_on_stable_timer(void *arg)
{
    struct worker *worker = arg;

    store_forget_crashes(worker->folder);
}

/* ---- start ---- */

/* The board must not describe the old map when there is a new one (shm/pages/board.h). */
static void worker_on_losing(void *arg)
{
    struct worker *worker = arg;

    board_lose_map(worker->board, worker->kind->proc);
}

/* Until the board shows a generation, nobody has a map open. */
static void worker_on_replaced(void *arg)
{
    struct worker *worker = arg;

    if (board_read_generation(worker->board, worker->kind->proc) != 0)
        board_raise_generation(worker->board, worker->kind->proc);
}

static void worker_on_damaged(void *arg, bool was_at_rest)
{
    (void)worker_note_health(arg, was_at_rest ? HEALTH_DISCARDED_AT_REST : HEALTH_DISCARDED, NULL);
}

static void worker_on_unverified(void *arg)
{
    (void)worker_note_health(arg, HEALTH_UNCHECKED, NULL);
}

/* Continues the run of the worker's earlier processes, or begins a new one (store.h). */
static uint64_t worker_take_token(struct worker *worker)
{
    uint64_t token = board_read_map_token(worker->board, worker->kind->proc);

    while (token == 0)
        token_random(&token, sizeof(token));
    board_write_map_token(worker->board, worker->kind->proc, token);
    return token;
}

/* A map that an earlier run has left on the tmpfs is never used, whatever its mark says. It may
 * belong to another copy of the data folder, whose log has the same lineage and other entries. */
static void worker_discard_leftover(struct worker *worker)
{
    const enum proc proc = worker->kind->proc;
    const char *folder = place_folder(worker, false);
    const bool is_first_process = board_read_map_token(worker->board, proc) == 0 &&
                                  board_read_generation(worker->board, proc) == 0;

    if (is_first_process && map_exists(folder, worker->kind->map_kind) &&
        store_discard(folder, "left on the tmpfs by an insid that did not stop cleanly") != 0)
        process_exit(&worker->process, 1);
}

/* Opens the map that is in its place. A new one is made in the other place if this has no space. */
static int worker_try_map(struct worker *worker, struct store_options *options)
{
    const bool has_choice =
        !place_is_on_disk(worker) || place_has_memory(worker, PLACE_RESERVE_BYTES);

    for (unsigned places = has_choice ? 2 : 1;; places--) {
        const bool is_on_disk = place_is_on_disk(worker);
        const bool lacks_memory = place_is_frozen(worker) ||
                                  (!is_on_disk && !place_has_memory(worker, PLACE_RESERVE_BYTES));
        options->folder = worker->folder;
        options->needed_bytes = lacks_memory ? UINT64_MAX : worker_space_for_map(is_on_disk);
        int error = store_open(&worker->map, options);
        if (error != E_STORAGE_FULL || places == 1)
            return error;
        place_prepare(worker, !is_on_disk);
        place_set(worker, !is_on_disk);
    }
}

/* To make a map, the worker waits for space. In the meantime it answers only the supervisor. */
static void worker_open_map(struct worker *worker)
{
    struct store_options options = {.kind = worker->kind->map_kind,
                                    .token = worker_take_token(worker),
                                    .losing = worker_on_losing,
                                    .replaced = worker_on_replaced,
                                    .damaged = worker_on_damaged,
                                    .unverified = worker_on_unverified,
                                    .faulted = place_on_fault,
                                    .arg = worker};
    int error;

    if (board_read_generation(worker->board, worker->kind->proc) == 0)
        options.verify_until_ns = place_copy_deadline_ns(worker);
    for (unsigned tries = 0; (error = worker_try_map(worker, &options)) == E_STORAGE_FULL;
         tries++) {
        board_write_lack(worker->board, worker->kind->proc, BOARD_LACKS_ALL);
        if (tries == 0)
            LOG_ERROR("map_has_no_room", LOG_STR("folder", worker->folder),
                      LOG_U64("needed_bytes", MAP_RESERVE_MIN_BYTES));
        struct pollfd control = {.fd = worker->process.control_fd, .events = POLLIN};
        (void)poll(&control, 1, WORKER_SPACE_POLL_MS);
        process_drain_signals(&worker->process);
        process_drain_control(&worker->process);
    }
    if (error != 0)
        process_exit(&worker->process, 1);
    if (map_is_fresh(worker->map))
        worker_note_new_map(worker);
    else if (!map_has_checksum(worker->map))
        worker_on_unverified(worker);
}

static void worker_open_state(struct worker *worker)
{
    const struct worker_kind *kind = worker->kind;

    int error = board_open(&worker->board, worker->process.paths.board, true);
    if (error != 0) {
        LOG_ERROR("board_open_failed", LOG_STR("path", worker->process.paths.board),
                  LOG_CAUSE(error, errno));
        process_exit(&worker->process, 1);
    }
    worker_discard_leftover(worker);
    place_open(worker);
    worker_open_map(worker);
    place_load_saved(worker);
    if (!place_is_on_disk(worker) && !worker->place.is_tmpfs)
        LOG_WARN("map_not_on_tmpfs", LOG_STR("folder", worker->folder));
    FAILPOINT_OF("map_made", proc_name(kind->proc));
    worker_open_applier(worker);
    if (map_is_fresh(worker->map) || board_read_generation(worker->board, kind->proc) == 0 ||
        board_map_is_withdrawn(worker->board, kind->proc))
        board_raise_generation(worker->board, kind->proc);
    if (map_is_fresh(worker->map) &&
        store_accept(worker->folder, board_read_map_token(worker->board, kind->proc)) != 0)
        process_exit(&worker->process, 1);
    place_settle(worker);
}

static void worker_open_links(struct worker *worker)
{
    worker->loop = loop_new();
    sweepers_open(worker);
    worker->sweep_timer = (struct loop_timer){.fire = worker_on_sweep_timer, .arg = worker};
    worker->written_timer = (struct loop_timer){.fire = worker_on_written_timer, .arg = worker};
    worker->pieces_timer = (struct loop_timer){.fire = worker_on_pieces_timer, .arg = worker};
    worker->stop_timer = (struct loop_timer){.fire = worker_on_stop_timer, .arg = worker};
    worker->stable_timer = (struct loop_timer){.fire = worker_on_stable_timer, .arg = worker};
    loop_timer_set(worker->loop, &worker->stable_timer, clock_boot_ns() + STORE_CRASH_S * NS_PER_S);
    worker_snapshots_init(worker);
    worker_compaction_init(worker);
    place_start(worker);
    /* Before the links' own runners, so that results leave in the turn of their commit. */
    CHECK(loop_add_runner(worker->loop, worker_on_turn_end, worker) == 0);
    worker_check_pieces(worker); /* pieces that the previous process received */
    int error = siblings_open(worker);
    if (error == 0)
        error = gateways_open(worker);
    if (error == 0)
        error = stream_open(worker);
    if (error != 0) {
        LOG_ERROR("worker_start_failed", LOG_STR("path", worker->process.paths.run),
                  LOG_CAUSE(error, errno));
        process_exit(&worker->process, 1);
    }
}

static void worker_configure(void *arg)
{
    struct worker *worker = arg;
    const struct config *config = &worker->process.config;
    uint64_t retention_bytes = config->watch.retention_bytes;

    worker_set_retention(worker, worker->kind->is_volatile ? retention_bytes / TMPFS_CHANGES_PART
                                                           : retention_bytes);
    if (worker->kind->configured != NULL)
        worker->kind->configured(worker->kind->arg, config);
}

static void worker_on_reload(void *arg)
{
    struct worker *worker = arg;

    worker_configure(worker);
    /* The bound of the map may have changed. */
    loop_timer_set(worker->loop, &worker->compaction.place_timer, loop_now_ns(worker->loop));
}

void worker_run(const struct worker_kind *kind, int argc, char **argv)
{
    struct worker *worker = mem_alloc(sizeof(*worker));

    worker->kind = kind;
    process_start(&worker->process, kind->proc, argc, argv);
    process_set_hooks(&worker->process,
                      &(struct process_hooks){.on_reload = worker_configure, .arg = worker});
    worker_configure(worker);
    worker_open_state(worker);
    worker_open_links(worker);
    if (kind->committed != NULL)
        kind->committed(kind->arg, worker);
    process_set_hooks(&worker->process, &(struct process_hooks){.on_stop = worker_on_stop,
                                                                .on_reload = worker_on_reload,
                                                                .arg = worker});
    process_attach(&worker->process, worker->loop);
    process_ready(&worker->process);
    loop_run(worker->loop);
    CHECK(false); /* the loop never returns */
}
