/* blocking.c - see blocking.h: each pop, from its proposal to its last answer. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "procs/gateway/cluster/blocking_private.h"

enum pop_state {
    POP_PLACING,    /* proposed */
    POP_WAITING,    /* applied; it waits for an item */
    POP_CANCELLING, /* its cancel is proposed; the pop may or may not be in the log */
    POP_FEEDING,    /* it could not be cancelled, because it has its final result */
};

struct pop {
    TAILQ_ENTRY(pop) line;
    struct blocking *pops;
    struct pop_session *session;
    enum pop_state state;
    uint64_t ticket, cancel_ticket; /* 0: none */
    bool is_over;                   /* its wait has ended or has to end */
    bool is_moving;                 /* it is cancelled to continue in another session */
    struct command command;         /* its key is the one below */
    uint8_t key[LIMIT_KEY_BYTES];
    uint8_t once[IDEMPOTENCY_HASH_BYTES];
    uint64_t wait_end_ns;
    uint64_t placed_ns; /* when it was proposed */
    uint64_t again_ns;  /* when to repeat the cancel; 0: never */
    uint64_t origin;
    inflight_done_fn *done; /* NULL: the client has left */
    void *arg;
};

/* ---- a pop ----------------------------------------------------------------------------------- */

static void pop_set_state(struct pop *pop, enum pop_state state)
{
    pop->session->waiting_count -= pop->state == POP_WAITING;
    pop->session->waiting_count += state == POP_WAITING;
    pop->state = state;
}

static void pop_unlink(struct pop *pop)
{
    TAILQ_REMOVE(&pop->pops->line, pop, line);
    pop->pops->count--;
}

/* Its proposals have ended, or their outcome no longer matters. */
static void pop_leave_session(struct pop *pop)
{
    if (pop->ticket != 0)
        inflight_drop(pop->session->inflight, pop->ticket);
    if (pop->cancel_ticket != 0)
        inflight_detach(pop->session->inflight, pop->cancel_ticket);
    pop->ticket = pop->cancel_ticket = 0;
    pop_set_state(pop, POP_PLACING);
    pop->session->pop_count--;
    pop->session = NULL;
}

static void pop_finish(struct pop *pop, const struct inflight_outcome *outcome)
{
    inflight_done_fn *done = pop->done;
    void *arg = pop->arg;
    const struct blocking_wire *wire = &pop->pops->wire;
    if (pop->session != NULL)
        pop_leave_session(pop);
    pop_unlink(pop);
    if (done == NULL && outcome->error == 0 && pop->command.operation != COMMAND_QUEUE_POP &&
        pop->command.operation != COMMAND_LOCK_ACQUIRE_IDEMPOTENT)
        wire->unclaimed(wire->arg, &pop->command, outcome);
    free(pop);
    if (done != NULL)
        done(arg, outcome);
}

static void pop_finish_with(struct pop *pop, int error, uint64_t index)
{
    pop_finish(pop, &(struct inflight_outcome){.error = error, .index = index});
}

static void pop_on_outcome(void *arg, const struct inflight_outcome *outcome);

static int pop_propose(struct pop *pop, uint64_t wait_ms)
{
    pop->command.wait_ms = wait_ms;
    const struct inflight_write write = {
        .origin = pop->origin, .may_wait = true, .done = pop_on_outcome, .arg = pop};
    struct pop_session *session = blocking_find_room(pop->pops);
    if (session == NULL)
        return E_BUSY;
    int error = pop_session_propose(session, &pop->command, &write, &pop->ticket);
    if (error != 0) {
        pop->ticket = 0;
        return error;
    }
    pop->session = session;
    pop->state = POP_PLACING;
    pop->is_moving = false;
    pop->placed_ns = blocking_now(pop->pops);
    session->newest = pop->ticket;
    session->pop_count++;
    return 0;
}

/* ---- its end --------------------------------------------------------------------------------- */

/* Whether a pop without an item should be repeated, because the worker dropped it or it was
 * cancelled to be moved. If the queue has too many waiters, the worker never let the pop wait, and
 * repeating it again and again would be useless. A pop whose first result was lost has waited for a
 * lease at least. */
static bool pop_has_wait_left(const struct pop *pop, uint64_t now_ns)
{
    bool has_waited = pop->is_moving || pop->state == POP_WAITING ||
                      now_ns - pop->placed_ns >= QUEUE_WAIT_LEASE_MS * NS_PER_MS;
    return has_waited && pop->done != NULL && !pop->is_over &&
           now_ns + BLOCKING_MIN_WAIT_MS * NS_PER_MS < pop->wait_end_ns;
}

/* Ends the pop, or repeats it if it has no item and its wait is not over. */
static void pop_settle(struct pop *pop, const struct inflight_outcome *outcome)
{
    uint64_t now_ns = blocking_now(pop->pops);
    if (outcome->error == E_QUEUE_EMPTY && pop_has_wait_left(pop, now_ns)) {
        pop_leave_session(pop);
        if (pop_propose(pop, (pop->wait_end_ns - now_ns) / NS_PER_MS) == 0)
            return;
    }
    pop_finish(pop, outcome);
}

static void pop_on_cancelled(void *arg, const struct inflight_outcome *outcome)
{
    struct pop *pop = arg;
    struct blocking *pops = pop->pops;
    pop->cancel_ticket = 0;
    if (outcome->error == 0) {
        pop_settle(
            pop, &(struct inflight_outcome){E_QUEUE_EMPTY, outcome->index, outcome->detail, NULL});
    } else if (blocking_was_applied(outcome->error)) {
        pop_set_state(pop, POP_FEEDING);
        inflight_await_final(pop->session->inflight, pop->ticket,
                             blocking_now(pops) + pops->patience_ms * NS_PER_MS);
    } else {
        pop_session_break(pop->session);
    }
}

/* The pop may not have been applied yet. A cancel that comes before it in the log is valid too. */
static int pop_propose_cancel(struct pop *pop)
{
    const struct command command = {.operation = pop->pops->wire.kind == BLOCKING_OF_LOCKS
                                                     ? COMMAND_LOCK_CANCEL
                                                     : COMMAND_QUEUE_POP_CANCEL,
                                    .sequence = pop->ticket};
    const struct inflight_write write = {
        .origin = INFLIGHT_NO_ORIGIN, .done = pop_on_cancelled, .arg = pop};
    int error = pop_session_propose(pop->session, &command, &write, &pop->cancel_ticket);
    if (error == 0)
        pop_set_state(pop, POP_CANCELLING);
    else
        pop->cancel_ticket = 0;
    return error;
}

static void pop_cancel(struct pop *pop)
{
    pop->is_over = true;
    pop->again_ns = 0;
    if (pop->state == POP_CANCELLING || pop->state == POP_FEEDING || pop->session->is_broken ||
        pop_propose_cancel(pop) == 0)
        return;
    pop->again_ns = blocking_now(pop->pops) + BLOCKING_AGAIN_MS * NS_PER_MS;
    blocking_look_again_by(pop->pops, pop->again_ns);
}

/* If the cancel is refused now, blocking_look_at_all repeats it. */
static void pop_move(struct pop *pop)
{
    pop->is_moving = pop_propose_cancel(pop) == 0;
    if (!pop->is_moving)
        blocking_look_again_by(pop->pops, blocking_now(pop->pops) + BLOCKING_AGAIN_MS * NS_PER_MS);
}

static void pop_on_waiting(struct pop *pop)
{
    if (pop->state != POP_PLACING)
        return;
    pop_set_state(pop, POP_WAITING);
    if (pop->session->waiting_count == 1)
        pop->session->renew_ns = blocking_now(pop->pops) + BLOCKING_RENEW_MS * NS_PER_MS;
    if (pop->session->is_broken)
        blocking_look_again_by(pop->pops, 0);
    else if (pop->is_over || pop->pops->is_stopping)
        pop_cancel(pop);
    else if (pop->session->is_emptying)
        pop_move(pop);
}

static void pop_on_outcome(void *arg, const struct inflight_outcome *outcome)
{
    struct pop *pop = arg;
    if (outcome->error == E_QUEUE_WAITING) {
        pop_on_waiting(pop);
        return;
    }
    pop->ticket = 0;
    pop_session_keep(pop->session, outcome->detail.len);
    if (outcome->error == E_OUTCOME_UNKNOWN)
        pop_session_break(pop->session); /* the pop may still wait there */
    pop_settle(pop, outcome);
}

/* ---- what the gateway calls ------------------------------------------------------------------ */

struct blocking *blocking_new(const struct blocking_wire *wire)
{
    struct blocking *pops = mem_alloc(sizeof(*pops));
    pops->wire = *wire;
    pops->late_ns = BLOCKING_NEVER;
    TAILQ_INIT(&pops->line);
    return pops;
}

void blocking_free(struct blocking **blocking_pointer)
{
    struct blocking *pops = *blocking_pointer;
    if (pops == NULL)
        return;
    *blocking_pointer = NULL;
    for (struct pop *pop = TAILQ_FIRST(&pops->line), *next; pop != NULL; pop = next) {
        next = TAILQ_NEXT(pop, line);
        free(pop);
    }
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++)
        inflight_free(&pops->sessions[i].inflight);
    free(pops);
}

int pop_begin(struct blocking *pops, const struct pop_params *params, struct pop **out)
{
    if (pops->count >= BLOCKING_MAX)
        return E_BUSY;
    const struct slice key = params->command->key;
    CHECK(key.len > 0 && key.len <= LIMIT_KEY_BYTES && params->command->wait_ms > 0);
    struct pop *pop = mem_alloc(sizeof(*pop));
    pop->pops = pops;
    pop->command = *params->command;
    memcpy(pop->key, key.data, key.len);
    pop->command.key = slice_of(pop->key, key.len);
    if (pop->command.idempotency_hash.len > 0)
        pop->command.idempotency_hash.data =
            memcpy(pop->once, pop->command.idempotency_hash.data, sizeof(pop->once));
    pop->wait_end_ns = blocking_now(pops) + params->command->wait_ms * NS_PER_MS;
    pop->origin = params->origin;
    pop->done = params->done;
    pop->arg = params->arg;
    pops->patience_ms = params->patience_ms;
    int error = pop_propose(pop, params->command->wait_ms);
    if (error != 0) {
        free(pop);
        return error;
    }
    TAILQ_INSERT_TAIL(&pops->line, pop, line);
    pops->count++;
    blocking_look_again_by(pops, pop->wait_end_ns);
    *out = pop;
    return 0;
}

void pop_leave(struct pop *pop)
{
    pop->done = NULL;
    pop_cancel(pop);
}

void pop_end(struct pop *pop)
{
    if (!pop->is_over)
        pop_cancel(pop);
}

void blocking_end_left(struct blocking *pops, bool (*has_left)(void *arg))
{
    struct pop *pop;
    TAILQ_FOREACH (pop, &pops->line, line) {
        if (pop->done != NULL && !pop->is_over && has_left(pop->arg))
            pop_cancel(pop);
    }
}

void blocking_stop(struct blocking *pops)
{
    pops->is_stopping = true;
    struct pop *pop;
    TAILQ_FOREACH (pop, &pops->line, line) {
        if (pop->state == POP_WAITING)
            pop_end(pop);
    }
}

unsigned blocking_count(const struct blocking *pops)
{
    return pops->count;
}

/* ---- time ------------------------------------------------------------------------------------ */

static bool pop_must_end(const struct pop *pop, uint64_t now_ns)
{
    return (!pop->is_over && pop->state != POP_PLACING && pop->wait_end_ns <= now_ns) ||
           (pop->again_ns != 0 && pop->again_ns <= now_ns);
}

/* If the pop has no result yet when its time is up, it ends as soon as it would begin to wait. */
static void pop_look(struct pop *pop, uint64_t now_ns)
{
    struct blocking *pops = pop->pops;
    if (pop->wait_end_ns <= now_ns && pop->state == POP_PLACING)
        pop->is_over = true;
    if (pop_must_end(pop, now_ns))
        pop_cancel(pop);
    else if (pop->state == POP_WAITING && pop->session->is_emptying)
        pop_move(pop);
    if (!pop->is_over)
        blocking_look_again_by(pops, pop->wait_end_ns);
    else if (pop->again_ns != 0)
        blocking_look_again_by(pops, pop->again_ns);
}

/* done may begin other pops, which go to the end of the list. It may also leave others, which does
 * not remove them from the list. */
static void blocking_look_at_all(struct blocking *pops, uint64_t now_ns)
{
    pops->late_ns = BLOCKING_NEVER;
    for (struct pop *pop = TAILQ_FIRST(&pops->line), *next; pop != NULL; pop = next) {
        next = TAILQ_NEXT(pop, line);
        if (pop->session->is_broken && pop->state != POP_PLACING)
            pop_finish_with(pop, E_OUTCOME_UNKNOWN, 0);
        else
            pop_look(pop, now_ns);
    }
}

void blocking_tick(struct blocking *pops)
{
    uint64_t now_ns = blocking_now(pops);
    blocking_tick_sessions(pops);
    if (pops->late_ns <= now_ns)
        blocking_look_at_all(pops, now_ns);
    blocking_renew_sessions(pops, now_ns);
    blocking_tidy(pops);
}

uint64_t blocking_due_ns(const struct blocking *pops)
{
    uint64_t due_ns = blocking_sessions_due_ns(pops);
    return pops->late_ns < due_ns ? pops->late_ns : due_ns;
}
