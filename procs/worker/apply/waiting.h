/* waiting.h - commands that wait in line for something: pops for an item, acquisitions for a lock.
 *
 * A command that has to wait results in E_WAITING, and is added to a line. A command that
 * brings what the line waits for takes the first live waiter out of it, and gives it its deferred
 * result (apply_finish). So waiters are served in the order of the log, whichever gateway
 * they came through.
 *
 * A waiter is live while its deadline is after the stamp, its session's lease has not ended and its
 * deferred result has not come. The lease of a session ends QUEUE_WAIT_LEASE_MS after its last
 * command that began to wait or its last renewal, whichever is later. So the commands of a dead
 * gateway soon stop taking anything.
 *
 * shm/records/waiters.h has the records. A line is named by a number that is never used again.
 * Functions return 0, E_IO or E_CORRUPT unless stated otherwise.
 */
#ifndef INSI_PROCS_WORKER_APPLY_WAITING_H
#define INSI_PROCS_WORKER_APPLY_WAITING_H

#include "procs/worker/apply/apply.h"
#include "shm/records/keys.h"

#define WAITING_PARAMS_BYTES 320

struct waiting_session {
    uint64_t session;
    uint64_t renewed_ms; /* its commands wait for up to QUEUE_WAIT_LEASE_MS after this time */
};

struct waiting {
    MDB_dbi waiters, waiting;
    struct waiting_session *sessions; /* sessions that have waiters; unordered */
    unsigned session_count, session_capacity;
};

struct waiter {
    uint64_t line, number; /* its place */
    uint64_t session, sequence;
    uint64_t deadline_ms;
    size_t params_len; /* size of the parameters that the worker needs to serve it */
    uint8_t params[WAITING_PARAMS_BYTES];
};

/* A waiter that was taken out of its line, and the key that it waited for. */
struct waiting_place {
    struct waiter waiter;
    struct scope scope;
    size_t key_len;
    uint8_t key[LIMIT_KEY_BYTES];
};

/* The struct is zeroed, or was loaded before. */
int waiting_load(struct waiting *waiting, const struct map *map, MDB_txn *txn);
void waiting_free(struct waiting *waiting);

/* Adds the current command to a line. Numbers grow within a line. */
int waiting_add(struct waiting *waiting, const struct apply_context *context,
                const struct command *command, uint64_t line, uint64_t number, struct slice params);

/* The first waiter of a line, live or not; E_NOT_FOUND. */
int waiting_first(const struct waiting *waiting, MDB_txn *txn, uint64_t line, struct waiter *out);
/* Like waiting_first, from this number on. */
int waiting_from(const struct waiting *waiting, MDB_txn *txn, uint64_t line, uint64_t number,
                 struct waiter *out);
bool waiting_is_live(const struct waiting *waiting, const struct apply_context *context,
                     const struct waiter *waiter);
/* Takes a waiter out of its line. The caller gives it its deferred result. */
int waiting_remove(struct waiting *waiting, MDB_txn *txn, const struct waiter *waiter);

/* Cancels the command of the same session with command->sequence. If that one waits, it leaves its
 * line, and *has_left is true: the caller gives it its deferred result. If it was not applied yet,
 * it will not be. If it already has its result, the cancel results in E_NOT_FOUND. */
int waiting_cancel(struct waiting *waiting, const struct apply_context *context,
                   const struct command *command, struct worker_result *result,
                   struct waiting_place *place, bool *has_left);

/* The current command takes the place of the one with command->sequence, and results in E_WAITING;
 * *out is the waiter then. It results in E_NOT_FOUND if that one does not wait. */
int waiting_carry(struct waiting *waiting, const struct apply_context *context,
                  const struct command *command, struct worker_result *result, struct waiter *out);

/* Renews the lease of the current session, so that its commands continue to wait. */
int waiting_renew(struct waiting *waiting, const struct apply_context *context,
                  struct worker_result *result);

/* When the first lease ends; UINT64_MAX if nobody waits. */
uint64_t waiting_lease_end_ms(const struct waiting *waiting);
/* Takes a waiter whose session has no lease out of its line. The caller gives it its deferred
 * result. E_NOT_FOUND: there is none. */
int waiting_remove_dead(struct waiting *waiting, const struct apply_context *context,
                        struct waiting_place *place);

#endif
