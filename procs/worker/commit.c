/* commit.c - a commit, and everything that follows from it. */
#include "procs/worker/commit.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/worker/place.h"
#include "procs/worker/results.h"
#include "procs/worker/sweeper.h"
#include "procs/worker/worker.h"

#define WORKER_SWEEP_NS NS_PER_S
/* After this time the kernel, which waits 30 s, has begun to write the changed pages. */
#define WORKER_WRITTEN_NS (60 * NS_PER_S)
#define WORKER_LARGE_LOG_NS (60 * NS_PER_S)

static void worker_note_deferred(struct worker *worker)
{
    for (unsigned i = 0; i < worker->applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t session, sequence;
        applier_deferred(&worker->applier, i, &session, &sequence, &result);
        results_note(worker, session, sequence, &result);
    }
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
    worker_note_deferred(worker);
}

/* ---- after a commit ---- */

/* A worker that has no space for an entry applies nothing after it, not even a delete. So the
 * leader must know before it accepts the entry that applies a large command. */
void worker_check_pieces(struct worker *worker)
{
    uint64_t needed_bytes = pieces_needed_bytes(&worker->applier.pieces);
    bool lacks_large =
        needed_bytes > 0 && !worker_may_write(worker, needed_bytes) && !place_is_frozen(worker);

    if (lacks_large == worker->lacks_large)
        return;
    worker->lacks_large = lacks_large;
    worker_show_lack(worker);
    if (lacks_large &&
        log_limit_allows(&worker->large_log_limit, loop_now_ns(worker->loop), WORKER_LARGE_LOG_NS))
        LOG_WARN("writes_refused", LOG_STR("reason", "there is no room for a large write"),
                 LOG_STR("refused", "large"), LOG_STR("folder", worker->folder),
                 LOG_U64("needed_bytes", 2 * needed_bytes));
}

void worker_watch_pieces(struct worker *worker)
{
    if (worker->applier.pieces.count > 0 && worker->pieces_timer.due_ns == 0)
        loop_timer_set(worker->loop, &worker->pieces_timer,
                       loop_now_ns(worker->loop) + PIECES_IDLE_MS * NS_PER_MS);
}

void worker_publish(struct worker *worker)
{
    board_raise_applied(worker->board, worker->kind->proc, worker->applier.last_index);
    results_send_applied(worker);
}

void worker_report(struct worker *worker)
{
    const struct applier *applier = &worker->applier;
    const struct msg_applied msg = {.index = applier->last_index,
                                    .state_hash = applier->state_hash,
                                    .checkpoint_index = applier->checkpoint_index,
                                    .checkpoint_hash = applier->checkpoint_hash};

    loop_timer_clear(worker->loop, &worker->report_timer);
    worker->unreported.batches = 0;
    worker->unreported.bytes = 0;
    worker->unreported.checkpoint_index = msg.checkpoint_index;
    if (worker->stream != STREAM_FLOWING && worker->stream != STREAM_HELD)
        return; /* RESUME will report it */
    int error = msg_applied_send(worker->raft, &msg);
    /* The next message will report more. */
    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY);
}

/* Reports a commit to raft, now or soon. */
static void worker_report_soon(struct worker *worker)
{
    const struct applier *applier = &worker->applier;
    bool is_due = worker->is_awaited || worker->unreported.batches >= RAFT_WORKER_REPORT_BATCHES ||
                  worker->unreported.bytes >= RAFT_WORKER_REPORT_BYTES ||
                  worker->unreported.checkpoint_index != applier->checkpoint_index;

    worker->shown_index = applier->last_index;
    if (is_due)
        worker_report(worker);
    else if (worker->report_timer.due_ns == 0)
        loop_timer_set(worker->loop, &worker->report_timer,
                       loop_now_ns(worker->loop) + RAFT_WORKER_REPORT_MS * NS_PER_MS);
}

static void worker_set_sweep(struct worker *worker)
{
    uint64_t now_ns = loop_now_ns(worker->loop);

    loop_timer_set(worker->loop, &worker->sweep_timer, now_ns + WORKER_SWEEP_NS);
    if (place_is_on_disk(worker))
        loop_timer_set(worker->loop, &worker->written_timer, now_ns + WORKER_WRITTEN_NS);
}

/* Sets the timer of a snapshot's copy, if the transaction changed large records that it needs. */
static void worker_continue_copy(struct worker *worker)
{
    struct worker_making *making = &worker->making;

    if (making->is_running && making->timer.due_ns == 0 &&
        map_copy_missing_bytes(making->copy.state) > 0)
        loop_timer_set(worker->loop, &making->timer, loop_now_ns(worker->loop));
}

/* ---- committing ---- */

/* LMDB reuses the pages that a transaction frees only two commits later. On a small tmpfs, the next
 * command may need them. So an empty commit follows a large one. */
static int worker_commit_twice(struct worker *worker)
{
    struct applier *applier = &worker->applier;
    bool is_large = !place_is_on_disk(worker) && applier->bytes >= APPLIER_LARGE_BYTES;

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
    worker_report_soon(worker);
    if (worker->sweep_timer.due_ns == 0) /* so that an idle worker does not wake up */
        worker_set_sweep(worker);
    worker_watch_pieces(worker);
    worker_continue_copy(worker);
    sweepers_on_committed(worker);
    place_on_committed(worker);
    if (worker->kind->committed != NULL)
        worker->kind->committed(worker->kind->arg, worker);
}

bool worker_housekeep(struct worker *worker)
{
    worker_commit(worker);
    if (!worker_may_write(worker, 0))
        return false;
    int error = applier_touch(&worker->applier);
    if (error != 0)
        worker_fail(worker, "housekeeping", error);
    return true;
}
