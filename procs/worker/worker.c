/* worker.c - what all files of a running state worker use. */
#include "procs/worker/worker.h"

#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "ipc/link_private.h"
#include "procs/worker/apply/applier.h"
#include "procs/worker/apply/backlog.h"
#include "procs/worker/place.h"
#include "procs/worker/prefetch.h"
#include "procs/worker/store/map_reserve.h"
#include "procs/worker/store/store.h"
#include "procs/worker/worker_state.h"
#include "shm/pages/metrics.h"

#define WORKER_SMALL_BYTES (1u << 20) /* command bytes whose pages the ballast has space for */
#define WORKER_COMMAND_BYTES 128      /* maximum size of a command that a worker proposes */

/* ---- how a worker ends ---- */

/* A failing disk may keep the map and its mark, and reports a write error only once. So this also
 * clears the token, without which the next process does not use the map. */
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
    if (error == E_CORRUPT) {
        (void)worker_note_health(worker, HEALTH_DISCARDED, NULL);
        worker_give_up_map(worker, "corrupt");
    }
    process_exit(&worker->process, 1);
}

static void worker_discard_map(struct worker *worker, const char *reason)
{
    applier_close(&worker->applier);
    worker_give_up_map(worker, reason);
}

void worker_restart_empty(struct worker *worker, const char *reason)
{
    worker_discard_map(worker, reason);
    process_exit(&worker->process, 1);
}

/* If the state is already empty, the log does not reach back far enough to rebuild it. A restart
 * would end here again and again, so the node stops. */
void worker_rebuild(struct worker *worker, const char *reason)
{
    LOG_ERROR("rebuild_ordered", LOG_STR("reason", reason),
              LOG_U64("applied_index", worker->applier.last_index));
    if (worker->applier.last_index == 0) {
        LOG_ERROR("rebuild_impossible", LOG_STR("reason", "the state is already empty"));
        process_exit(&worker->process, PROC_EXIT_STOP_NODE);
    }
    if (board_read_health(worker->board, worker->kind->proc) == BOARD_MAP_DAMAGED)
        metric_add(&metrics->map_repairs_total, 1);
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

/* ---- space ---- */

uint64_t worker_space_for_map(bool is_on_disk)
{
    if (!is_on_disk)
        return PLACE_RESERVE_BYTES;
    return map_reserve_has_space() ? 0 : MAP_RESERVE_MIN_BYTES;
}

/* The pages that a rollback has left after the end of the map are used first. So they count for a
 * large command, or it would lack the space that its own rehearsal took. */
static uint64_t worker_needed_bytes(const struct worker *worker, uint64_t bytes)
{
    uint64_t file_bytes, free_bytes;

    if (bytes <= WORKER_SMALL_BYTES || map_space(worker->map, &file_bytes, &free_bytes) != 0)
        return 2 * bytes;
    const uint64_t end = map_end(worker->map), wanted_end = end + 2 * bytes;
    if (file_bytes <= end)
        return 2 * bytes;
    return wanted_end > file_bytes ? wanted_end - file_bytes : 0;
}

bool worker_may_write(struct worker *worker, uint64_t bytes)
{
    if (place_is_frozen(worker))
        return false;
    const uint64_t needed_bytes = worker_needed_bytes(worker, bytes);
    if (place_is_on_disk(worker))
        return map_reserve_has_space() &&
               (bytes <= WORKER_SMALL_BYTES || map_has_space(worker->map, needed_bytes));
    if (bytes > WORKER_SMALL_BYTES)
        place_refresh(worker);
    return place_admit(worker, PLACE_RESERVE_BYTES + needed_bytes, 2 * bytes);
}

void worker_show_lack(struct worker *worker)
{
    enum board_lack lack = worker->lacks_large ? BOARD_LACKS_LARGE : BOARD_LACKS_NOTHING;

    if (worker->stream == STREAM_HELD || worker->loading.lacks_space)
        lack = BOARD_LACKS_ALL;
    board_write_lack(worker->board, worker->kind->proc, lack);
}

/* ---- the map ---- */

void worker_open_applier(struct worker *worker)
{
    int error = applier_open(&worker->applier, worker->map, worker->kind);
    if (error != 0)
        worker_fail(worker, "load", error);
    worker->applier.board = worker->board;
    worker->applier.on_joined = prefetch_joined;
    worker->applier.arg = worker;
    applier_show_shared(&worker->applier); /* before a new generation lets gateways read the map */
    worker->applier.changes.retention_bytes = worker->retention_bytes;
    worker->shown_index = worker->applier.last_index;
    LOG_INFO("map_opened", LOG_STR("folder", worker->folder),
             LOG_U64("applied_index", worker->applier.last_index),
             LOG_U64("sessions", sessions_count(worker->applier.sessions)));
}

enum board_health worker_note_health(struct worker *worker, enum health_event event,
                                     const char *reason)
{
    const enum board_health before = board_read_health(worker->board, worker->kind->proc);
    const enum board_health health = health_next_state(before, event);

    if (event == HEALTH_DISCARDED || event == HEALTH_DISCARDED_AT_REST)
        metric_add(&metrics->map_repairs_total, 1);
    if (health == before)
        return health;
    if (health == BOARD_MAP_UNVERIFIED)
        LOG_INFO("map_unverified", LOG_STR("folder", worker->folder));
    if (health == BOARD_MAP_DAMAGED)
        LOG_ERROR("map_check_failed", LOG_STR("folder", worker->folder), LOG_STR("reason", reason));
    if (health == BOARD_MAP_ADOPTED) {
        LOG_ERROR("map_repair_failed", LOG_STR("folder", worker->folder),
                  LOG_STR("reason",
                          "the rebuilt map does not match its checksum either, and stays in use"));
        metric_add(&metrics->repair_failures_total, 1);
    }
    board_write_health(worker->board, worker->kind->proc, health);
    return health;
}

int worker_report_damage(struct worker *worker, const char *reason)
{
    (void)worker_note_health(worker, HEALTH_UNREADABLE, reason);
    return E_CORRUPT;
}

void worker_note_new_map(struct worker *worker)
{
    (void)worker_note_health(worker, HEALTH_NEW_MAP, NULL);
    if (!map_has_checksum(worker->map))
        (void)worker_note_health(worker, HEALTH_UNCHECKED, NULL);
}

void worker_release_readers(struct worker *worker)
{
    int dead = map_sweep(worker->map);

    if (dead != 0)
        LOG_INFO("readers_swept", LOG_I64("count", dead));
}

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

void worker_set_retention(struct worker *worker, uint64_t bytes)
{
    worker->retention_bytes = worker->applier.changes.retention_bytes = bytes;
}

uint64_t worker_applied_index(const struct worker *worker)
{
    return worker->applier.last_index;
}

/* ---- links ---- */

void worker_resume(struct worker *worker)
{
    struct msg_resume resume = {.applied_index = worker->applier.last_index,
                                .state_hash = worker->applier.state_hash,
                                .level = worker->applier.level};

    if (worker->stream == STREAM_ENDED || !link_is_up(worker->raft))
        return;
    if (resume.applied_index > 0)
        memcpy(resume.lineage, worker->applier.lineage, sizeof(resume.lineage));
    worker->stream = STREAM_ASKED;
    backlog_clear(&worker->backlog);
    int error = msg_resume_send(worker->raft, &resume);
    CHECK(error == 0 || error == E_PEER_DOWN); /* the link is down: RESUME is sent when it is up */
}

/* This worker has applied the raise, so every later leader has it in its log, before this entry. */
int worker_propose(struct worker *worker, const struct command *command, bool is_for_all)
{
    struct buf bytes;

    if (worker->raft == NULL)
        return E_PEER_DOWN;
    if (command_level((int)command->operation) > worker->applier.level)
        return E_UPGRADE_PENDING;
    buf_init(&bytes, WORKER_COMMAND_BYTES);
    CHECK(command_encode(&bytes, command) == 0);
    const struct msg_worker_propose msg = {.command = buf_slice(&bytes), .is_for_all = is_for_all};
    int error = msg_worker_propose_send(worker->raft, &msg);
    buf_fini(&bytes);
    return error;
}

struct link *worker_gateway_link(struct worker *worker, unsigned gateway)
{
    CHECK(gateway < worker->gateway_count);
    return worker->gateways[gateway].link;
}

struct loop *worker_loop(struct worker *worker)
{
    return worker->loop;
}

struct board *worker_board(struct worker *worker)
{
    return worker->board;
}
