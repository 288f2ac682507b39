/* blocking.c - waiters, from their proposal to their last answer, and the sessions that they use.
 *
 * A session serves one waiter after another. It is used up when its oldest waiter still waits and
 * it has BLOCKING_SPAN sequences or BLOCKING_HEAVY_BYTES. Before the last place is used up, the
 * waiters of one session are carried or moved. A session is removed when nothing of it is open any
 * more and it is emptied, broken, or not the current one. */
#include "procs/gateway/cluster/blocking.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/model/share.h"

#define BLOCKING_COMMAND_BYTES 1024
#define BLOCKING_SPARE_PLACES 1 /* if no more are left, waiters are moved or carried */

enum waiter_state {
    WAITER_PROPOSED,
    WAITER_WAITING,    /* applied; it waits for an item */
    WAITER_CANCELLING, /* its cancel is proposed; the waiter may or may not be in the log */
    WAITER_CARRIED,    /* its carry is proposed */
    WAITER_SERVED,     /* its cancel or carry came after its deferred result */
};

struct waiter {
    struct wait wait;
    struct blocking *blocking;
    struct session *session;
    TAILQ_ENTRY(waiter) in_session;
    enum waiter_state state;
    struct share_claim count;
    uint64_t ticket, cancel_ticket; /* 0: none; the second is also that of a carry */
    bool is_over;                   /* its wait has ended or has to end */
    bool is_moving;                 /* it is being carried */
    bool owes_cancel;               /* its cancel was refused, and has to be repeated */
    bool is_lingering;              /* a broken session does not end it before its cancel */
    struct command command;         /* its key is the one below */
    uint8_t key[LIMIT_KEY_BYTES];
    uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES];
    uint64_t end_ns, proposed_ns;
    uint64_t origin;
    inflight_done_fn *done; /* NULL: the client has left */
    void *arg;
};

struct session {
    struct blocking *blocking;
    struct inflight *inflight; /* NULL: the place is free */
    TAILQ_HEAD(, waiter) waiters;
    unsigned count, waiting_count; /* all its waiters, and those in WAITER_WAITING */
    uint64_t newest;               /* the sequence of the newest waiter */
    uint64_t kept_since; /* the newest waiter when counting began; until the floor passes it, ... */
    uint64_t kept_bytes; /* ... the worker keeps these bytes of items */
    uint64_t carries_below; /* waiters with a lower sequence are carried */
    struct timer renewal_timer;
    struct timer review_timer; /* does the cancels, moves and ends that were put off */
    bool is_renewing;
    bool is_broken; /* the outcome of its waiters is unknown */
    bool is_ending; /* its last renewal is in flight */
};

struct blocking {
    struct inflight_wire wire;
    enum proc worker;
    struct session sessions[BLOCKING_SESSIONS];
    unsigned current; /* the session for the next waiter */
    struct share_ledger count;
    uint64_t timeout_ms; /* timeout of the newest waiter */
    bool leader_is_known;
};

static uint64_t blocking_now(const struct blocking *blocking)
{
    return timers_now(blocking->wire.timers);
}

/* Whether a renewal or a cancel with this error was applied, so that its session is intact. */
static bool blocking_was_applied(int error)
{
    return error == 0 || error == E_NOT_FOUND;
}

/* ---- a session ---- */

/* As inflight_add, for one command. Its deadline is at least one timeout away. */
static int session_propose(struct session *session, const struct command *command,
                           struct inflight_write write, uint64_t *ticket)
{
    const struct blocking *blocking = session->blocking;
    struct buf bytes;
    buf_init(&bytes, BLOCKING_COMMAND_BYTES);
    CHECK(command_encode(&bytes, command) == 0);
    const struct entry_part part = {blocking->worker, buf_slice(&bytes)};
    write.parts = &part;
    write.part_count = 1;
    write.deadline_ns =
        MAX(write.deadline_ns, blocking_now(blocking) + blocking->timeout_ms * NS_PER_MS);
    int error = inflight_add(session->inflight, &write, ticket);
    buf_fini(&bytes);
    return error;
}

static void session_review_in(struct session *session, uint64_t ms)
{
    timer_set_by(&session->review_timer,
                 ms > 0 ? blocking_now(session->blocking) + ms * NS_PER_MS : 0);
}

static void session_break(struct session *session)
{
    session->is_broken = true;
    session_review_in(session, 0);
}

/* Counts an item that the worker keeps until the floor has passed it. The count starts again from
 * 0 when the floor has passed the waiter that was the newest when the count began. */
static void session_keep(struct session *session, size_t bytes)
{
    if (inflight_floor(session->inflight) > session->kept_since) {
        session->kept_since = session->newest;
        session->kept_bytes = 0;
    }
    session->kept_bytes += bytes;
}

static bool session_is_light(const struct session *session)
{
    return session->kept_bytes < BLOCKING_HEAVY_BYTES ||
           inflight_floor(session->inflight) > session->kept_since;
}

static bool session_is_on_its_way_out(const struct session *session)
{
    return session->is_broken || session->is_ending;
}

static bool session_takes_more(const struct session *session)
{
    return session->inflight != NULL && !session_is_on_its_way_out(session) &&
           inflight_span(session->inflight) < BLOCKING_SPAN && session_is_light(session);
}

static bool session_may_go(const struct session *session)
{
    const struct blocking *blocking = session->blocking;
    return session->inflight != NULL && session->count == 0 &&
           (session_is_on_its_way_out(session) ||
            session != &blocking->sessions[blocking->current]) &&
           inflight_open_count(session->inflight) == 0;
}

/* A timer removes it, because the caller may be inside a callback of its proposals. */
static void session_end_if_unused(struct session *session)
{
    if (session_may_go(session))
        session_review_in(session, 0);
}

static void session_on_renewed(void *arg, const struct inflight_outcome *outcome)
{
    struct session *session = arg;
    session->is_renewing = false;
    if (!blocking_was_applied(outcome->error))
        session_break(session);
    else if (session->waiting_count > 0 && !timer_is_set(&session->renewal_timer))
        timer_set(&session->renewal_timer, 0); /* the next one is overdue */
    session_end_if_unused(session);
}

static bool session_renew(struct session *session)
{
    const struct command command = {.operation = session->blocking->worker == PROC_STORAGE
                                                     ? COMMAND_LOCK_WAIT_RENEW
                                                     : COMMAND_QUEUE_WAIT_RENEW};
    const struct inflight_write write = {
        .origin = INFLIGHT_NO_ORIGIN, .done = session_on_renewed, .arg = session};
    uint64_t ticket;
    session->is_renewing = session_propose(session, &command, write, &ticket) == 0;
    return session->is_renewing;
}

static void session_on_renewal_timer(void *arg)
{
    struct session *session = arg;
    if (session->is_broken || session->is_renewing || session->waiting_count == 0)
        return;
    timer_set_in(&session->renewal_timer, BLOCKING_RENEW_MS);
    session_renew(session);
}

static void session_close(struct session *session)
{
    timer_clear(&session->renewal_timer);
    timer_clear(&session->review_timer);
    inflight_free(&session->inflight);
}

/* First sends one more renewal, whose floor is above all waiters of the session. The worker then
 * forgets their items. Otherwise it would keep them as long as it remembers the session. */
static void session_end(struct session *session)
{
    if (!session->is_ending && !session->is_broken && session->kept_bytes > 0 &&
        session_renew(session))
        session->is_ending = true;
    else
        session_close(session);
}

/* ---- the session for the next waiter ---- */

static void session_on_review_timer(void *arg);

static void session_open(struct blocking *blocking, struct session *session)
{
    const struct inflight_wire *wire = &blocking->wire;
    *session = (struct session){.blocking = blocking,
                                .inflight = inflight_new(inflight_random_session(), wire)};
    TAILQ_INIT(&session->waiters);
    timer_init(&session->renewal_timer, wire->timers, session_on_renewal_timer, session);
    timer_init(&session->review_timer, wire->timers, session_on_review_timer, session);
    wire->session_begun(wire->arg);
    if (blocking->leader_is_known)
        inflight_on_leader(session->inflight, true);
}

/* Returns a place with a session that takes more, or else a free place, or else
 * BLOCKING_SESSIONS. */
static unsigned blocking_find_place(const struct blocking *blocking, unsigned *usable)
{
    unsigned free_place = BLOCKING_SESSIONS, used_place = BLOCKING_SESSIONS;
    *usable = 0;
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++) {
        unsigned place = (blocking->current + i) % BLOCKING_SESSIONS;
        const struct session *session = &blocking->sessions[place];
        bool takes_more = session_takes_more(session);
        if (takes_more && used_place == BLOCKING_SESSIONS)
            used_place = place;
        if (session->inflight == NULL && free_place == BLOCKING_SESSIONS)
            free_place = place;
        *usable += takes_more || session->inflight == NULL;
    }
    return used_place < BLOCKING_SESSIONS ? used_place : free_place;
}

/* Begins to carry the waiters of the used-up session with the fewest, unless another one is
 * about to end or to take more. */
static void blocking_relieve_one(struct blocking *blocking)
{
    struct session *fewest = NULL;
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++) {
        struct session *session = &blocking->sessions[i];
        if (session->inflight == NULL || session_takes_more(session))
            continue;
        if (session_is_on_its_way_out(session) ||
            inflight_floor(session->inflight) < session->carries_below)
            return;
        if (fewest == NULL || session->count < fewest->count)
            fewest = session;
    }
    if (fewest == NULL)
        return;
    fewest->carries_below = fewest->newest + 1;
    session_review_in(fewest, 0);
}

/* NULL: all sessions are used up. May call blocking_relieve_one. */
static struct session *blocking_choose_session(struct blocking *blocking)
{
    unsigned usable, place = blocking_find_place(blocking, &usable);
    struct session *before = &blocking->sessions[blocking->current];
    if (usable <= BLOCKING_SPARE_PLACES)
        blocking_relieve_one(blocking);
    if (place == BLOCKING_SESSIONS)
        return NULL;
    if (blocking->sessions[place].inflight == NULL)
        session_open(blocking, &blocking->sessions[place]);
    blocking->current = place;
    session_end_if_unused(before);
    return &blocking->sessions[place];
}

/* ---- a waiter ---- */

static void waiter_set_state(struct waiter *waiter, enum waiter_state state)
{
    waiter->session->waiting_count -= waiter->state == WAITER_WAITING;
    waiter->session->waiting_count += state == WAITER_WAITING;
    waiter->state = state;
}

static void session_on_stale_cancel(void *arg, const struct inflight_outcome *)
{
    session_end_if_unused(arg);
}

/* Its proposals have ended, or their outcome no longer matters. */
static void waiter_leave_session(struct waiter *waiter)
{
    struct session *session = waiter->session;
    if (waiter->ticket != 0)
        inflight_drop(session->inflight, waiter->ticket);
    if (waiter->cancel_ticket != 0)
        inflight_follow(session->inflight, waiter->cancel_ticket, session_on_stale_cancel, session);
    waiter->ticket = waiter->cancel_ticket = 0;
    waiter_set_state(waiter, WAITER_PROPOSED);
    TAILQ_REMOVE(&session->waiters, waiter, in_session);
    session->count--;
    waiter->session = NULL;
    session_end_if_unused(session);
}

static void waiter_finish(struct waiter *waiter, const struct inflight_outcome *outcome)
{
    const struct inflight_wire *wire = &waiter->blocking->wire;
    if (waiter->session != NULL)
        waiter_leave_session(waiter);
    wait_end(&waiter->wait);
    share_give_back(&waiter->count);
    if (waiter->done != NULL)
        waiter->done(waiter->arg, outcome);
    else if (outcome->error == 0 || outcome->error == E_REPLAYED)
        wire->unclaimed(wire->arg, &waiter->command, outcome);
    free(waiter);
}

static void waiter_on_outcome(void *arg, const struct inflight_outcome *outcome);
static bool waiter_on_overdue(void *arg);

static int waiter_propose(struct waiter *waiter, uint64_t wait_ms)
{
    const struct inflight_write write = {.origin = waiter->origin,
                                         .may_wait = true,
                                         .done = waiter_on_outcome,
                                         .overdue = waiter_on_overdue,
                                         .arg = waiter};
    struct session *session = blocking_choose_session(waiter->blocking);
    if (session == NULL)
        return E_BUSY;
    waiter->command.wait_ms = wait_ms;
    int error = session_propose(session, &waiter->command, write, &waiter->ticket);
    if (error != 0)
        return error;
    waiter->session = session;
    waiter->is_moving = false;
    waiter->proposed_ns = blocking_now(waiter->blocking);
    TAILQ_INSERT_TAIL(&session->waiters, waiter, in_session);
    session->count++;
    session->newest = waiter->ticket;
    return 0;
}

/* Whether a waiter without an item should be repeated, because the worker dropped it.
 * If the queue has too many waiters, the worker never let it wait, and
 * repeating it again and again would be useless. A waiter whose first result was lost has waited
 * for a lease at least. */
static bool waiter_has_wait_left(const struct waiter *waiter, uint64_t now_ns)
{
    bool has_waited = waiter->is_moving || waiter->state == WAITER_WAITING ||
                      now_ns - waiter->proposed_ns >= QUEUE_WAIT_LEASE_MS * NS_PER_MS;
    return has_waited && waiter->done != NULL && !waiter->is_over &&
           now_ns + BLOCKING_MIN_WAIT_MS * NS_PER_MS < waiter->end_ns;
}

/* Ends the waiter, or repeats it if it has no item and its wait is not over. */
static void waiter_settle(struct waiter *waiter, const struct inflight_outcome *outcome)
{
    uint64_t now_ns = blocking_now(waiter->blocking);
    if (outcome->error == E_QUEUE_EMPTY && waiter_has_wait_left(waiter, now_ns)) {
        waiter_leave_session(waiter);
        if (waiter_propose(waiter, (waiter->end_ns - now_ns) / NS_PER_MS) == 0)
            return;
    }
    waiter_finish(waiter, outcome);
}

static void waiter_on_cancelled(void *arg, const struct inflight_outcome *outcome)
{
    struct waiter *waiter = arg;
    struct blocking *blocking = waiter->blocking;
    waiter->cancel_ticket = 0;
    if (outcome->error == 0) {
        waiter_settle(waiter, &(struct inflight_outcome){E_QUEUE_EMPTY, outcome->index,
                                                         outcome->detail, NULL});
    } else if (blocking_was_applied(outcome->error)) {
        waiter_set_state(waiter, WAITER_SERVED);
        inflight_await_final(waiter->session->inflight, waiter->ticket,
                             blocking_now(blocking) + blocking->timeout_ms * NS_PER_MS);
    } else {
        waiter->is_lingering = false;
        session_break(waiter->session);
    }
}

/* A pop never lingers, because the lease of an unclaimed item is short. */
static bool waiter_may_linger(const struct waiter *waiter)
{
    return waiter->command.operation == COMMAND_LOCK_ACQUIRE_IDEMPOTENT;
}

/* The waiter may not have been applied yet. A cancel that comes before it in the log is valid too.
 * False: it was refused, and the session's review will try again. */
static bool waiter_propose_cancel(struct waiter *waiter)
{
    const struct command command = {.operation = waiter->blocking->worker == PROC_STORAGE
                                                     ? COMMAND_LOCK_CANCEL
                                                     : COMMAND_QUEUE_POP_CANCEL,
                                    .sequence = waiter->ticket};
    struct inflight_write write = {
        .origin = INFLIGHT_NO_ORIGIN, .done = waiter_on_cancelled, .arg = waiter};
    if (waiter->state == WAITER_PROPOSED && waiter_may_linger(waiter)) {
        waiter->is_lingering = true;
        write.deadline_ns = waiter->proposed_ns + 2 * waiter->blocking->timeout_ms * NS_PER_MS;
    }
    if (session_propose(waiter->session, &command, write, &waiter->cancel_ticket) != 0) {
        session_review_in(waiter->session, BLOCKING_AGAIN_MS);
        return false;
    }
    waiter_set_state(waiter, WAITER_CANCELLING);
    return true;
}

/* Unless the waiter had its deferred result before, the carry takes its place, and may have that
 * result already. */
static void waiter_on_carried(void *arg, const struct inflight_outcome *outcome)
{
    struct waiter *waiter = arg;
    struct session *session = waiter->session;
    if (outcome->error == E_NOT_FOUND || outcome->index == 0) {
        waiter_on_cancelled(waiter, outcome);
        return;
    }
    inflight_drop(session->inflight, waiter->ticket);
    waiter->ticket = waiter->cancel_ticket;
    waiter->cancel_ticket = 0;
    waiter_set_state(waiter, WAITER_PROPOSED);
    if (outcome->error == E_WAITING)
        inflight_follow(session->inflight, waiter->ticket, waiter_on_outcome, waiter);
    waiter_on_outcome(waiter, outcome);
}

/* False: it was refused, and the session's review will try again. */
static bool waiter_propose_carry(struct waiter *waiter)
{
    struct session *session = waiter->session;
    const struct command command = {.operation = waiter->blocking->worker == PROC_STORAGE
                                                     ? COMMAND_LOCK_WAIT_CARRY
                                                     : COMMAND_QUEUE_WAIT_CARRY,
                                    .sequence = waiter->ticket};
    const struct inflight_write write = {
        .origin = INFLIGHT_NO_ORIGIN, .may_wait = true, .done = waiter_on_carried, .arg = waiter};
    if (session_propose(session, &command, write, &waiter->cancel_ticket) != 0) {
        session_review_in(session, BLOCKING_AGAIN_MS);
        return false;
    }
    session->newest = waiter->cancel_ticket;
    waiter_set_state(waiter, WAITER_CARRIED);
    return true;
}

/* For a waiter in WAITER_WAITING: lets the floor pass it, if its session needs that. */
static void waiter_free_floor(struct waiter *waiter)
{
    if (waiter->ticket < waiter->session->carries_below)
        waiter->is_moving = waiter_propose_carry(waiter);
}

static void waiter_end(struct waiter *waiter)
{
    bool needs_cancel = (waiter->state == WAITER_PROPOSED || waiter->state == WAITER_WAITING) &&
                        (!waiter->session->is_broken || waiter->is_lingering);
    waiter->is_over = true;
    waiter->owes_cancel = needs_cancel && !waiter_propose_cancel(waiter);
}

/* Answers with E_OUTCOME_UNKNOWN, but still cancels the waiter, or gives its lock back. False: it
 * is not of that kind. */
static bool waiter_linger(struct waiter *waiter)
{
    inflight_done_fn *done = waiter->done;
    if (!waiter_may_linger(waiter))
        return false;
    waiter->done = NULL;
    waiter->is_lingering = true;
    wait_end(&waiter->wait);
    waiter_end(waiter);
    if (done != NULL)
        done(waiter->arg, &(struct inflight_outcome){.error = E_OUTCOME_UNKNOWN});
    return true;
}

static bool waiter_on_overdue(void *arg)
{
    struct waiter *waiter = arg;
    const struct blocking *blocking = waiter->blocking;
    if (waiter->state == WAITER_SERVED || !waiter_linger(waiter))
        return false;
    inflight_await_final(waiter->session->inflight, waiter->ticket,
                         blocking_now(blocking) + blocking->timeout_ms * NS_PER_MS);
    return true;
}

static void waiter_on_waiting(struct waiter *waiter)
{
    struct session *session = waiter->session;
    if (waiter->state != WAITER_PROPOSED)
        return;
    waiter_set_state(waiter, WAITER_WAITING);
    if (session->waiting_count == 1)
        timer_set_in(&session->renewal_timer, BLOCKING_RENEW_MS);
    if (session->is_broken) {
        if (!waiter_linger(waiter))
            session_review_in(session, 0);
    } else if (waiter->is_over) {
        waiter_end(waiter);
    } else {
        waiter_free_floor(waiter);
    }
}

static void waiter_on_outcome(void *arg, const struct inflight_outcome *outcome)
{
    struct waiter *waiter = arg;
    if (outcome->error == E_WAITING) {
        waiter_on_waiting(waiter);
        return;
    }
    waiter->ticket = 0;
    session_keep(waiter->session, outcome->detail.len);
    if (outcome->error == E_OUTCOME_UNKNOWN)
        session_break(waiter->session); /* it may still wait there */
    waiter_settle(waiter, outcome);
}

/* done may begin other waiters, which go to other sessions, because this one is broken. It may also
 * cancel others, which does not remove them from the list. */
static void session_on_review_timer(void *arg)
{
    struct session *session = arg;
    for (struct waiter *waiter = TAILQ_FIRST(&session->waiters), *next; waiter != NULL;
         waiter = next) {
        next = TAILQ_NEXT(waiter, in_session);
        if (session->is_broken && waiter->state != WAITER_PROPOSED && !waiter->is_lingering)
            waiter_finish(waiter, &(struct inflight_outcome){.error = E_OUTCOME_UNKNOWN});
        else if (waiter->owes_cancel)
            waiter_end(waiter);
        else if (waiter->state == WAITER_WAITING)
            waiter_free_floor(waiter);
    }
    if (session_may_go(session))
        session_end(session);
}

/* ---- its wait ---- */

static void waiter_cancel(void *arg)
{
    struct waiter *waiter = arg;
    waiter->done = NULL;
    waiter_end(waiter);
}

static void waiter_interrupt(void *arg)
{
    struct waiter *waiter = arg;
    if (!waiter->is_over)
        waiter_end(waiter);
}

/* A waiter without a first result may still find an item. It ends when it would begin to wait. */
static void waiter_expire(void *arg)
{
    struct waiter *waiter = arg;
    if (waiter->state == WAITER_PROPOSED)
        waiter->is_over = true;
    waiter_interrupt(waiter);
}

int blocking_begin(struct blocking *blocking, const struct blocking_params *params,
                   struct wait **out)
{
    static const struct wait_kind kind = {
        .cancel = waiter_cancel, .expire = waiter_expire, .interrupt = waiter_interrupt};
    const struct command *command = params->command;
    if (!share_ledger_admits(&blocking->count, share_of(BLOCKING_MAX), &command->scope, 1))
        return E_BUSY;
    CHECK(command->key.len > 0 && command->key.len <= LIMIT_KEY_BYTES && command->wait_ms > 0);
    struct waiter *waiter = mem_alloc(sizeof(*waiter));
    waiter->blocking = blocking;
    waiter->command = *command;
    waiter->command.key.data = memcpy(waiter->key, command->key.data, command->key.len);
    if (command->idempotency_hash.len > 0)
        waiter->command.idempotency_hash.data =
            memcpy(waiter->idempotency_hash, command->idempotency_hash.data,
                   sizeof(waiter->idempotency_hash));
    waiter->end_ns = blocking_now(blocking) + command->wait_ms * NS_PER_MS;
    waiter->origin = params->origin;
    waiter->done = params->done;
    waiter->arg = params->arg;
    blocking->timeout_ms = params->timeout_ms;
    int error = waiter_propose(waiter, command->wait_ms);
    if (error != 0) {
        free(waiter);
        return error;
    }
    waiter->count = share_take(&blocking->count, &command->scope, 1);
    wait_begin(&waiter->wait, &kind, waiter, blocking->wire.timers, waiter->end_ns);
    *out = &waiter->wait;
    return 0;
}

/* ---- what raft and the workers report ---- */

/* Returns the next session from *at on; NULL: there are no more. */
static struct session *blocking_next(struct blocking *blocking, unsigned *at)
{
    while (*at < BLOCKING_SESSIONS && blocking->sessions[*at].inflight == NULL)
        ++*at;
    return *at < BLOCKING_SESSIONS ? &blocking->sessions[(*at)++] : NULL;
}

void blocking_on_leader(struct blocking *blocking, bool is_known)
{
    blocking->leader_is_known = is_known;
    struct session *session;
    for (unsigned at = 0; (session = blocking_next(blocking, &at)) != NULL;)
        inflight_on_leader(session->inflight, is_known);
}

void blocking_on_raft_down(struct blocking *blocking)
{
    blocking->leader_is_known = false;
    struct session *session;
    for (unsigned at = 0; (session = blocking_next(blocking, &at)) != NULL;)
        inflight_on_raft_down(session->inflight);
}

void blocking_on_refuse(struct blocking *blocking, uint64_t session_id, uint64_t sequence,
                        int error)
{
    struct session *session;
    for (unsigned at = 0; (session = blocking_next(blocking, &at)) != NULL;)
        inflight_on_refuse(session->inflight, session_id, sequence, error);
}

void blocking_on_worker_up(struct blocking *blocking, enum proc worker)
{
    struct session *session;
    for (unsigned at = 0; (session = blocking_next(blocking, &at)) != NULL;)
        inflight_on_worker_up(session->inflight, worker);
}

void blocking_on_result(struct blocking *blocking, enum proc worker, uint64_t session_id,
                        uint64_t sequence, const struct inflight_outcome *outcome)
{
    struct session *session;
    for (unsigned at = 0; (session = blocking_next(blocking, &at)) != NULL;)
        inflight_on_result(session->inflight, worker, session_id, sequence, outcome);
}

unsigned blocking_sessions(const struct blocking *blocking, uint64_t out[BLOCKING_SESSIONS])
{
    unsigned count = 0;
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++) {
        if (blocking->sessions[i].inflight != NULL)
            out[count++] = inflight_session(blocking->sessions[i].inflight);
    }
    return count;
}

unsigned blocking_count(const struct blocking *blocking)
{
    return (unsigned)blocking->count.of_all;
}

/* ---- life ---- */

struct blocking *blocking_new(enum proc worker, const struct inflight_wire *wire)
{
    struct blocking *blocking = mem_alloc(sizeof(*blocking));
    blocking->wire = *wire;
    blocking->worker = worker;
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++)
        blocking->sessions[i].blocking = blocking;
    return blocking;
}

void blocking_free(struct blocking **blocking)
{
    struct session *session;
    if (*blocking == NULL)
        return;
    for (unsigned at = 0; (session = blocking_next(*blocking, &at)) != NULL;) {
        for (struct waiter *waiter = TAILQ_FIRST(&session->waiters), *next; waiter != NULL;
             waiter = next) {
            next = TAILQ_NEXT(waiter, in_session);
            wait_end(&waiter->wait);
            free(waiter);
        }
        session_close(session);
    }
    share_ledger_free(&(*blocking)->count);
    free(*blocking);
    *blocking = NULL;
}
