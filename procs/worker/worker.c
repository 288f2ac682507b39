/* worker.c - runs a state worker: start, transactions at the end of each turn, stop. */
#include "procs/worker/worker.h"

#include <errno.h>
#include <linux/magic.h>
#include <poll.h>
#include <string.h>
#include <sys/vfs.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/failpoint.h"
#include "base/log.h"
#include "base/room.h"
#include "base/token.h"
#include "procs/worker/map_room.h"
#include "procs/worker/store.h"
#include "procs/worker/worker_private.h"

#define WORKER_SWEEP_NS NS_PER_S
/* By then the kernel, which waits 30 s, has begun to write. */
#define WORKER_WRITTEN_NS (60 * NS_PER_S)
#define WORKER_SMALL_BYTES (1u << 20) /* of commands; the ballast has room for their pages */
#define WORKER_LARGE_TELL_NS (60 * NS_PER_S)
#define WORKER_ROOM_WAIT_MS 1000              /* between two looks for room to make a map */
#define WORKER_STOP_LOOK_NS NS_PER_MS         /* between two looks at the links */
#define WORKER_STOP_WAIT_NS (300 * NS_PER_MS) /* for gateways that do not read */

/* ---- how a worker ends ------------------------------------------------------------------------
 */

/* A failing disk may keep the map and its mark, and reports a write error only once. Without the
 * token, the next process distrusts the map all the same. */
static void worker_give_up_map(struct worker *worker, const char *reason)
{
    board_write_map_token(worker->board, worker->kind->proc, 0);
    board_lose_map(worker->board, worker->kind->proc);
    (void)store_discard(worker->folder, reason);
}

void worker_fail(struct worker *worker, const char *what, int error)
{
    LOG_ERROR("worker_failed", LOG_STR("call", what), LOG_STR("error", error_text(error)),
              LOG_U64("applied_index", worker->applier.last_index));
    if (error == E_CORRUPT)
        worker_give_up_map(worker, "corrupt");
    process_exit(&worker->process, 1);
}

static void worker_discard_map(struct worker *worker, const char *reason)
{
    applier_close(&worker->applier);
    worker_give_up_map(worker, reason);
}

void worker_begin_anew(struct worker *worker, const char *reason)
{
    worker_discard_map(worker, reason);
    process_exit(&worker->process, 1);
}

/* An empty state cannot be discarded. The log does not reach back to its beginning, so a restart
 * would end here again and again. */
void worker_rebuild(struct worker *worker, const char *reason)
{
    LOG_ERROR("rebuild_ordered", LOG_STR("reason", reason),
              LOG_U64("applied_index", worker->applier.last_index));
    if (worker->applier.last_index == 0) {
        LOG_ERROR("rebuild_impossible", LOG_STR("reason", "the state is already empty"));
        process_exit(&worker->process, PROC_EXIT_STOP_NODE);
    }
    worker_discard_map(worker, reason);
    /* Gateways must drop this map before they may read a sibling's new one (I10). */
    board_raise_generation(worker->board, worker->kind->proc);
    board_clear_shared(worker->board, worker->kind->proc);
    process_exit(&worker->process, 1);
}

void worker_check_written(struct worker *worker)
{
    int error = map_check_written(worker->map);
    if (error != 0)
        worker_fail(worker, "writeback", error);
}

uint64_t worker_room_for_map(const struct worker *worker)
{
    if (worker->kind->is_volatile)
        return worker->kind->reserve_bytes;
    return map_room_is_there() ? 0 : MAP_ROOM_LEAST_BYTES;
}

/* The pages that a rollback has left after the end of the map are used first. So they count for the
 * commands, or an entry would wait for ever for the room that its own rehearsal took. */
static bool worker_has_room(const struct worker *worker, uint64_t reserve_bytes, uint64_t bytes)
{
    uint64_t file_bytes, free_bytes;

    if (map_has_room(worker->map, reserve_bytes + bytes))
        return true;
    return map_space(worker->map, &file_bytes, &free_bytes) == 0 && free_bytes >= reserve_bytes &&
           file_bytes + free_bytes >= map_end(worker->map) + reserve_bytes + bytes;
}

bool worker_may_write(const struct worker *worker, uint64_t bytes)
{
    if (worker->kind->is_volatile)
        return worker_has_room(worker, worker->kind->reserve_bytes, 2 * bytes);
    return map_room_is_there() &&
           (bytes <= WORKER_SMALL_BYTES || worker_has_room(worker, 0, 2 * bytes));
}

static void worker_settle(struct worker *worker)
{
    int error = worker_may_write(worker, 0) ? applier_settle(&worker->applier) : 0;
    if (error != 0)
        worker_fail(worker, "settle", error);
}

/* The next run of the node serves stale reads from a clean map at once. So a map that is still
 * being rebuilt is not marked clean: only this run continues with it. */
static void worker_finish(struct worker *worker)
{
    const enum proc proc = worker->kind->proc;
    bool is_whole =
        board_read_applied(worker->board, proc) >= board_read_floor(worker->board, proc);

    worker_settle(worker);
    if (map_sync(worker->map) != 0)
        worker_fail(worker, "sync", E_CORRUPT); /* what was not written may be lost */
    /* A copy that is being made reads the map until the process ends. */
    if (!worker->making.is_running)
        map_close(&worker->map);
    store_forget_crashes(worker->folder);
    if (is_whole && store_mark_clean(worker->folder) != 0)
        process_exit(&worker->process, 1);
    LOG_INFO("map_closed", LOG_U64("applied_index", worker->applier.last_index));
    process_exit(&worker->process, 0);
}

/* Results are remembered, so those that do not leave in time are only late. */
static void worker_on_stop_timer(void *arg)
{
    struct worker *worker = arg;
    uint64_t now_ns = loop_now_ns(worker->loop);
    bool is_idle = results_are_idle(worker) && link_is_idle(worker->raft);

    if (is_idle || now_ns >= worker->stop_deadline_ns)
        worker_finish(worker);
    loop_timer_set(worker->loop, &worker->stop_timer, now_ns + WORKER_STOP_LOOK_NS);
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

/* ---- transactions ---- */

void worker_sweep(struct worker *worker)
{
    int dead = map_sweep(worker->map);

    if (dead != 0)
        LOG_INFO("readers_swept", LOG_I64("count", dead));
}

/* Runs a second after the first commit since its last run. It also stores an applied index that
 * only moved past entries of other workers, so that a worker that is killed later does not ask for
 * them again. */
static void worker_on_sweep_timer(void *arg)
{
    struct worker *worker = arg;

    worker_sweep(worker);
    worker_check_written(worker);
    if (!worker->kind->is_volatile)
        map_room_refill();
    worker_commit(worker);
    worker_settle(worker);
    worker_compaction_consider(worker);
}

/* Long after the last commit: by now the kernel has tried to write everything from before the last
 * sweep. */
static void worker_on_written_timer(void *arg)
{
    worker_check_written(arg);
}

/* The gateway that sent these pieces may have died. A command through the log releases their room.
 * Pieces that are not idle stay, so it does no harm to propose it too often. */
static void worker_on_pieces_timer(void *arg)
{
    struct worker *worker = arg;
    const struct command command = {.operation = COMMAND_PIECE_DROP};
    struct buf bytes;

    if (worker->applier.pieces.count == 0)
        return;
    loop_timer_set(worker->loop, &worker->pieces_timer,
                   loop_now_ns(worker->loop) + PIECES_IDLE_MS * NS_PER_MS);
    if (!worker->is_leader)
        return;
    buf_init(&bytes, LIMIT_KEY_BYTES);
    CHECK(command_encode(&bytes, &command) == 0);
    (void)worker_propose(worker, buf_slice(&bytes)); /* if it is lost, the next run repeats it */
    buf_fini(&bytes);
}

static void worker_watch_pieces(struct worker *worker)
{
    if (worker->applier.pieces.count > 0 && worker->pieces_timer.due_ns == 0)
        loop_timer_set(worker->loop, &worker->pieces_timer,
                       loop_now_ns(worker->loop) + PIECES_IDLE_MS * NS_PER_MS);
}

/* A worker that has no room for an entry applies nothing after it, not even a delete. So the leader
 * must know before it accepts the entry that applies a large command. */
static void worker_check_pieces(struct worker *worker)
{
    uint64_t needed_bytes = pieces_needed_bytes(&worker->applier.pieces);
    bool lacks_large = needed_bytes > 0 && !worker_may_write(worker, needed_bytes);

    if (lacks_large == worker->lacks_large)
        return;
    worker->lacks_large = lacks_large;
    stream_show_lack(worker);
    if (lacks_large &&
        log_limit_allows(&worker->large_log_limit, loop_now_ns(worker->loop), WORKER_LARGE_TELL_NS))
        LOG_WARN("writes_refused", LOG_STR("reason", "there is no room for a large write"),
                 LOG_STR("refused", "large"), LOG_STR("folder", worker->folder),
                 LOG_U64("needed_bytes", 2 * needed_bytes));
}

void worker_publish(struct worker *worker)
{
    board_raise_applied(worker->board, worker->kind->proc, worker->applier.last_index);
    results_tell_waiting(worker);
}

static void worker_set_sweep(struct worker *worker)
{
    uint64_t now_ns = loop_now_ns(worker->loop);

    loop_timer_set(worker->loop, &worker->sweep_timer, now_ns + WORKER_SWEEP_NS);
    if (!worker->kind->is_volatile)
        loop_timer_set(worker->loop, &worker->written_timer, now_ns + WORKER_WRITTEN_NS);
}

/* LMDB uses the pages that a transaction has freed again in the next but one. If those were many,
 * the next command may need them, because a tmpfs can be small. So there is one in between. */
static int worker_commit_twice(struct worker *worker)
{
    struct applier *applier = &worker->applier;
    bool is_large = worker->kind->is_volatile && applier->bytes >= APPLIER_LARGE_BYTES;

    int error = applier_commit(applier);
    return error != 0 || !is_large ? error : applier_touch(applier);
}

void worker_commit(struct worker *worker)
{
    struct applier *applier = &worker->applier;

    if (applier->txn == NULL && applier->last_index == worker->shown_index)
        return;
    bool has_to_write = applier->txn != NULL;
    int error = has_to_write || worker_may_write(worker, 0) ? worker_commit_twice(worker) : 0;
    if (error != 0)
        worker_fail(worker, "commit", error);
    worker_check_pieces(worker);
    worker_publish(worker);
    results_send(worker);
    stream_report(worker);
    if (worker->sweep_timer.due_ns == 0) /* so that an idle worker does not wake up */
        worker_set_sweep(worker);
    worker_watch_pieces(worker);
    worker_snapshots_on_committed(worker);
    sweeper_on_committed(&worker->backfill, worker);
    if (worker->kind->committed != NULL)
        worker->kind->committed(worker->kind->arg, worker);
}

static void worker_note_finals(struct worker *worker)
{
    for (unsigned i = 0; i < worker->applier.final_count; i++) {
        struct session_result result;
        uint64_t session, sequence;
        applier_final(&worker->applier, i, &session, &sequence, &result);
        results_note(worker, session, sequence, &result);
    }
}

bool worker_prepare(struct worker *worker, const struct msg_apply *entry)
{
    const struct applier *applier = &worker->applier;
    uint64_t weight = command_weight(entry->command);

    if (applier_is_full(applier, weight) || map_room_is_short() ||
        applier_must_commit(applier, entry->command))
        worker_commit(worker);
    if (applier->txn != NULL || worker_may_write(worker, weight))
        return true;
    stream_hold(worker, weight);
    return false;
}

void worker_apply(struct worker *worker, const struct msg_apply *entry, bool is_vetoed)
{
    struct applier *applier = &worker->applier;
    struct session_result result;

    int error =
        is_vetoed ? applier_veto(applier, entry, &result) : applier_apply(applier, entry, &result);
    if (error != 0)
        worker_fail(worker, "apply", error);
    if (result.index != 0)
        results_note(worker, entry->session, entry->sequence, &result);
    worker_note_finals(worker);
}

static void worker_on_turn_end(void *arg)
{
    struct worker *worker = arg;

    stream_run_backlog(worker);
    worker_commit(worker);
    siblings_send(worker);
    worker->applier.copying_bytes = 0; /* raft is about to learn what is applied */
    if (worker->kind->turn_ended != NULL)
        worker->kind->turn_ended(worker->kind->arg, worker);
}

/* ---- functions for the kinds of workers -------------------------------------------------------
 */

MDB_txn *worker_read_begin(struct worker *worker)
{
    MDB_txn *txn;

    CHECK(worker->applier.txn == NULL);
    int error = map_write_begin(worker->map, &txn);
    if (error != 0)
        worker_fail(worker, "read", error);
    return txn;
}

void worker_read_end(struct worker *worker)
{
    map_write_abort(worker->map);
}

bool worker_keep_house(struct worker *worker)
{
    worker_commit(worker);
    if (!worker_may_write(worker, 0))
        return false;
    int error = applier_touch(&worker->applier);
    if (error != 0)
        worker_fail(worker, "housekeeping", error);
    return true;
}

void worker_set_retention(struct worker *worker, uint64_t bytes)
{
    worker->retention_bytes = worker->applier.changes.retention_bytes = bytes;
}

uint64_t worker_retained_bytes(const struct worker *worker)
{
    return worker->applier.changes.stored_bytes;
}

const struct node_paths *worker_paths(const struct worker *worker)
{
    return &worker->process.paths;
}

struct board *worker_board(struct worker *worker)
{
    return worker->board;
}

bool worker_show_short(struct worker *worker, bool is_short)
{
    if (worker->is_short == is_short)
        return false;
    worker->is_short = is_short;
    stream_show_lack(worker);
    return true;
}

uint64_t worker_applied_index(const struct worker *worker)
{
    return worker->applier.last_index;
}

struct loop *worker_loop(struct worker *worker)
{
    return worker->loop;
}

/* ---- replacing the state ----------------------------------------------------------------------
 */

static void worker_open_applier(struct worker *worker)
{
    int error = applier_open(&worker->applier, worker->map, worker->kind);
    if (error != 0)
        worker_fail(worker, "load", error);
    worker->applier.board = worker->board;
    applier_show_shared(&worker->applier); /* before a new generation lets gateways read the map */
    worker->applier.changes.retention_bytes = worker->retention_bytes;
    worker->shown_index = worker->applier.last_index;
    LOG_INFO("map_opened", LOG_STR("folder", worker->folder),
             LOG_U64("applied_index", worker->applier.last_index),
             LOG_U64("sessions", sessions_count(worker->applier.sessions)));
}

/* Readers that have the old files open continue with the old state until they see the new
 * generation. The generation is raised before the new files count. After a crash in between, the
 * map is made again, and the generation is raised again. */
void worker_replace_map(struct worker *worker, struct map *staged)
{
    const enum proc proc = worker->kind->proc;

    applier_close(&worker->applier);
    map_close(&worker->map);
    worker->map = staged;
    board_write_applied(worker->board, proc, 0);
    board_write_data(worker->board, proc, 0); /* not known until the next look */
    if (store_place(staged, worker->folder) != 0)
        process_exit(&worker->process, 1);
    FAILPOINT("map_placed");
    worker_open_applier(worker);
    board_raise_generation(worker->board, proc);
    if (store_accept(worker->folder, board_read_map_token(worker->board, proc)) != 0)
        process_exit(&worker->process, 1);
    FAILPOINT("map_accepted");
    results_push(worker); /* the stream did not bring these results */
}

/* ---- start ---- */

/* The map has lasted long enough not to be the reason if this process crashes (store.h). */
static void worker_on_lasted_timer(void *arg)
{
    struct worker *worker = arg;

    store_forget_crashes(worker->folder);
}

static void worker_check_tmpfs(const struct worker *worker)
{
    struct statfs status;

    if (worker->kind->is_volatile && statfs(worker->folder, &status) == 0 &&
        status.f_type != TMPFS_MAGIC)
        LOG_WARN("map_not_on_tmpfs", LOG_STR("folder", worker->folder));
}

/* The board must not describe the old map when there is a new one (shm/board.h). */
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

/* Continues the run of the worker's earlier processes, or begins a new one (store.h). */
static uint64_t worker_take_token(struct worker *worker)
{
    uint64_t token = board_read_map_token(worker->board, worker->kind->proc);

    while (token == 0)
        token_random(&token, sizeof(token));
    board_write_map_token(worker->board, worker->kind->proc, token);
    return token;
}

/* To make a map, the worker waits for room. In the meantime it answers only the supervisor. */
static void worker_open_map(struct worker *worker)
{
    struct store_options options = {.folder = worker->folder,
                                    .kind = worker->kind->map_kind,
                                    .token = worker_take_token(worker),
                                    .losing = worker_on_losing,
                                    .replaced = worker_on_replaced,
                                    .arg = worker};
    int error;

    for (unsigned tries = 0;; tries++) {
        options.room_bytes = worker_room_for_map(worker);
        error = store_open(&worker->map, &options);
        if (error != E_STORAGE_FULL)
            break;
        board_write_lack(worker->board, worker->kind->proc, BOARD_LACKS_ALL);
        if (tries == 0)
            LOG_ERROR("map_has_no_room", LOG_STR("folder", worker->folder),
                      LOG_U64("needed_bytes", options.room_bytes));
        struct pollfd control = {.fd = worker->process.control_fd, .events = POLLIN};
        (void)poll(&control, 1, WORKER_ROOM_WAIT_MS);
        process_drain_signals(&worker->process);
        process_drain_control(&worker->process);
    }
    if (error != 0)
        process_exit(&worker->process, 1);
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
    if (!kind->is_volatile)
        map_room_open(worker->process.paths.disk_reserve);
    worker_open_map(worker);
    worker_check_tmpfs(worker);
    FAILPOINT("map_made");
    worker_open_applier(worker);
    if (map_is_fresh(worker->map) || board_read_generation(worker->board, kind->proc) == 0)
        board_raise_generation(worker->board, kind->proc);
    if (map_is_fresh(worker->map) &&
        store_accept(worker->folder, board_read_map_token(worker->board, kind->proc)) != 0)
        process_exit(&worker->process, 1);
}

static void worker_open_links(struct worker *worker)
{
    worker->loop = loop_new();
    usage_init_backfill(&worker->backfill, &worker->applier);
    worker->sweep_timer = (struct loop_timer){.fire = worker_on_sweep_timer, .arg = worker};
    worker->written_timer = (struct loop_timer){.fire = worker_on_written_timer, .arg = worker};
    worker->pieces_timer = (struct loop_timer){.fire = worker_on_pieces_timer, .arg = worker};
    worker->stop_timer = (struct loop_timer){.fire = worker_on_stop_timer, .arg = worker};
    worker->lasted_timer = (struct loop_timer){.fire = worker_on_lasted_timer, .arg = worker};
    loop_timer_set(worker->loop, &worker->lasted_timer, clock_boot_ns() + STORE_CRASH_S * NS_PER_S);
    worker_snapshots_init(worker);
    worker_compaction_init(worker);
    /* Before the links' own runners, so that results leave in the turn of their commit. */
    CHECK(loop_add_runner(worker->loop, worker_on_turn_end, worker) == 0);
    worker_check_pieces(worker); /* of an earlier life of this process */
    int error = siblings_open(worker);
    if (error == 0)
        error = results_open(worker);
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

    worker_set_retention(worker, worker->kind->is_volatile ? retention_bytes / ROOM_CHANGES_PART
                                                           : retention_bytes);
    if (worker->kind->configured != NULL)
        worker->kind->configured(worker->kind->arg, config);
}

void worker_run(const struct worker_kind *kind, int argc, char **argv)
{
    struct worker *worker = mem_alloc(sizeof(*worker));

    worker->kind = kind;
    process_start(&worker->process, kind->proc, argc, argv);
    worker->folder = (const char *)&worker->process.paths + kind->folder;
    process_set_hooks(&worker->process,
                      &(struct process_hooks){.on_reload = worker_configure, .arg = worker});
    worker_configure(worker);
    worker_open_state(worker);
    worker_open_links(worker);
    process_set_hooks(&worker->process, &(struct process_hooks){.on_stop = worker_on_stop,
                                                                .on_reload = worker_configure,
                                                                .arg = worker});
    process_attach(&worker->process, worker->loop);
    process_ready(&worker->process);
    loop_run(worker->loop);
    CHECK(false); /* the loop never returns */
}
