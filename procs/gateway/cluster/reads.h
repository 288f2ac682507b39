/* reads.h - reads a worker's map, and decides when a client may get what was read.
 *
 * THE RULE. A linearizable read shows every write that anybody knew of before the read was
 * requested. The gateway serves it in one of two ways.
 *
 *   By lease, on the leader, without a message:
 *
 *     1. Load the lease record L from the board. The lease must hold now: boot time is below its
 *        end, or it has no end (a group of one voter). Load S, the highest index that the worker
 *        has ever shown.
 *     2. The map's generation on the board must be that of the opened map; otherwise open the map
 *        again. Load the worker's applied index A from the board. The generation must still be the
 *        same.
 *     3. A must have reached L.commit_index and S.
 *     4. Begin a read transaction, read, and end it.
 *     5. Load the record again. Epoch and term must be those of L, and the lease must hold now (I6:
 *        a process may be stopped for any time between two instructions).
 *
 *   Why this is linearizable: while the lease held, no other node led. So this node's workers had
 *   applied every write that anybody knew of before step 1: writes of its own term before they were
 *   acknowledged (I3), and earlier ones before the lease began (docs/internals/raft.md).
 *
 *   Why step 3 compares indexes: a worker may discard its state and rebuild it. As long as its
 *   state only grows, step 3 adds nothing. L.commit_index alone would not be enough. Clients get
 *   results when a worker has applied them, before raft learns of it and announces the index. And
 *   while a worker rebuilds its state, the lease may end and return between steps 1 and 5.
 *
 *   Visibility: the board shows an index only after everything up to it was
 *   committed to the map of that generation. So a transaction that begins after step 2 sees at
 *   least that. (The index in the map may be lower, because it is not stored for entries of other
 *   workers.)
 *
 *   By read index, in all other cases: ask raft after the read was requested, wait until the
 *   worker's applied index has reached the answer, and continue with step 2. All reads of a turn
 *   share one question. An answer serves every read that was waiting when its question was sent.
 *
 * A stale read (?consistency=stale) consists of steps 2 and 4. A must have reached
 * board_read_floor: a map that is being rebuilt lacks keys that exist, and has revoked API keys.
 * The map of events is exempt while that index is unknown: every reboot loses this map, and a node
 * without a leader still accepts stale subscribers.
 *
 * Damage. If a read finds the map corrupt, the gateway asks the worker to rebuild it, and all reads
 * wait for the next generation. When board_may_repair allows no more rebuilds, only that read ends,
 * with E_CORRUPT.
 *
 * Transactions. Workers commit their parts one after the other, and nobody who has seen one part
 * may miss another. So a request for a client's data loads board_read_shared when it arrives, and
 * in every mode A must have reached that, too. The index is loaded once, so later transactions
 * cannot keep the read waiting. After a crash, the worker may need a leader to get there. Without
 * one, even a stale read ends with E_NO_LEADER.
 *
 * Two maps. Tokens are in storage's map. A request for data in another worker's map reads both
 * maps, one after the other, with the same answer of raft: an index that was taken after the read
 * was requested is valid for both.
 *
 * Waiting. A read that cannot be served now waits: for the map to exist (its worker is starting),
 * for a leader, for raft's answer, or for the worker to catch up, which the worker reports
 * (WAIT_APPLIED). A read of data with deadlines also waits until this node knows cluster time. The
 * only timers are the read's deadline, and a short one after a refusal and while cluster time is
 * unknown. At its deadline a read ends with E_NO_LEADER.
 */
#ifndef INSI_GATEWAY_READS_H
#define INSI_GATEWAY_READS_H

#include <stdint.h>
#include <sys/queue.h>

#include "base/model/share.h"
#include "procs/gateway/loop/wait.h"
#include "shm/map/map.h"
#include "shm/pages/board.h"

#define READ_WAITS_MAX 16384 /* their owners share them (base/model/share.h) */
#define READ_RETRY_MS 25 /* retry delay after a refused question, or a failure to open the map */

enum read_mode {
    READ_STALE,
    READ_LINEARIZABLE, /* under the leader's lease */
    READ_AT_INDEX      /* by read index, when a wait has ended */
};

/* Reads the map in a transaction that ends when this function returns. It must copy what it needs.
 * No client may get any of it before read_now has returned 0. Returns 0, E_IO or E_CORRUPT. */
typedef int read_visit_fn(struct map *map, MDB_txn *txn, void *arg);
read_visit_fn reads_visit_nothing; /* for a read that only has to be possible */

/* Called once, unless the wait is cancelled first. 0: call read_now again, within this call, with
 * this mode and index. E_NO_LEADER: the deadline has passed. */
typedef void read_wake_fn(void *arg, int error, enum read_mode mode, uint64_t index);

struct read_wait { /* embedded by its owner, zeroed before first use */
    read_wake_fn *wake;
    void *arg;
    uint64_t deadline_ns;
    struct scope owner; /* zeros: the gateway itself */
    bool needs_time;    /* cluster time must be known */
    bool needs_level;   /* the cluster's level must be known */
    /* private to reads.c */
    struct wait wait;
    struct reads *reads;
    struct share_claim count;
    TAILQ_ENTRY(read_wait) line;
    enum read_mode mode;
    uint8_t state;
    uint64_t question; /* its number */
    uint64_t index;    /* the answer */
};

struct read_wire {
    int (*ask)(void *arg, uint64_t question); /* READ_INDEX to raft; 0, E_PEER_DOWN, E_BUSY */
    int (*await)(void *arg, uint64_t index);  /* WAIT_APPLIED to the worker; the same errors */
    int (*report_damage)(void *arg, uint64_t generation); /* MAP_DAMAGED; the same errors */
    void *arg;
    struct timers *timers;
    const uint64_t *hang_ms; /* borrowed: a longer write of the log hangs. nullptr: none does */
};

struct reads;

/* The board is borrowed. The worker writes a map of this kind, in one of the two folders. */
struct reads *reads_new(const struct board *board, const char *memory_folder,
                        const char *disk_folder, enum map_kind kind, enum proc worker,
                        const struct read_wire *wire);
void reads_free(struct reads **reads); /* does not call wake */

/* 0: visit was called, and the client may get what it read. E_BUSY: not possible now; use
 * read_wait_begin. Also E_IO, E_CORRUPT. In every mode, the worker must have applied index. */
int read_now(struct reads *reads, enum read_mode mode, uint64_t index, read_visit_fn *visit,
             void *arg);

/* The caller sets the members that precede `wait`. mode: READ_STALE waits for the map to exist and
 * to reach index. READ_AT_INDEX is for a read that already has its index from the reads of another
 * worker. READ_LINEARIZABLE ignores index. E_BUSY: too many reads wait. */
int read_wait_begin(struct reads *reads, struct read_wait *read, enum read_mode mode,
                    uint64_t index);

/* Whether raft has answered, and only the worker has yet to catch up. */
bool read_wait_has_index(const struct read_wait *read);

/* Returns a message that names what a failed wait last waited for. */
const char *read_wait_obstacle(const struct reads *reads, const struct read_wait *read);
/* Like read_wait_obstacle, for a write that waits now. */
const char *reads_obstacle(const struct reads *reads);
/* NULL, unless this worker or raft cannot start on this node (`insid ctl status` says why). */
const char *read_broken(const struct board *board, enum proc worker);
/* nullptr, unless a write of this node's log hangs. Reads may still succeed then. */
const char *reads_hanging(const struct reads *reads);
bool reads_leader_is_known(const struct reads *reads);
bool reads_are_rebuilding(const struct reads *reads); /* the map is of no use to stale reads yet */

void reads_on_leader(struct reads *reads, bool is_known);
void reads_on_raft_down(struct reads *reads);
void reads_on_answer(struct reads *reads, uint64_t question, int error, uint64_t index);
void reads_on_worker_up(struct reads *reads);
void reads_on_worker_down(struct reads *reads);
void reads_on_applied(struct reads *reads, uint64_t index); /* APPLIED_AT */

/* At the end of a turn: asks raft and the worker, and closes a map that was replaced. */
void reads_flush(struct reads *reads);
unsigned reads_waiting(const struct reads *reads);

#endif
