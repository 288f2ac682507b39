/* snapshot_receive.c - the receiver's side of a snapshot's transfer. */
#include "procs/raft/snapshots/snapshot_receive.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/raft/space/disk_guard.h"

struct receive_job { /* belongs to the helper while it runs; freed afterwards */
    struct helper_job job;
    struct receive_job *next;
    struct snapshot_receive *receive;
    uint64_t generation, from, term;
    /* The snapshot to begin with; later NULL, or the complete snapshot. */
    struct snapshot *snapshot;
    uint64_t position; /* the chunk's offset; afterwards: the bytes written */
    int error;
    struct slice bytes; /* the chunk, or the manifest */
    uint8_t storage[];
};

static void receive_on_timer(void *arg);

/* ---- ending ---- */

/* Ends the transfer, but keeps its files. */
static void receive_forget(struct snapshot_receive *receive)
{
    loop_timer_clear(receive->loop, &receive->timer);
    free(receive->snapshot);
    receive->snapshot = NULL;
    receive->is_prepared = false;
    receive->generation++;
}

static void receive_end(struct snapshot_receive *receive, int error)
{
    LOG_WARN("snapshot_receive_ended", LOG_U64("index", receive->snapshot->index),
             LOG_U64("transfer", receive->transfer), LOG_U64("position", receive->written),
             LOG_STR("error", error_text(error)));
    receive_forget(receive);
}

static void receive_refuse(struct snapshot_receive *receive, uint64_t to, uint64_t transfer,
                           int error)
{
    const struct peer_snapshot_abort abort = {transfer, (uint64_t)error};
    receive->hooks.abort(receive->hooks.arg, to, &abort);
}

static void receive_give_up(struct snapshot_receive *receive, int error)
{
    receive_refuse(receive, receive->from, receive->transfer, error);
    receive_end(receive, error);
}

static void receive_ack(struct snapshot_receive *receive, uint64_t position)
{
    const struct peer_snapshot_ack ack = {receive->transfer, position};
    receive->acked_ns = loop_now_ns(receive->loop);
    receive->hooks.ack(receive->hooks.arg, receive->from, &ack);
}

/* ---- the helper's work ---- */

static struct receive_job *receive_job_new(struct snapshot_receive *receive, struct slice bytes)
{
    struct receive_job *step = mem_alloc(sizeof(*step) + bytes.len);
    step->receive = receive;
    step->generation = receive->generation;
    step->from = receive->from;
    step->term = receive->term;
    if (bytes.len > 0)
        memcpy(step->storage, bytes.data, bytes.len);
    step->bytes = slice_of(step->storage, bytes.len);
    return step;
}

static void receive_give(struct snapshot_receive *receive, struct receive_job *step,
                         void (*run)(struct helper_job *), void (*done)(struct helper_job *))
{
    struct receive_job **end = &receive->jobs;
    if (!receive->helper)
        receive->helper = helper_new(receive->loop);
    while (*end)
        end = &(*end)->next;
    *end = step;
    step->job = (struct helper_job){.run = run, .done = done};
    receive->queued_bytes += step->bytes.len;
    helper_give(receive->helper, &step->job);
}

static void receive_free_first(struct snapshot_receive *receive)
{
    struct receive_job *step = receive->jobs;
    receive->jobs = step->next;
    receive->queued_bytes -= step->bytes.len;
    free(step->snapshot);
    free(step);
}

/* In the helper: gives a complete snapshot its name. */
static void receive_complete(struct receive_job *step)
{
    struct incoming *incoming = &step->receive->incoming;
    free(step->snapshot);
    step->snapshot = NULL;
    if (step->error != 0)
        return;
    step->position = incoming->position;
    if (incoming->part < PROC_WORKER_COUNT)
        return;
    step->snapshot = mem_copy(incoming->snapshot, sizeof(*incoming->snapshot));
    step->error = incoming_finish(incoming);
}

static void receive_run_begin(struct helper_job *job)
{
    struct receive_job *step = (struct receive_job *)job;
    step->error = incoming_begin(&step->receive->incoming, step->bytes, step->snapshot,
                                 disk_guard_reserve(step->receive->folder));
    receive_complete(step);
}

static void receive_run_write(struct helper_job *job)
{
    struct receive_job *step = (struct receive_job *)job;
    step->error = incoming_write(&step->receive->incoming, step->position, step->bytes);
    receive_complete(step);
}

/* ---- results of the helper ---- */

/* The snapshot is on the disk, even if the transfer has ended in the meantime. */
static void receive_take(struct snapshot_receive *receive, struct receive_job *step)
{
    struct snapshot *snapshot = step->snapshot;
    uint64_t bytes = snapshot_bytes(snapshot), from = step->from, term = step->term;
    LOG_INFO("snapshot_received", LOG_U64("index", snapshot->index),
             LOG_U64("term", snapshot->term), LOG_U64("transfer", receive->transfer),
             LOG_U64("bytes", bytes - receive->begin_position),
             LOG_U64("after_ms", (loop_now_ns(receive->loop) - receive->begin_ns) / NS_PER_MS));
    if (receive->snapshot && receive->snapshot->index == snapshot->index) {
        receive_ack(receive, bytes);
        receive_forget(receive);
    }
    step->snapshot = NULL;
    receive_free_first(receive);
    receive->hooks.received(receive->hooks.arg, from, term, snapshot);
}

/* There was a snapshot of this index when the complete one was to get its name. If this node has
 * made it in the meantime, it needs no other. */
static bool receive_is_superfluous(const struct snapshot_receive *receive,
                                   const struct receive_job *step)
{
    const struct snapshot_receive_hooks *hooks = &receive->hooks;
    return step->error == E_EXISTS &&
           hooks->judge(hooks->arg, receive->from, receive->term, receive->snapshot) == E_EXISTS;
}

/* Whether the job belongs to the current transfer, and that continues. */
static bool receive_is_current(struct snapshot_receive *receive, struct receive_job *step)
{
    bool is_wanted = receive->snapshot && step->generation == receive->generation;
    if (is_wanted && receive_is_superfluous(receive, step)) {
        receive_ack(receive, snapshot_bytes(receive->snapshot));
        receive_forget(receive);
        return false;
    }
    if (is_wanted && step->error != 0)
        receive_give_up(receive, step->error);
    return is_wanted && step->error == 0;
}

static void receive_on_written(struct helper_job *job)
{
    struct receive_job *step = (struct receive_job *)job;
    struct snapshot_receive *receive = step->receive;
    if (step->error == 0 && step->snapshot) {
        receive_take(receive, step);
        return;
    }
    if (receive_is_current(receive, step)) {
        receive->written = step->position;
        receive_ack(receive, receive->written);
    }
    receive_free_first(receive);
}

static void receive_on_begun(struct helper_job *job)
{
    struct receive_job *step = (struct receive_job *)job;
    struct snapshot_receive *receive = step->receive;
    if (step->error == 0 && step->snapshot) { /* every file was already complete */
        receive_take(receive, step);
        return;
    }
    if (receive_is_current(receive, step)) {
        receive->is_prepared = true;
        receive->written = receive->expected = receive->begin_position = step->position;
        receive->heard_ns = loop_now_ns(receive->loop);
        receive_ack(receive, receive->written);
        receive_on_timer(receive);
    }
    receive_free_first(receive);
}

/* ---- offers ---- */

/* A newer leader, or a new offer from the same sender, replaces the current transfer. */
static bool receive_gives_way(struct snapshot_receive *receive, uint64_t from, uint64_t term)
{
    if (!receive->snapshot)
        return true;
    if (from == receive->from) {
        receive_forget(receive);
        return true;
    }
    if (term <= receive->term)
        return false;
    receive_give_up(receive, E_NO_LEADER);
    return true;
}

static void receive_begin(struct snapshot_receive *receive, uint64_t from,
                          const struct peer_snapshot_offer *offer, struct snapshot *snapshot)
{
    receive->generation++;
    receive->snapshot = snapshot;
    receive->from = from;
    receive->transfer = offer->transfer;
    receive->term = offer->term;
    receive->begin_ns = receive->heard_ns = loop_now_ns(receive->loop);
    receive->written = 0;
    LOG_INFO("snapshot_offered", LOG_U64("index", snapshot->index), LOG_U64("term", snapshot->term),
             LOG_U64("transfer", offer->transfer), LOG_U64("bytes", snapshot_bytes(snapshot)));
    struct receive_job *step = receive_job_new(receive, offer->manifest);
    step->snapshot = mem_copy(snapshot, sizeof(*snapshot));
    receive_give(receive, step, receive_run_begin, receive_on_begun);
}

void snapshot_receive_on_offer(struct snapshot_receive *receive, uint64_t from,
                               const struct peer_snapshot_offer *offer)
{
    const struct snapshot_receive_hooks *hooks = &receive->hooks;
    if (receive->snapshot && from == receive->from && offer->transfer == receive->transfer &&
        offer->term == receive->term)
        return; /* a repeat: the ACKs of this transfer answer it */
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    int error = snapshot_decode(snapshot, offer->manifest);
    if (error == 0 && snapshot->term > offer->term)
        error = E_INVALID;
    if (error == 0)
        error = hooks->judge(hooks->arg, from, offer->term, snapshot);
    if (error == 0 && !receive_gives_way(receive, from, offer->term))
        error = E_BUSY;
    if (error == 0) {
        receive_begin(receive, from, offer, snapshot);
        return;
    }
    if (error == E_EXISTS) {
        const struct peer_snapshot_ack all = {offer->transfer, snapshot_bytes(snapshot)};
        hooks->ack(hooks->arg, from, &all);
    } else {
        LOG_DEBUG("snapshot_refused", LOG_U64("index", snapshot->index),
                  LOG_STR("error", error_text(error)));
        receive_refuse(receive, from, offer->transfer, error);
    }
    free(snapshot);
}

/* ---- chunks ---- */

int snapshot_receive_on_chunk(struct snapshot_receive *receive, uint64_t from,
                              const struct peer_snapshot_chunk *chunk)
{
    if (!receive->snapshot || from != receive->from || chunk->transfer != receive->transfer)
        return 0; /* the chunk's transfer has ended */
    if (!receive->is_prepared || chunk->position != receive->expected ||
        receive->queued_bytes + chunk->bytes.len > SNAPSHOT_RECEIVE_QUEUE_BYTES) {
        receive_give_up(receive, E_INVALID);
        return E_INVALID;
    }
    receive->heard_ns = loop_now_ns(receive->loop);
    receive->expected += chunk->bytes.len;
    struct receive_job *step = receive_job_new(receive, chunk->bytes);
    step->position = chunk->position;
    receive_give(receive, step, receive_run_write, receive_on_written);
    return 0;
}

void snapshot_receive_on_abort(struct snapshot_receive *receive, uint64_t from,
                               const struct peer_snapshot_abort *abort)
{
    if (receive->snapshot && from == receive->from && abort->transfer == receive->transfer)
        receive_end(receive, (int)abort->error);
}

void snapshot_receive_on_peer_gone(struct snapshot_receive *receive, uint64_t from)
{
    if (receive->snapshot && from == receive->from)
        receive_end(receive, E_PEER_DOWN);
}

static void receive_on_timer(void *arg)
{
    struct snapshot_receive *receive = arg;
    uint64_t now_ns = loop_now_ns(receive->loop);
    bool is_idle = receive->written == receive->expected;
    if (is_idle && now_ns >= receive->heard_ns + SNAPSHOT_RECEIVE_SILENCE_MS * NS_PER_MS) {
        receive_give_up(receive, E_TIMEOUT);
        return;
    }
    if (now_ns >= receive->acked_ns + SNAPSHOT_RECEIVE_ACK_MS * NS_PER_MS)
        receive_ack(receive, receive->written);
    loop_timer_set(receive->loop, &receive->timer, now_ns + SNAPSHOT_RECEIVE_ACK_MS * NS_PER_MS);
}

/* ---- files that are no longer needed ---- */

static void receive_run_clean(struct helper_job *job)
{
    struct receive_job *step = (struct receive_job *)job;
    step->error = incoming_clean(&step->receive->incoming);
}

static void receive_on_cleaned(struct helper_job *job)
{
    receive_free_first(((struct receive_job *)job)->receive);
}

void snapshot_receive_clean(struct snapshot_receive *receive)
{
    if (receive->snapshot || !incoming_is_there(&receive->incoming))
        return;
    struct receive_job *step = receive_job_new(receive, (struct slice){0});
    receive_give(receive, step, receive_run_clean, receive_on_cleaned);
}

/* ---- lifecycle ---- */

bool snapshot_receive_is_busy(const struct snapshot_receive *receive)
{
    return receive->snapshot != NULL;
}

void snapshot_receive_init(struct snapshot_receive *receive, const char *folder, struct loop *loop,
                           const struct snapshot_receive_hooks *hooks)
{
    *receive = (struct snapshot_receive){.folder = folder, .loop = loop, .hooks = *hooks};
    receive->timer = (struct loop_timer){.fire = receive_on_timer, .arg = receive};
    incoming_init(&receive->incoming, folder);
}

void snapshot_receive_fini(struct snapshot_receive *receive)
{
    receive_forget(receive);
    helper_free(&receive->helper);
    while (receive->jobs)
        receive_free_first(receive);
    incoming_fini(&receive->incoming);
}
