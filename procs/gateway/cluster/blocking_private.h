/* blocking_private.h - shared by blocking.c (pops) and blocking_sessions.c (their sessions). */
#ifndef INSI_GATEWAY_BLOCKING_PRIVATE_H
#define INSI_GATEWAY_BLOCKING_PRIVATE_H

#include <sys/queue.h>

#include "ipc/command.h"
#include "procs/gateway/cluster/blocking.h"

#define BLOCKING_NEVER UINT64_MAX

struct pop_session {
    struct blocking *pops;
    struct inflight *inflight; /* NULL: the place is free */
    unsigned pop_count, waiting_count;
    uint64_t newest;     /* the sequence of the newest pop */
    uint64_t kept_since; /* the newest pop when counting began; until the floor passes it, ... */
    uint64_t kept_bytes; /* ... the worker keeps these bytes of items */
    uint64_t renew_ns;   /* when to renew next */
    bool is_renewing;
    bool is_broken;   /* the outcome of its pops is unknown */
    bool is_emptying; /* its waiting pops move to another session */
    bool is_ending;   /* its last renewal is under way */
};

struct blocking {
    struct blocking_wire wire;
    struct pop_session sessions[BLOCKING_SESSIONS];
    unsigned current;               /* the session for the next pop */
    TAILQ_HEAD(pop_line, pop) line; /* in order of arrival */
    unsigned count;
    uint64_t late_ns; /* no pop needs attention earlier */
    uint64_t patience_ms;
    bool leader_is_known, is_stopping;
};

static inline uint64_t blocking_now(const struct blocking *pops)
{
    return pops->wire.writes.now_ns(pops->wire.writes.arg);
}

/* The first tick from then on checks all pops. */
static inline void blocking_look_again_by(struct blocking *pops, uint64_t due_ns)
{
    if (due_ns < pops->late_ns)
        pops->late_ns = due_ns;
}

/* ---- blocking_sessions.c ---- */

/* The session for the next pop; NULL: all are full. May decide to empty one. */
struct pop_session *blocking_find_room(struct blocking *pops);
/* As inflight_add, with the patience of the last wish. */
int pop_session_propose(struct pop_session *session, const struct command *command,
                        const struct inflight_write *what, uint64_t *ticket);
/* Counts an item that the worker keeps until the floor has passed it. */
void pop_session_keep(struct pop_session *session, size_t bytes);
void pop_session_break(struct pop_session *session); /* the next tick ends its pops */
/* Whether a renewal or a cancel with this error was applied, so that its session is intact. */
bool blocking_was_applied(int error);

void blocking_tick_sessions(struct blocking *pops); /* before the pops are checked */
void blocking_renew_sessions(struct blocking *pops, uint64_t now_ns);
void blocking_tidy(struct blocking *pops); /* after both */
uint64_t blocking_sessions_due_ns(const struct blocking *pops);

#endif
