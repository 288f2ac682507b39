/* worker_kind.h - what a kind of state worker (storage, cacheq, events) provides to the library in
 * worker.h, and what its hooks get.
 *
 * All hooks run in one thread. If a hook returns E_IO or E_CORRUPT, the process ends. After
 * E_CORRUPT the map is removed first, because it can be rebuilt from the log.
 */
#ifndef INSI_PROCS_WORKER_KIND_H
#define INSI_PROCS_WORKER_KIND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/config/config.h"
#include "base/proc.h"
#include "ipc/command.h"
#include "ipc/link.h"
#include "shm/changes.h"

struct worker;
struct applier;

/* The entry that is being applied. Writes of a hook go into its transaction. They may depend only
 * on this struct, the command and the map (I2). */
struct worker_turn {
    MDB_txn *txn;
    uint64_t index;             /* log index */
    uint64_t stamp_ms;          /* cluster time, stamped by the leader */
    uint32_t level;             /* the cluster's at this index; the outcome may depend on it */
    uint64_t session, sequence; /* of the command; session 0: none */
    bool is_transaction;        /* the command is one call of several (ipc/transaction.h) */
    struct applier *applier;    /* for the functions below */
};

/* A command with the result E_QUEUE_WAITING waits until another command gives it its final result,
 * which is sent to its gateway too (procs/worker/sessions.h, rule 7). E_NOT_FOUND: its session or
 * sequence is forgotten, and nobody waits. E_EXISTS: it has a final result. */
bool worker_turn_waits(const struct worker_turn *turn, uint64_t session, uint64_t sequence);
int worker_turn_finish(const struct worker_turn *turn, uint64_t session, uint64_t sequence,
                       int error, struct slice detail);

/* To be called when the command has changed a value, an atomic or a cache entry, for watchers
 * (shm/changes.h). Fills in the index. Borrows nothing. E_IO, E_CORRUPT. */
int worker_turn_changed(const struct worker_turn *turn, struct change *change);

/* To be called before the command copies a stored value of this size. It takes time that raft does
 * not expect from the size of the command (shm/board.h). */
void worker_turn_copies(const struct worker_turn *turn, uint64_t bytes);

/* The result of a condition that needs a key which does not exist, at the turn's level. */
int worker_turn_missing(const struct worker_turn *turn);

/* As worker_turn_finish with error 0, but remembers only a brief (struct worker_result). */
int worker_turn_finish_brief(const struct worker_turn *turn, uint64_t session, uint64_t sequence,
                             struct slice detail, struct slice brief);

struct worker_result {   /* zeroed before each apply */
    int error;           /* 0, or a code of base/error.h that may be stored */
    struct slice detail; /* borrowed until the next apply */
    size_t kept_bytes;   /* of an old value that the command did not bring, but wrote again */
    /* What is remembered instead of a detail whose bytes are in the map anyway. Only with error 0.
     * Empty: the detail itself. */
    struct slice brief;
};

struct worker_kind {
    enum proc proc;
    enum map_kind map_kind;
    size_t folder;          /* offset in struct node_paths */
    uint64_t reserve_bytes; /* free space or ballast; applying waits while there is less */
    bool is_volatile;       /* the map belongs on tmpfs */
    /* The map is open, and txn reads it. Loads what the worker keeps in memory. May be NULL. */
    int (*load)(void *arg, const struct map *map, MDB_txn *txn);
    /* The map was rolled back to its last commit. Loads again what clients' commands change in
     * memory (applier_can_rehearse). It runs often, so it must be quick. May be NULL. */
    int (*rewind)(void *arg, const struct map *map, MDB_txn *txn);
    /* Applies a decoded command that the library does not handle itself. command is NULL if this
     * worker does not know it (E_BAD_COMMAND). */
    int (*apply)(void *arg, const struct worker_turn *turn, struct command *command,
                 struct worker_result *result);
    /* Makes a result of a brief, as of now, for somebody who asks for it again. May be NULL if no
     * command has one. */
    int (*recall)(void *arg, MDB_txn *txn, struct slice brief, struct worker_result *result);
    /* Before each commit: stores what load reads and the worker has kept in memory. May be NULL. */
    int (*store)(void *arg, const struct map *map, MDB_txn *txn);
    /* After each commit, and when this node begins or ends to lead. Also whenever the stream
     * resumes, because earlier proposals may be lost. May be NULL. */
    void (*committed)(void *arg, struct worker *worker);
    void (*role_changed)(void *arg, struct worker *worker);
    /* Before the map is opened, and after the configuration was reloaded. May be NULL. */
    void (*configured)(void *arg, const struct config *config);
    /* Before the turn's messages leave. Everything that arrived in the turn is committed. May be
     * NULL. */
    void (*turn_ended)(void *arg, struct worker *worker);
    /* For a kind that exchanges messages of its own with gateways, which are given by index. Their
     * links come up and go down. Messages that the library does not handle are passed on, and must
     * be consumed to the end or refused (ipc/link.h). Everything that arrived before is committed.
     * All three hooks or none. */
    void (*gateway_up)(void *arg, struct worker *worker, unsigned gateway);
    void (*gateway_down)(void *arg, struct worker *worker, unsigned gateway);
    void (*gateway_message)(void *arg, struct worker *worker, unsigned gateway, enum msg type,
                            struct unpack *body);
    void *arg;
};

#endif
