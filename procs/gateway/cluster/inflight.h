/* inflight.h - the proposals of this gateway that have no final result yet, and their session.
 *
 * A write becomes an entry with (session, sequence). It is kept here until its result arrives. The
 * gateway proposes it again whenever a copy may have been lost: after raft was restarted, when
 * there is a new leader, and when the connection of this node to its leader was interrupted. Raft
 * reports each of these cases with LEADER, even if leader and term are the same as before. The
 * workers apply each (session, sequence) at most once (I5), so copies do no harm.
 *
 * A proposal is either parked or sent.
 *
 *   - Parked: it is not with raft. No leader is known, a worker that it concerns has not confirmed
 *     the session yet, or raft has refused it for now (E_NO_LEADER, E_BUSY). It is proposed as soon
 *     as that has changed, the oldest first, and every INFLIGHT_RETRY_MS while a leader is known.
 *   - Sent: it is with raft, until every worker that it concerns has sent its RESULT, or every copy
 *     got a REFUSE.
 *
 * The deadline. If no copy can ever be applied, because none was sent or all were refused, the
 * proposal ends with E_NO_LEADER, E_BUSY or E_STORAGE_FULL. Otherwise it ends with
 * E_OUTCOME_UNKNOWN. A REFUSE is about one copy, and it does not matter which one: only the number
 * of copies without a REFUSE counts. If all copies were refused, the gateway does not propose again
 * in the last INFLIGHT_LAST_MS. The next REFUSE would come too late to be certain that nothing was
 * done.
 *
 * Commands that are too new. If a command does not exist at the cluster's level yet, its proposal
 * ends with E_UPGRADE_PENDING when it would first be sent. While the node does not know the level,
 * the proposal waits, as it does for a leader. A gateway that has seen a level may send its
 * commands: the raise is committed, so every later leader has it, and appends this entry after it.
 *
 * The session. It is opened through the log, by a command with a part for each worker. The gateway
 * proposes nothing else to a worker that has not confirmed the session. Otherwise raft could refuse
 * the opening and accept the command after it, which would then find the session unknown.
 * E_SESSION_EXPIRED would have two meanings. This way it has one: the worker has forgotten the
 * session. The gateway then sends nothing more, and waits for the entries in flight. Then it
 * begins a new session. A command that got E_SESSION_EXPIRED is proposed
 * again there if it cannot have been applied before: its only copy reached the worker after the
 * worker had forgotten the session, and no result can have been lost.
 *
 * Lost results. On every connect, and for every new session, the gateway reports its session to the
 * worker, which sends all results that it remembers for it. If a result still does not arrive, the
 * gateway asks the worker for it after INFLIGHT_RECALL_MS (RECALL).
 *
 * Abandoned sequences. Once a client got E_OUTCOME_UNKNOWN, the floor of later entries is above its
 * sequence, and a worker applies nothing below the floor. So a copy that is still in flight has no
 * effect after the next write of this session to the same worker.
 *
 * Waiters. E_WAITING is a first result of a pop or an acquisition. It was applied, and gets
 * its deferred result when it is served or cancelled (blocking.h). Until then it holds its
 * sequence, and with it the floor. So it does not belong in the session of other writes.
 *
 * Floors. Each worker keeps a floor of its own. So an entry names the oldest open sequence that
 * concerns one of its workers, and a worker that pauses uses up only its own window.
 *
 * Limits: INFLIGHT_MAX proposals and INFLIGHT_BYTES of entries, which scopes share
 * (base/model/share.h); the window of each worker; and INFLIGHT_PER_ORIGIN proposals of one
 * connection, because clients that reset their requests leave proposals here. The gateway's own
 * proposals belong to no connection. Above a limit: E_BUSY. Only the loop's thread uses this
 * module. It knows neither HTTP nor links, and tests pass in their own wire and time.
 */
#ifndef INSI_GATEWAY_INFLIGHT_H
#define INSI_GATEWAY_INFLIGHT_H

#include <stdint.h>

#include "ipc/command.h"
#include "ipc/entry.h"
#include "procs/gateway/loop/wait.h"

#define INFLIGHT_MAX 8192
#define INFLIGHT_BYTES (64u << 20)
#define INFLIGHT_PER_ORIGIN 256
#define INFLIGHT_NO_ORIGIN UINT64_MAX
#define INFLIGHT_LEVEL_UNKNOWN UINT32_MAX
#define INFLIGHT_RETRY_MS 25
#define INFLIGHT_LAST_MS 100
#define INFLIGHT_RECALL_MS 100      /* without a result: ask the worker for it, and again ... */
#define INFLIGHT_RECALL_MAX_MS 1600 /* ... after twice the time, up to this */
/* Recall delay for a waiter, whose deferred result may be lost. */
#define INFLIGHT_RECALL_WAITING_MS 2000
#define INFLIGHT_OPEN_MIN_MS 250  /* backoff for opening the session; it doubles ... */
#define INFLIGHT_OPEN_MAX_MS 5000 /* ... up to this */

struct inflight_outcome {
    /* 0 or an error from the worker. Certainly not applied: E_NO_LEADER, E_BUSY, E_STORAGE_FULL,
     * E_BAD_COMMAND, E_UPGRADE_PENDING. Unknown: E_OUTCOME_UNKNOWN. */
    int error;
    uint64_t index;
    struct slice detail; /* borrowed during the call */
    /* If the entry has several parts, and all have a result: these results, by PROC_WORKER_SLOT.
     * Otherwise NULL. Borrowed during the call. */
    const struct inflight_outcome *parts;
};

/* Called once, in the loop, but never from within inflight_add. It may call inflight_add. With
 * may_wait, any number of calls with E_WAITING may come before. */
typedef void inflight_done_fn(void *arg, const struct inflight_outcome *outcome);

struct inflight_wire {
    int (*propose)(void *arg, struct slice entry); /* sends to raft; 0, E_PEER_DOWN, E_BUSY */
    /* Sends to a worker, with the same errors as propose. */
    int (*recall)(void *arg, enum proc worker, uint64_t session, uint64_t sequence);
    uint32_t (*level)(void *arg); /* the cluster's level, or INFLIGHT_LEVEL_UNKNOWN */
    /* A session was replaced or added. The owner reports its sessions to the workers (SESSION). */
    void (*session_begun)(void *arg);
    void (*session_opened)(uint64_t session); /* every worker has confirmed it; may be NULL */
    /* A command with gives_back has succeeded, or was replayed, after its client has left. */
    void (*unclaimed)(void *arg, const struct command *command,
                      const struct inflight_outcome *outcome);
    void *arg;
    struct timers *timers;
};

struct inflight_write {
    const struct entry_part *parts;
    uint32_t part_count;
    uint32_t level;            /* the level it needs, if its commands need less; otherwise 0 */
    uint64_t origin;           /* the client's connection, or INFLIGHT_NO_ORIGIN */
    const struct scope *scope; /* the scope whose share it uses; NULL: the gateway's own */
    uint64_t deadline_ns;
    bool may_wait;   /* E_WAITING is not final, and removes the deadline */
    bool gives_back; /* its one command takes an item or a lock, which must not stay unclaimed */
    inflight_done_fn *done;
    /* May be NULL. Called with arg, at most once, before the deadline would end the proposal with
     * E_OUTCOME_UNKNOWN. True: it has set a new deadline (inflight_await_final). The proposal
     * is not sent again. */
    bool (*overdue)(void *arg);
    void *arg;
};

struct inflight;

uint64_t inflight_random_session(void);

struct inflight *inflight_new(uint64_t session, const struct inflight_wire *wire);
void inflight_free(struct inflight **inflight); /* does not call done */

/* Returns 0 and a ticket. E_BUSY: a limit from above is reached. E_TOO_LARGE: the entry would
 * exceed LIMIT_ENTRY_BYTES. Also E_UPGRADE_PENDING. After an error nothing was accepted. */
int inflight_add(struct inflight *inflight, const struct inflight_write *write, uint64_t *ticket);

/* Returns the wait of an open proposal, or NULL. If it is cancelled, done will not be called, but
 * the write may still be applied. */
struct wait *inflight_wait(struct inflight *inflight, uint64_t ticket);

/* Replaces the callback that gets the outcome. */
void inflight_follow(struct inflight *inflight, uint64_t ticket, inflight_done_fn *done, void *arg);

/* Ends a proposal without calling done, because its owner knows the outcome. */
void inflight_drop(struct inflight *inflight, uint64_t ticket);

/* For a proposal that is overdue, or a waiter whose deferred result exists by now: asks the worker
 * for the result, and gives the proposal a deadline again. */
void inflight_await_final(struct inflight *inflight, uint64_t ticket, uint64_t deadline_ns);

/* The number of sequences from the oldest open proposal on. */
uint64_t inflight_span(const struct inflight *inflight);
/* The oldest open sequence, or the next new one. */
uint64_t inflight_floor(const struct inflight *inflight);
/* Does not count the opening of the session. */
unsigned inflight_open_count(const struct inflight *inflight);
uint64_t inflight_session(const struct inflight *inflight);

/* ---- events ---- */

void inflight_on_leader(struct inflight *inflight, bool is_known);
void inflight_on_raft_down(struct inflight *inflight);
void inflight_on_refuse(struct inflight *inflight, uint64_t session, uint64_t sequence, int error);
void inflight_on_worker_up(struct inflight *inflight, enum proc worker);
void inflight_on_result(struct inflight *inflight, enum proc worker, uint64_t session,
                        uint64_t sequence, const struct inflight_outcome *outcome);

#endif
