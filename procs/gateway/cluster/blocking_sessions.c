/* blocking_sessions.c - see blocking.h: the sessions of waiting pops. Chooses the session for the
 * next pop, counts what the worker keeps for each, renews and ends them, and passes events on to
 * all of them.
 *
 * A session serves one pop after another. It is used up when its oldest pop still waits and it has
 * BLOCKING_SPAN sequences or BLOCKING_HEAVY_BYTES. Before the last place is used up, one session is
 * emptied: its pops move to another one. A session is removed when nothing of it is open any more
 * and it is emptied, broken, or not the current one. */
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/cluster/blocking_private.h"

#define BLOCKING_COMMAND_BYTES 1024
#define BLOCKING_SPARE_PLACES 1 /* if no more are left, a session is emptied */

/* ---- where the next pop goes ----------------------------------------------------------------- */

/* The count starts again from 0 when the floor has passed the pop that was the newest when the
 * count began. */
void pop_session_keep(struct pop_session *session, size_t bytes)
{
    if (inflight_floor(session->inflight) > session->kept_since) {
        session->kept_since = session->newest;
        session->kept_bytes = 0;
    }
    session->kept_bytes += bytes;
}

static bool pop_session_is_light(const struct pop_session *session)
{
    return session->kept_bytes < BLOCKING_HEAVY_BYTES ||
           inflight_floor(session->inflight) > session->kept_since;
}

static bool pop_session_is_on_its_way_out(const struct pop_session *session)
{
    return session->is_broken || session->is_emptying || session->is_ending;
}

static bool pop_session_has_room(const struct pop_session *session)
{
    return session->inflight != NULL && !pop_session_is_on_its_way_out(session) &&
           inflight_span(session->inflight) < BLOCKING_SPAN && pop_session_is_light(session);
}

static uint64_t blocking_random_session(void)
{
    uint64_t session;
    do {
        token_random(&session, sizeof(session));
    } while (session == 0);
    return session;
}

static void pop_session_begin(struct blocking *pops, struct pop_session *session)
{
    uint64_t id = blocking_random_session();
    *session = (struct pop_session){.pops = pops, .inflight = inflight_new(id, &pops->wire.writes)};
    pops->wire.begin_session(pops->wire.arg, id);
    if (pops->leader_is_known)
        inflight_on_leader(session->inflight, true);
}

/* Returns a place with a session that has room, or else a free place, or else BLOCKING_SESSIONS. */
static unsigned blocking_find_place(const struct blocking *pops, unsigned *usable)
{
    unsigned free_place = BLOCKING_SESSIONS, roomy_place = BLOCKING_SESSIONS;
    *usable = 0;
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++) {
        unsigned place = (pops->current + i) % BLOCKING_SESSIONS;
        const struct pop_session *session = &pops->sessions[place];
        bool has_room = pop_session_has_room(session);
        if (has_room && roomy_place == BLOCKING_SESSIONS)
            roomy_place = place;
        if (session->inflight == NULL && free_place == BLOCKING_SESSIONS)
            free_place = place;
        *usable += has_room || session->inflight == NULL;
    }
    return roomy_place < BLOCKING_SESSIONS ? roomy_place : free_place;
}

/* Begins to empty the used-up session with the fewest pops, unless another one is about to end. */
static void blocking_empty_one(struct blocking *pops)
{
    struct pop_session *fewest = NULL;
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++) {
        struct pop_session *session = &pops->sessions[i];
        if (session->inflight == NULL || pop_session_has_room(session))
            continue;
        if (pop_session_is_on_its_way_out(session))
            return;
        if (fewest == NULL || session->pop_count < fewest->pop_count)
            fewest = session;
    }
    if (fewest == NULL)
        return;
    fewest->is_emptying = true;
    blocking_look_again_by(pops, 0); /* the next tick moves its pops */
}

struct pop_session *blocking_find_room(struct blocking *pops)
{
    unsigned usable, place = blocking_find_place(pops, &usable);
    if (usable <= BLOCKING_SPARE_PLACES)
        blocking_empty_one(pops);
    if (place == BLOCKING_SESSIONS)
        return NULL;
    if (pops->sessions[place].inflight == NULL)
        pop_session_begin(pops, &pops->sessions[place]);
    pops->current = place;
    return &pops->sessions[place];
}

/* ---- proposing ------------------------------------------------------------------------------- */

int pop_session_propose(struct pop_session *session, const struct command *command,
                        const struct inflight_write *what, uint64_t *ticket)
{
    struct inflight_write write = *what;
    struct buf bytes;
    buf_init(&bytes, BLOCKING_COMMAND_BYTES);
    CHECK(command_encode(&bytes, command) == 0);
    const struct entry_part part = {session->pops->wire.kind == BLOCKING_OF_LOCKS ? PROC_STORAGE
                                                                                  : PROC_CACHEQ,
                                    buf_slice(&bytes)};
    write.parts = &part;
    write.part_count = 1;
    write.deadline_ns = blocking_now(session->pops) + session->pops->patience_ms * NS_PER_MS;
    int error = inflight_add(session->inflight, &write, ticket);
    buf_fini(&bytes);
    return error;
}

void pop_session_break(struct pop_session *session)
{
    session->is_broken = true;
    blocking_look_again_by(session->pops, 0);
}

bool blocking_was_applied(int error)
{
    return error == 0 || error == E_NOT_FOUND;
}

/* ---- renewal --------------------------------------------------------------------------------- */

static void blocking_on_renewed(void *arg, const struct inflight_outcome *outcome)
{
    struct pop_session *session = arg;
    session->is_renewing = false;
    if (!blocking_was_applied(outcome->error))
        pop_session_break(session);
}

static bool pop_session_renew(struct pop_session *session)
{
    const struct command command = {.operation = session->pops->wire.kind == BLOCKING_OF_LOCKS
                                                     ? COMMAND_LOCK_WAIT_RENEW
                                                     : COMMAND_QUEUE_WAIT_RENEW};
    const struct inflight_write write = {
        .origin = INFLIGHT_NO_ORIGIN, .done = blocking_on_renewed, .arg = session};
    uint64_t ticket;
    session->is_renewing = pop_session_propose(session, &command, &write, &ticket) == 0;
    return session->is_renewing;
}

static bool pop_session_wants_renewal(const struct pop_session *session)
{
    return session->inflight != NULL && !session->is_broken && !session->is_renewing &&
           session->waiting_count > 0;
}

void blocking_renew_sessions(struct blocking *pops, uint64_t now_ns)
{
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++) {
        struct pop_session *session = &pops->sessions[i];
        if (!pop_session_wants_renewal(session) || session->renew_ns > now_ns)
            continue;
        session->renew_ns = now_ns + BLOCKING_RENEW_MS * NS_PER_MS;
        pop_session_renew(session);
    }
}

/* ---- the end --------------------------------------------------------------------------------- */

static bool pop_session_may_go(const struct pop_session *session)
{
    const struct blocking *pops = session->pops;
    return session->inflight != NULL &&
           (pop_session_is_on_its_way_out(session) || session != &pops->sessions[pops->current]) &&
           session->pop_count == 0 && inflight_open_count(session->inflight) == 0;
}

/* Sends one more renewal, whose floor is above all pops of the session. The worker then forgets
 * their items. Otherwise it would keep them as long as it remembers the session. */
static bool pop_session_say_last_word(struct pop_session *session)
{
    if (session->is_ending || session->is_broken || session->kept_bytes == 0)
        return false;
    session->is_ending = pop_session_renew(session);
    return session->is_ending;
}

static void pop_session_begin_anew(struct blocking *pops, struct pop_session *session)
{
    uint64_t id = blocking_random_session();
    inflight_renew(session->inflight, id);
    pops->wire.begin_session(pops->wire.arg, id);
}

/* Renews sessions that the worker has forgotten, and removes those that are no longer needed. */
void blocking_tidy(struct blocking *pops)
{
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++) {
        struct pop_session *session = &pops->sessions[i];
        if (session->inflight == NULL)
            continue;
        if (inflight_wants_renewal(session->inflight))
            pop_session_begin_anew(pops, session);
        if (pop_session_may_go(session) && !pop_session_say_last_word(session))
            inflight_free(&session->inflight);
    }
}

/* ---- time ------------------------------------------------------------------------------------ */

uint64_t blocking_sessions_due_ns(const struct blocking *pops)
{
    uint64_t due_ns = BLOCKING_NEVER;
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++) {
        const struct pop_session *session = &pops->sessions[i];
        if (session->inflight == NULL)
            continue;
        if (inflight_wants_renewal(session->inflight) || pop_session_may_go(session))
            return 0;
        uint64_t inner_ns = inflight_due_ns(session->inflight);
        if (inner_ns < due_ns)
            due_ns = inner_ns;
        if (pop_session_wants_renewal(session) && session->renew_ns < due_ns)
            due_ns = session->renew_ns;
    }
    return due_ns;
}

/* ---- what happens, to all of them ------------------------------------------------------------ */

/* Returns the next session from *at on; NULL: there are no more. */
static struct pop_session *blocking_next(struct blocking *pops, unsigned *at)
{
    while (*at < BLOCKING_SESSIONS && pops->sessions[*at].inflight == NULL)
        ++*at;
    return *at < BLOCKING_SESSIONS ? &pops->sessions[(*at)++] : NULL;
}

void blocking_tick_sessions(struct blocking *pops)
{
    struct pop_session *session;
    for (unsigned at = 0; (session = blocking_next(pops, &at)) != NULL;)
        inflight_tick(session->inflight);
}

void blocking_on_leader(struct blocking *pops, bool is_known)
{
    pops->leader_is_known = is_known;
    struct pop_session *session;
    for (unsigned at = 0; (session = blocking_next(pops, &at)) != NULL;)
        inflight_on_leader(session->inflight, is_known);
}

void blocking_on_raft_down(struct blocking *pops)
{
    pops->leader_is_known = false;
    struct pop_session *session;
    for (unsigned at = 0; (session = blocking_next(pops, &at)) != NULL;)
        inflight_on_raft_down(session->inflight);
}

void blocking_on_refuse(struct blocking *pops, uint64_t session_id, uint64_t sequence, int error)
{
    struct pop_session *session;
    for (unsigned at = 0; (session = blocking_next(pops, &at)) != NULL;)
        inflight_on_refuse(session->inflight, session_id, sequence, error);
}

void blocking_on_worker_up(struct blocking *pops, enum proc worker)
{
    struct pop_session *session;
    for (unsigned at = 0; (session = blocking_next(pops, &at)) != NULL;)
        inflight_on_worker_up(session->inflight, worker);
}

void blocking_on_result(struct blocking *pops, enum proc worker, uint64_t session_id,
                        uint64_t sequence, const struct inflight_outcome *outcome)
{
    struct pop_session *session;
    for (unsigned at = 0; (session = blocking_next(pops, &at)) != NULL;)
        inflight_on_result(session->inflight, worker, session_id, sequence, outcome);
}

unsigned blocking_sessions(const struct blocking *pops, uint64_t out[BLOCKING_SESSIONS])
{
    unsigned count = 0;
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++) {
        if (pops->sessions[i].inflight != NULL)
            out[count++] = inflight_session(pops->sessions[i].inflight);
    }
    return count;
}
