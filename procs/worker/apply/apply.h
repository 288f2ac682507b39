/* apply.h - the entry that is being applied: what a command gets, and what it must report.
 *
 * A command writes to the map in context->txn, and builds its result. Its writes may
 * depend only on the context, the command and the map (I2).
 *
 * apply_command checks each command against its row (ipc/command_list.h): it has asked the quota
 * before it added to a scope's usage, reported each write that watchers must see, and copies stored
 * data only if its row allows that. A breach is logged, and every test that meets one fails. It
 * does not end the process, because the same entry would end it on all nodes, again and again.
 */
#ifndef INSI_PROCS_WORKER_APPLY_APPLY_H
#define INSI_PROCS_WORKER_APPLY_APPLY_H

#include "base/model/proc.h"
#include "ipc/command.h"
#include "procs/worker/apply/sessions.h"
#include "shm/records/changes.h"

struct board;
struct usage;

/* ---- results ---- */

/* The caller of a command owns its result, and passes it in empty. */
struct worker_result {
    int error; /* 0, or a code of base/error.h that may be stored */
    struct buf detail;
    /* A short form of the detail, which sessions remember if the rest is in the map anyway. It
     * requires error 0. If it is empty, they remember the detail. */
    struct buf brief;
};

void worker_result_init(struct worker_result *result);
void worker_result_clear(struct worker_result *result);
void worker_result_free(struct worker_result *result);
/* These append to the detail. */
void worker_result_add(struct worker_result *result, struct slice bytes);
void worker_result_add_u64(struct worker_result *result, uint64_t number); /* little-endian */
void worker_result_add_text(struct worker_result *result, int64_t number); /* as in number.h */

/* Returns the form in which sessions remember a result that has this brief. */
struct session_result worker_result_shorten(const struct session_result *result,
                                            struct slice brief);

/* ---- the context ---- */

/* The result that an entry gives to an earlier command, which has waited for it. */
struct apply_deferred {
    uint64_t session, sequence;
    uint64_t index; /* that of the entry, or of its call in a merged pipeline */
    int error;
    size_t detail_at, detail_len; /* location in deferred_details */
};

struct apply_tally { /* the actions of one command, to be checked against its row */
    unsigned watched_writes, changes;
    bool has_asked_quota, has_added_usage, has_copied;
};

/* Side effects of commands, besides their writes and results. The applier owns it. */
struct apply_effects {
    /* Effects of the current entry. */
    struct apply_deferred *deferred;
    unsigned deferred_count, deferred_capacity;
    struct buf deferred_details;
    size_t kept_bytes;                         /* stored bytes that are written again */
    size_t change_bytes;                       /* bytes of the changes reported for watchers */
    size_t jobs, job_bytes, largest_job_bytes; /* jobs created by its events in consumer groups */
    bool needs_finish;                         /* it has left work for the hook finish */
    /* The parts of kept_bytes and deferred_details that count toward no limit of a transaction. */
    size_t exempt_kept_bytes, exempt_deferred_bytes;

    struct apply_tally tally;
    uint64_t copying_bytes; /* see board_write_copying */
    unsigned breaches;      /* commands that broke their rows, since the map was opened */
};

void apply_effects_init(struct apply_effects *effects);
void apply_effects_clear(struct apply_effects *effects); /* before each entry */
void apply_effects_free(struct apply_effects *effects);

struct apply_context {
    MDB_txn *txn;
    uint64_t index;             /* log index; each call of a merged pipeline has its own */
    uint64_t stamp_ms;          /* cluster time, stamped by the leader */
    uint32_t level;             /* the cluster's at this index; the outcome may depend on it */
    uint64_t session, sequence; /* identify the command; session 0: none */
    bool is_transaction;        /* the command is one call of several (ipc/transaction.h) */
    bool has_ack;               /* one of those calls is a QUEUE_ACK; false below level 5 */
    unsigned call;              /* the command's place among them */
    uint64_t kept_limit_bytes;  /* the kept_bytes that those calls may have together */

    /* for the functions below, and those of usage.h */
    struct sessions *sessions;
    struct changes *changes;
    struct usage *usage;
    struct apply_effects *effects;
    struct board *board; /* may be NULL */
    enum proc proc;
};

/* Applies a decoded command. A client's mistake is its result, and so is E_BAD_COMMAND if the
 * worker does not know it. Returns only E_IO or E_CORRUPT. */
typedef int worker_apply_fn(void *arg, const struct apply_context *context, struct command *command,
                            struct worker_result *result);

/* Empties the result, calls apply, and checks what it did against the command's row. */
int apply_command(const struct apply_context *context, worker_apply_fn *apply, void *arg,
                  struct command *command, struct worker_result *result);

/* ---- for commands ---- */

/* Call after each write of a value, a counter or a cache entry, for watchers
 * (shm/records/changes.h). Fills in the index. Borrows nothing. E_IO, E_CORRUPT. */
int apply_report_change(const struct apply_context *context, struct change *change);

/* Replaces data that are borrowed from the map by a copy at the end of the buffer, so that they can
 * be written again. It calls the next two functions. */
void apply_move(const struct apply_context *context, struct buf *to, struct slice *data);
/* Call before copying stored bytes. Raft does not expect that time from the size of the command,
 * and would take the worker for stalled (shm/pages/board.h). */
void apply_copies(const struct apply_context *context, uint64_t bytes);
/* Counts work beyond the size of the command. It bounds LMDB's transactions and those of clients,
 * so the numbers are a part of the log's format. */
void apply_keeps(const struct apply_context *context, size_t bytes);

/* Returns the error for a condition on a missing key, which depends on context->level. */
int apply_missing(const struct apply_context *context);

/* A command with the result E_WAITING waits until another command gives it its deferred
 * result, which is sent to its gateway too (sessions.h, rule 7). E_NOT_FOUND: its session or
 * sequence is forgotten, and nobody waits. E_EXISTS: it no longer waits. */
bool apply_waits(const struct apply_context *context, uint64_t session, uint64_t sequence);
int apply_finish(const struct apply_context *context, uint64_t session, uint64_t sequence,
                 int error, struct slice detail);
/* Like apply_finish, for a result that may have a brief. */
int apply_finish_with(const struct apply_context *context, uint64_t session, uint64_t sequence,
                      const struct worker_result *result);

#endif
