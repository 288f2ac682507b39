/* applier.h - applies entries in transactions (I2, I4, I5), without links or loops.
 *
 * Here, a transaction is LMDB's. A client's transaction is one entry (part.h).
 *
 * A transaction takes entries until the caller commits: at the end of the loop's turn, or at any
 * other index, because no entry depends on where transactions end. The same transaction stores the
 * applied index, what sessions and idempotent writes need, the changes for watchers, the log's
 * lineage, the cluster's level and the state hash.
 *
 * State hash: a CRC-64/XZ over every entry of this worker and its outcome, on top of the hash
 * before it. It covers index, error and the lengths of command and detail (8 bytes each,
 * little-endian), the command and the detail. Then, for each command that the entry gave a deferred
 * result, it covers session, sequence, error and the length of the detail (8 bytes each), and the
 * detail. At the same applied index it is equal on all nodes, however the entries were batched. If
 * it differs, the states differ too.
 *
 * Checkpoint: the state hash at the last index passed that is a multiple of RAFT_CHECKPOINT,
 * wherever transactions end, so that nodes can be compared. There is none before the first such
 * index is passed.
 *
 * When the applied index only moves past entries of other workers, it is kept in memory. It is
 * stored with the next entry, by applier_settle, or at the latest APPLIER_LAG indexes later. After
 * a restart, raft sends less than that again.
 *
 * Errors: after E_IO or E_CORRUPT the applier cannot be used. The process ends, and its next start
 * continues from the map as the last commit left it.
 */
#ifndef INSI_PROCS_WORKER_APPLY_APPLIER_H
#define INSI_PROCS_WORKER_APPLY_APPLIER_H

#include "ipc/raft_worker.h"
#include "procs/worker/apply/backlog.h"
#include "procs/worker/apply/idempotency.h"
#include "procs/worker/apply/outcomes.h"
#include "procs/worker/apply/part.h"
#include "procs/worker/apply/pieces.h"
#include "procs/worker/apply/sessions.h"
#include "procs/worker/apply/usage.h"
#include "procs/worker/apply/worker_kind.h"
#include "shm/records/changes.h"

#define APPLIER_LAG 4096               /* indexes */
#define APPLIER_ENTRIES 4096           /* maximum entries per transaction */
#define APPLIER_BYTES (4u << 20)       /* per transaction: commands, details, kept_bytes, changes */
#define APPLIER_LARGE_BYTES (1u << 20) /* a command that gets a transaction of its own */

struct board;

struct applier_mark { /* the state when the open transaction began, for a rollback */
    uint64_t last_index, last_stamp_ms, state_hash;
    uint64_t checkpoint_index, checkpoint_hash;
    unsigned piece_commands;
};

struct applier {
    struct map *map;
    const struct worker_kind *kind;
    struct sessions *sessions;
    struct pieces pieces;           /* pieces of incomplete commands */
    struct idempotency idempotency; /* results of writes, by their keys */
    uint64_t slots_due_ms;          /* as of the last commit (slots.h) */
    uint64_t slot_steps;            /* SLOTS_EXPIRE, since the map was opened */
    struct changes changes;         /* for watchers; the maps of events have none */
    struct outcomes outcomes;       /* outcomes of shared entries */
    struct usage usage;             /* use and limits of scopes */
    struct part part;               /* this worker's part of the last entry */
    MDB_txn *txn;                   /* NULL: none is open */
    uint64_t last_index;            /* last applied index, including the open transaction */
    uint64_t last_stamp_ms;         /* stamp of the last entry; 0: none since the map was opened */
    uint64_t state_hash;            /* hash of the state at last_index */
    uint32_t level;            /* the cluster's at last_index (docs/internals/architecture.md) */
    uint64_t checkpoint_index; /* 0: none */
    uint64_t checkpoint_hash;
    uint8_t lineage[RAFT_LINEAGE_BYTES]; /* zeros: none yet */
    bool lineage_changed;
    struct worker_result result; /* result of the last command */
    struct apply_effects effects;
    unsigned entries; /* entries in the open transaction */
    uint64_t began_ns;
    struct applier_mark began;
    struct backlog redo; /* copies of all entries of the open transaction, or none */
    size_t bytes;
    struct board *board; /* may be NULL */
    /* Shows a command that has come in pieces, before it is applied. May be NULL. */
    void (*on_joined)(void *arg, struct slice command);
    void *arg;
};

int applier_open(struct applier *applier, struct map *map, const struct worker_kind *kind);
void applier_close(struct applier *applier); /* abandons an open transaction; the map stays */

/* Whether the caller must commit before this command, because a refusal could not be undone. */
bool applier_must_commit(const struct applier *applier, struct slice command);

/* Applies one entry. An entry at or below last_index is skipped: result->index is 0. Begins a
 * transaction if none is open. */
int applier_apply(struct applier *applier, const struct msg_apply *entry,
                  struct session_result *result);
/* Like applier_apply, for a shared entry that is refused, whatever this worker's verdict is. */
int applier_veto(struct applier *applier, const struct msg_apply *entry,
                 struct session_result *result);
/* The other workers that share an entry, as PROC_WORKER_BIT. */
unsigned applier_siblings(const struct applier *applier, const struct msg_apply *entry);

/* Applies an entry only to find the verdict, which is in applier->part. The first one is a shared
 * entry, and begins a transaction. Others may follow if applier_can_rehearse, no part was
 * refused, and effects.needs_finish is false. Then the caller rolls back, and must apply the same
 * entries next. */
int applier_rehearse(struct applier *applier, const struct msg_apply *entry);
/* Whether a rollback restores everything that this command changes in memory. */
bool applier_can_rehearse(struct slice command);
/* Takes back all entries of the open transaction, in the map and in memory. */
int applier_roll_back(struct applier *applier);

/* Writes to the board which shared entries the map shows. Commits do that themselves. */
void applier_show_shared(const struct applier *applier);

/* A deferred result that the last entry gave; they count from 0. Borrowed until the next entry. */
void applier_deferred(const struct applier *applier, unsigned number, uint64_t *session,
                      uint64_t *sequence, struct session_result *result);

/* Moves last_index forward, when raft has sent all entries of this worker up to index. */
void applier_advance(struct applier *applier, uint64_t index);

/* Whether to commit the open transaction before a command of this weight (command.h) is applied. */
bool applier_is_full(const struct applier *applier, uint64_t weight);

/* Commits the open transaction. Without one, it stores last_index only if that is far ahead. */
int applier_commit(struct applier *applier);

/* Commits, and stores last_index in any case. */
int applier_settle(struct applier *applier);
/* Like applier_settle, but commits even if nothing has changed, so that the hook store runs. */
int applier_touch(struct applier *applier);

/* Sets the id of the log that the state comes from. The next transaction stores it. */
void applier_set_lineage(struct applier *applier, const uint8_t lineage[RAFT_LINEAGE_BYTES]);

/* A remembered result, or E_NOT_FOUND. No transaction may be open. */
int applier_recall(struct applier *applier, uint64_t session, uint64_t sequence,
                   struct session_result *result);
/* All remembered results of a session. No transaction may be open. */
int applier_recall_all(struct applier *applier, uint64_t session, session_result_fn *visit,
                       void *arg);

#endif
