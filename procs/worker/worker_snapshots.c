/* worker_snapshots.c - the steps of making and of loading, between the loop and its helpers. */
#include "procs/worker/worker_snapshots.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "procs/worker/commit.h"
#include "procs/worker/place.h"
#include "procs/worker/results.h"
#include "procs/worker/store/map_reserve.h"
#include "procs/worker/store/store.h"
#include "procs/worker/worker.h"
#include "procs/worker/worker_compaction.h"
#include "shm/map/map_crashes.h"

#define LOADING_WAIT_NS NS_PER_S /* interval between two checks for space */

static void loading_finish(struct worker *worker);

/* ---- making ---- */

static void making_answer(struct worker *worker, uint64_t index, int error)
{
    const struct worker_making *making = &worker->making;
    struct msg_snapshot_made msg = {.index = index, .error = (uint64_t)error};

    if (error == 0) {
        msg.bytes = making->copy.bytes;
        msg.sum = slice_of(making->copy.sum, SHA256_BYTES);
        msg.state_hash = making->state_hash;
    }
    error = msg_snapshot_made_send(worker->raft, &msg);
    CHECK(error == 0 || error == E_PEER_DOWN);
}

static void making_run(struct helper_job *job)
{
    struct worker_making *making = (struct worker_making *)job;

    FAILPOINT_OF("copy_begun", proc_name(making->worker->kind->proc));
    map_crashes_set_reading(making->folder);
    snapshot_copy_run(&making->copy);
    map_crashes_set_reading(NULL);
}

/* Returns the result of a copy that has ended. */
static int making_judge(struct worker *worker, struct snapshot_copy *copy)
{
    if (copy->error == E_CORRUPT)
        return worker_report_damage(worker, "records are missing, unreadable or out of order");
    if (copy->error != 0)
        return copy->error;
    const enum health_event event = map_copy_differs(copy->state) ? HEALTH_MISMATCH : HEALTH_PASSED;
    if (worker_note_health(worker, event, "the records do not match their checksum") ==
        BOARD_MAP_DAMAGED)
        return E_CORRUPT;
    map_copy_adopt(copy->state);
    store_forget_damaged(place_folder(worker, true));
    return 0;
}

static void making_finish(struct worker *worker)
{
    struct worker_making *making = &worker->making;

    making->is_running = making->is_copied = false;
    snapshot_copy_end(&making->copy);
    /* After a write error, the copy may contain wrong data that the disk returned. */
    worker_check_written(worker);
    FAILPOINT("part_made");
    if (making->index != 0)
        making_answer(worker, making->index, making->copy.error);
    making->index = 0;
    if (making->copy.error == E_BUSY) /* the next one would fail in the same way */
        place_leave_memory(worker, 0, "the tmpfs has no space for the work of a snapshot");
    if (worker->loading.is_over)
        loading_finish(worker);
    worker_compaction_on_copied(worker);
}

/* Saves or removes some old records for the copy, and returns whether more are left. Without space,
 * a later commit removes them, and a map that is about to be replaced may keep them. */
static bool making_step(struct worker *worker)
{
    struct worker_making *making = &worker->making;

    if (making->is_copied)
        return worker_housekeep(worker) && map_copy_has_kept(making->copy.state) &&
               !worker->loading.is_over;
    worker_commit(worker);
    map_copy_continue(making->copy.state);
    return map_copy_missing_bytes(making->copy.state) > 0;
}

/* Does a step, and then pauses for as long as the step took, like a compaction. */
static void making_on_timer(void *arg)
{
    struct worker *worker = arg;
    struct worker_making *making = &worker->making;

    uint64_t begun_ns = clock_boot_ns();
    bool has_more = making_step(worker);
    uint64_t now_ns = clock_boot_ns();
    if (has_more)
        loop_timer_set(worker->loop, &making->timer, now_ns + (now_ns - begun_ns));
    else if (making->is_copied)
        making_finish(worker);
}

static void making_done(struct helper_job *job)
{
    struct worker_making *making = (struct worker_making *)job;
    struct worker *worker = making->worker;

    worker_commit(worker);
    making->copy.error = making_judge(worker, &making->copy);
    making->is_copied = true;
    map_copy_release(making->copy.state);
    loop_timer_clear(worker->loop, &making->timer);
    making_on_timer(worker);
}

/* Brings the map to exactly this index, and stores that. */
static int making_settle(struct worker *worker, uint64_t index)
{
    worker_commit(worker);
    if (worker->stream != STREAM_FLOWING || worker->applier.last_index != index)
        return E_BUSY;
    if (!worker_may_write(worker, 0))
        return E_STORAGE_FULL;
    int error = applier_settle(&worker->applier);
    if (error != 0)
        worker_fail(worker, "settle", error);
    return 0;
}

static int making_begin(struct worker *worker, const struct msg_snapshot_make *msg)
{
    struct worker_making *making = &worker->making;
    char path[RAFT_PATH_BYTES];

    if (making->is_running)
        return E_BUSY;
    if (board_read_health(worker->board, worker->kind->proc) == BOARD_MAP_DAMAGED)
        return E_CORRUPT;
    if (map_crashes_readers(worker->folder))
        return worker_report_damage(worker, "reading the map has crashed repeatedly");
    int error = making_settle(worker, msg->index);
    if (error != 0)
        return error;
    memcpy(path, msg->path.data, msg->path.len);
    path[msg->path.len] = '\0';
    making->folder = worker->folder;
    map_crashes_set_reading(making->folder);
    error = snapshot_copy_begin(&making->copy, worker->map, path, msg->reserve_bytes);
    map_crashes_set_reading(NULL);
    return error == E_CORRUPT ? worker_report_damage(worker, "records are unreadable") : error;
}

void worker_snapshots_on_make(struct worker *worker, const struct msg_snapshot_make *msg)
{
    struct worker_making *making = &worker->making;

    FAILPOINT("part_asked");
    int error = making_begin(worker, msg);
    if (error != 0) {
        if (error != E_STORAGE_FULL && error != E_CLOSED)
            LOG_WARN("snapshot_part_not_made", LOG_U64("index", msg->index),
                     LOG_STR("error", error_text(error)));
        making_answer(worker, msg->index, error);
        return;
    }
    making->is_running = true;
    making->index = msg->index;
    making->state_hash = worker->applier.state_hash;
    if (making->helper == NULL)
        making->helper = helper_new(worker->loop);
    helper_give(making->helper, &making->job);
}

static void making_drop(struct worker *worker)
{
    worker->making.index = 0;
    if (worker->making.is_running)
        snapshot_copy_cancel(&worker->making.copy);
}

void worker_snapshots_on_drop(struct worker *worker, const struct msg_snapshot_drop *msg)
{
    if (msg->index == worker->making.index)
        making_drop(worker);
}

/* ---- loading ---- */

static void loading_answer(struct worker *worker, uint64_t index, int error)
{
    const struct msg_snapshot_loaded msg = {.index = index, .error = (uint64_t)error};

    error = msg_snapshot_loaded_send(worker->raft, &msg);
    CHECK(error == 0 || error == E_PEER_DOWN);
}

static void loading_run(struct helper_job *job)
{
    struct worker_loading *loading = (struct worker_loading *)job;

    snapshot_load_run(&loading->load);
}

static const char *loading_folder(const struct worker *worker)
{
    return place_folder(worker, worker->loading.is_to_disk);
}

static int loading_start(struct worker *worker)
{
    struct worker_loading *loading = &worker->loading;
    struct snapshot_load *load = &loading->load;
    char path[STORE_PATH_BYTES];

    loading->next.is_due = false;
    loading->index = loading->next.index;
    loading->state_hash = loading->next.state_hash;
    place_prepare(worker, loading->is_to_disk);
    int error = store_stage(loading_folder(worker), worker->kind->map_kind, path);
    if (error != 0)
        return error;
    load->bytes = loading->next.bytes;
    load->reserve_bytes = worker_space_for_map(loading->is_to_disk);
    if (loading->is_to_disk) /* others may have taken some space of a discarded map */
        map_reserve_make_space(load->bytes);
    memcpy(load->sum, loading->next.sum, sizeof(load->sum));
    snprintf(load->path, sizeof(load->path), "%s", loading->next.path);
    snprintf(load->copy, sizeof(load->copy), "%s", path);
    atomic_store(&load->is_cancelled, false);
    loading->is_running = true;
    if (loading->helper == NULL)
        loading->helper = helper_new(worker->loop);
    helper_give(loading->helper, &loading->job);
    LOG_INFO("snapshot_load_begun", LOG_U64("index", loading->index),
             LOG_STR("path", loading->next.path));
    return 0;
}

static void loading_begin_in(struct worker *worker, bool is_to_disk)
{
    worker->loading.is_to_disk = is_to_disk;
    int error = loading_start(worker);
    if (error != 0)
        loading_answer(worker, worker->loading.index, error);
}

static bool loading_fits_memory(struct worker *worker)
{
    return place_has_memory(worker, worker->loading.next.bytes + 2ull * PLACE_RESERVE_BYTES);
}

/* Loads into memory only if the snapshot fits there beside the old map. */
static void loading_begin(struct worker *worker)
{
    worker->loading.has_tried_other = false;
    loading_begin_in(worker, place_is_on_disk(worker) || !loading_fits_memory(worker));
}

/* E_CORRUPT: the file matches its checksum, but its map is not valid. */
static int loading_check(const struct worker_loading *loading, struct map *staged)
{
    uint64_t state_hash = 0;
    MDB_txn *txn;

    int error = map_write_begin(staged, &txn);
    if (error != 0)
        return E_CORRUPT;
    error = map_meta_get(staged, txn, "state_hash", &state_hash);
    map_write_abort(staged);
    bool is_right = error == 0 && map_applied_index(staged) == loading->index &&
                    state_hash == loading->state_hash;
    return is_right ? 0 : E_CORRUPT;
}

/* Readers that have the old files open continue with the old state until they see the new
 * generation. The generation is raised before the new files count. After a crash in between, the
 * map is made again, and the generation is raised again. */
static void worker_replace_map(struct worker *worker, struct map *staged)
{
    const enum proc proc = worker->kind->proc;

    applier_close(&worker->applier);
    map_close(&worker->map);
    worker->map = staged;
    board_withdraw_map(worker->board, proc);
    board_write_data(worker->board, proc, 0); /* unknown until it is measured again */
    if (store_place(staged, loading_folder(worker)) != 0)
        process_exit(&worker->process, 1);
    place_set(worker, worker->loading.is_to_disk);
    FAILPOINT("map_placed");
    worker_note_new_map(worker);
    worker_open_applier(worker);
    board_raise_generation(worker->board, proc);
    if (store_accept(worker->folder, board_read_map_token(worker->board, proc)) != 0)
        process_exit(&worker->process, 1);
    FAILPOINT("map_accepted");
    place_settle(worker);
    worker_compaction_poll_place(worker);
    results_push(worker); /* the stream did not bring these results */
}

static int loading_take(struct worker *worker)
{
    struct worker_loading *loading = &worker->loading;
    struct map *staged;

    if (loading->load.error != 0)
        return loading->load.error;
    int error = store_open_staged(&staged, loading_folder(worker), worker->kind->map_kind);
    if (error != 0)
        return error == E_IO ? E_IO : E_CORRUPT;
    error = loading_check(loading, staged);
    if (error != 0) {
        map_close(&staged);
        return error;
    }
    FAILPOINT("load_checked");
    worker_replace_map(worker, staged);
    LOG_INFO("snapshot_loaded", LOG_U64("index", loading->index));
    return 0;
}

static void loading_set_lack(struct worker *worker, bool lacks_space)
{
    worker->loading.lacks_space = lacks_space;
    worker_show_lack(worker);
}

/* Tries the other place, and then waits. There may be space soon, and raft could not help. */
static void loading_wait_for_space(struct worker *worker)
{
    struct worker_loading *loading = &worker->loading;

    if (!loading->has_tried_other && (!loading->is_to_disk || loading_fits_memory(worker))) {
        loading->has_tried_other = true;
        loading_begin_in(worker, !loading->is_to_disk);
        return;
    }
    if (!loading->lacks_space)
        LOG_ERROR("map_has_no_room", LOG_STR("folder", loading_folder(worker)),
                  LOG_U64("needed_bytes", loading->load.bytes + loading->load.reserve_bytes));
    loading_set_lack(worker, true);
    loop_timer_set(worker->loop, &loading->space_timer,
                   loop_now_ns(worker->loop) + LOADING_WAIT_NS);
}

static void loading_on_space_timer(void *arg)
{
    loading_begin(arg);
}

static void loading_finish(struct worker *worker)
{
    struct worker_loading *loading = &worker->loading;

    loading->is_running = false;
    loading->is_over = false;
    if (worker->stream == STREAM_ENDED)
        return;
    if (loading->next.is_due) {
        (void)store_clear_staging(loading_folder(worker));
        loading_begin(worker);
        return;
    }
    bool is_void = atomic_load(&loading->load.is_cancelled);
    int error = is_void ? E_CLOSED : loading_take(worker);
    if (error != 0)
        (void)store_clear_staging(loading_folder(worker));
    if (error == E_STORAGE_FULL) {
        loading_wait_for_space(worker);
        return;
    }
    loading_set_lack(worker, false);
    if (!is_void)
        loading_answer(worker, loading->index, error);
    if (is_void || error == 0)
        worker_resume(worker);
}

/* The map is about to be closed, which is not allowed while it is being copied. That copy was
 * cancelled when the loading began. */
static void loading_done(struct helper_job *job)
{
    struct worker_loading *loading = (struct worker_loading *)job;

    if (loading->worker->making.is_running)
        loading->is_over = true;
    else
        loading_finish(loading->worker);
}

void worker_snapshots_on_load(struct worker *worker, struct unpack *body)
{
    struct worker_loading *loading = &worker->loading;
    struct msg_snapshot_load msg;

    if (msg_snapshot_load_decode(&msg, body) != 0 || worker->stream == STREAM_ENDED)
        return;
    FAILPOINT("load_asked");
    worker_commit(worker);
    worker->stream = STREAM_LOADING;
    worker_compaction_give_up(worker);
    loop_timer_clear(worker->loop, &worker->hold_timer);
    loop_timer_clear(worker->loop, &loading->space_timer);
    making_drop(worker);
    loading->next.is_due = true;
    loading->next.index = msg.index;
    loading->next.bytes = msg.bytes;
    loading->next.state_hash = msg.state_hash;
    memcpy(loading->next.sum, msg.sum.data, sizeof(loading->next.sum));
    memcpy(loading->next.path, msg.path.data, msg.path.len);
    loading->next.path[msg.path.len] = '\0';
    if (loading->is_running)
        snapshot_load_cancel(&loading->load);
    else
        loading_begin(worker);
}

/* ---- both ---- */

bool worker_snapshots_are_loading(const struct worker *worker)
{
    return worker->loading.is_running;
}

void worker_snapshots_on_down(struct worker *worker)
{
    making_drop(worker);
    worker->loading.next.is_due = false;
    loop_timer_clear(worker->loop, &worker->loading.space_timer);
    loading_set_lack(worker, false);
    if (worker->loading.is_running)
        snapshot_load_cancel(&worker->loading.load);
}

void worker_snapshots_init(struct worker *worker)
{
    worker->making.worker = worker;
    worker->making.job = (struct helper_job){.run = making_run, .done = making_done};
    worker->making.timer = (struct loop_timer){.fire = making_on_timer, .arg = worker};
    worker->loading.worker = worker;
    worker->loading.job = (struct helper_job){.run = loading_run, .done = loading_done};
    worker->loading.space_timer =
        (struct loop_timer){.fire = loading_on_space_timer, .arg = worker};
}
