/* pieces.c - the turns of uploads. Outcomes and the owners' calls only change the state of an
 * upload. The next tick acts on it, and only a tick frees one. */
#include "procs/gateway/cluster/pieces.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"

struct upload_flight { /* an entry that is under way */
    struct upload *upload;
    enum upload_step step;
    struct window_piece piece; /* no bytes: the window does not count it */
};

static uint64_t piece_sender_now(const struct piece_sender *sender)
{
    return timers_now(sender->timer.timers);
}

/* ---- the beginning and the end of an upload ---- */

void upload_wake(struct upload *upload)
{
    timer_set_by(&upload->sender->timer, 0);
}

static void upload_leave(void *arg)
{
    struct upload *upload = arg;
    wait_end(&upload->wait);
    upload_wake(upload);
}

void upload_begin(struct upload *upload)
{
    static const struct wait_kind kind = {.cancel = upload_leave};
    wait_begin(&upload->wait, &kind, upload, upload->sender->timer.timers, TIMER_NEVER);
    TAILQ_INSERT_TAIL(&upload->sender->line, upload, line);
    upload->sender->count++;
    upload_wake(upload);
}

static void upload_end(struct upload *upload, const struct inflight_outcome *outcome)
{
    if (!wait_is_open(&upload->wait))
        return;
    upload_leave(upload);
    upload->owner.done(upload->owner.arg, outcome);
}

static void upload_release(struct upload *upload)
{
    TAILQ_REMOVE(&upload->sender->line, upload, line);
    upload->sender->count--;
    upload->source->release(upload);
}

/* An entry that was tried at tried_ns has met E_BUSY. False: the timeout is over. */
static bool upload_retry(struct upload *upload, uint64_t tried_ns)
{
    const uint64_t now_ns = piece_sender_now(upload->sender);
    if (upload->busy_ns == 0)
        upload->busy_ns = tried_ns;
    upload->retry_ns = now_ns + PIECES_RETRY_MS * NS_PER_MS;
    upload_wake(upload);
    return now_ns - upload->busy_ns < upload->owner.timeout_ms * NS_PER_MS;
}

/* ---- entries ---- */

static void upload_on_outcome(void *arg, const struct inflight_outcome *outcome)
{
    const struct upload_flight flight = *(struct upload_flight *)arg;
    struct upload *upload = flight.upload;
    struct piece_sender *sender = upload->sender;
    struct inflight_outcome shown = *outcome;
    free(arg);
    upload->flying--;
    upload_wake(upload);
    if (flight.piece.bytes > 0)
        window_on_outcome(&sender->window, &flight.piece, outcome->error, piece_sender_now(sender));
    if (outcome->error == 0)
        upload->busy_ns = 0;
    shown.error = upload->source->on_outcome(upload, flight.step, outcome);
    if (shown.error == E_BUSY && flight.step == UPLOAD_OPEN &&
        upload_retry(upload, flight.piece.sent_ns))
        return;
    const bool is_unknown = shown.error == E_OUTCOME_UNKNOWN || shown.error == E_SESSION_EXPIRED;
    if (is_unknown && flight.step != UPLOAD_COMMIT) /* without a commit, nothing is written */
        shown.error = E_NO_LEADER;
    if (shown.error != 0 || flight.step == UPLOAD_COMMIT)
        upload_end(upload, &shown);
}

struct entry_part upload_encode(struct upload *upload, enum proc worker,
                                const struct command *command)
{
    struct buf *scratch = &upload->sender->scratch;
    buf_clear(scratch);
    CHECK(command_encode(scratch, command) == 0);
    return (struct entry_part){worker, buf_slice(scratch)};
}

/* Without a flight, nobody gets the outcome. */
static int upload_add(const struct upload *upload, const struct upload_entry *entry,
                      struct upload_flight *flight)
{
    const uint64_t timeout_ns = (upload->owner.timeout_ms + entry->extra_ms) * NS_PER_MS;
    const struct inflight_write write = {.parts = entry->parts,
                                         .part_count = entry->part_count,
                                         .level = upload->level,
                                         .origin = INFLIGHT_NO_ORIGIN,
                                         .deadline_ns =
                                             piece_sender_now(upload->sender) + timeout_ns,
                                         .done = flight != NULL ? upload_on_outcome : NULL,
                                         .arg = flight};
    uint64_t ticket;
    return inflight_add(upload->sender->inflight, &write, &ticket);
}

int upload_propose(struct upload *upload, const struct upload_entry *entry)
{
    struct piece_sender *sender = upload->sender;
    const uint64_t now_ns = piece_sender_now(sender);
    struct upload_flight *flight = mem_alloc(sizeof(*flight));
    *flight = (struct upload_flight){
        upload, entry->step, {entry->piece_bytes, now_ns, upload->source->slack_ns}};
    int error = upload_add(upload, entry, flight);
    if (error != 0) {
        free(flight);
        return error;
    }
    upload->flying++;
    upload->sent_ns = now_ns;
    if (entry->piece_bytes == 0)
        return 0;
    window_on_sent(&sender->window, &flight->piece);
    sender->next_piece_ns = sender->count_bulk(sender->arg, entry->piece_bytes);
    TAILQ_REMOVE(&sender->line, upload, line);
    TAILQ_INSERT_TAIL(&sender->line, upload, line);
    upload_wake(upload);
    return 0;
}

void upload_propose_drop(struct upload *upload, enum proc worker, const struct command *drop)
{
    const struct upload_entry entry = {.parts = {upload_encode(upload, worker, drop)},
                                       .part_count = 1};
    (void)upload_add(upload, &entry, NULL);
}

/* ---- turns ---- */

/* If the time has not come, there will be a tick when it has. */
static bool piece_sender_has_reached(struct piece_sender *sender, uint64_t now_ns, uint64_t due_ns)
{
    if (now_ns < due_ns)
        timer_set_by(&sender->timer, due_ns);
    return now_ns >= due_ns;
}

/* What the upload may send now. An opening entry does not wait for the pieces of others, so that a
 * refusal comes in time. */
static enum upload_step upload_choose(struct upload *upload, uint64_t now_ns)
{
    struct piece_sender *sender = upload->sender;
    if (!piece_sender_has_reached(sender, now_ns, upload->retry_ns))
        return UPLOAD_WAIT;
    const enum upload_step step = upload->source->next(upload);
    if (step == UPLOAD_PIECE && window_is_open(&sender->window) &&
        piece_sender_has_reached(sender, now_ns, sender->next_piece_ns))
        return step;
    if (upload->flying > 0)
        return UPLOAD_WAIT;
    if (step == UPLOAD_OPEN || step == UPLOAD_COMMIT)
        return step;
    const uint64_t renewal_ns = upload->sent_ns + upload->owner.timeout_ms * NS_PER_MS;
    const bool renews = upload->source->renews && upload->sent_ns != 0;
    return renews && piece_sender_has_reached(sender, now_ns, renewal_ns) ? UPLOAD_RENEW
                                                                          : UPLOAD_WAIT;
}

static void upload_take_turn(struct upload *upload, uint64_t now_ns)
{
    const enum upload_step step = upload_choose(upload, now_ns);
    int error = step == UPLOAD_WAIT ? 0 : upload->source->send(upload, step);
    if (error != 0 && !(error == E_BUSY && upload_retry(upload, now_ns)))
        upload_end(upload, &(struct inflight_outcome){.error = error});
}

/* Each upload gets one turn, so a tick is short. */
static void piece_sender_tick(void *arg)
{
    struct piece_sender *sender = arg;
    const uint64_t now_ns = piece_sender_now(sender);
    struct upload *next = TAILQ_FIRST(&sender->line);
    for (unsigned left = sender->count; left > 0 && next != NULL; left--) {
        struct upload *upload = next;
        next = TAILQ_NEXT(upload, line);
        if (wait_is_open(&upload->wait))
            upload_take_turn(upload, now_ns);
        else if (upload->flying == 0)
            upload_release(upload);
    }
}

void piece_sender_init(struct piece_sender *sender, struct inflight *inflight,
                       struct timers *timers, piece_sender_count_fn *count_bulk, void *arg)
{
    *sender = (struct piece_sender){.inflight = inflight, .count_bulk = count_bulk, .arg = arg};
    timer_init(&sender->timer, timers, piece_sender_tick, sender);
    TAILQ_INIT(&sender->line);
    window_init(&sender->window, PIECES_WINDOW_MIN, PIECES_WINDOW_MAX);
    buf_init(&sender->scratch, 2 * COMMAND_PIECE_BYTES);
}

void piece_sender_fini(struct piece_sender *sender)
{
    while (!TAILQ_EMPTY(&sender->line))
        upload_release(TAILQ_FIRST(&sender->line));
    timer_clear(&sender->timer);
    buf_fini(&sender->scratch);
}
