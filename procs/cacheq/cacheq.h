/* cacheq.h - the state of the cacheq worker: cache entries and queues (layout: shm/volatile.h).
 *
 * Commands come from the log, decoded and checked against base/limits.h. The result of a command
 * depends only on the command and the map: the time is the entry's stamp, and the command contains
 * the limit of the cache. Everything in memory is also in the map or follows from it. A client's
 * mistake is a result of the command; functions return an error only if the map fails: E_IO or
 * E_CORRUPT.
 */
#ifndef INSI_PROCS_CACHEQ_H
#define INSI_PROCS_CACHEQ_H

#include "base/buf.h"
#include "ipc/popped.h"
#include "procs/worker/deleted_scopes.h"
#include "procs/worker/number.h"
#include "procs/worker/usage.h"
#include "procs/worker/waiting.h"
#include "procs/worker/worker.h"
#include "shm/eras.h"
#include "shm/volatile.h"

#define CACHE_ENTRY_BYTES 128       /* size of an entry in addition to its key and value */
#define QUEUE_BYTES 128             /* size of a queue in addition to its key */
#define QUEUE_ITEM_BYTES 64         /* size of an item in addition to its bytes */
#define CACHE_WRITE_EXPIRES 4       /* expired entries that each write removes */
#define CACHE_FULL_EXPIRES 4096     /* the same for a write that exceeds the limit, until it fits */
#define EXPIRE_STEP_ENTRIES 512     /* per CACHE_EXPIRE */
#define EXPIRE_STEP_WAITERS 256     /* per CACHE_EXPIRE */
#define PURGE_STEP_PARTS 1024       /* items and waiters per QUEUE_PURGE */
#define PURGE_STEP_BYTES (1u << 20) /* of items per QUEUE_PURGE; the last item may exceed it */
#define QUEUE_HELD_BYTES 64         /* size of a leased item in addition to that of an item */
#define QUEUE_TAKEN_BYTES 128       /* the same if it was popped with an idempotency key */
#define QUEUE_ACKED_BYTES 128       /* size of a block of remembered acks in addition to them */
#define QUEUE_ACKED_MS 600000       /* how long an ack is remembered, at least */
#define QUEUE_TAKE_BYTES (4u << 20) /* of items per pop; the last item may exceed it */
#define QUEUE_MOVED_BYTES 1024     /* of a transaction that moving an item takes, besides its own */
#define QUEUE_DUE_PARTS 16         /* what is due in a queue and each push or pop does first */
#define WAKE_STEP_PARTS 256        /* the same per QUEUE_WAKE, of all queues ... */
#define WAKE_STEP_BYTES (1u << 20) /* ... unless it moved items of this size ... */
#define WAKE_TURN_PARTS 64         /* ... and of one queue before it is the next one's turn */
#define QUEUE_WAITERS 8192         /* per queue; further pops do not wait: E_QUEUE_EMPTY */
#define CACHEQ_DETAIL_BYTES 24
#define CACHE_BUMP_HEAD_BYTES 8 /* of the result of a CACHE_BUMP: the time to live */

struct cacheq {
    const struct map *map;
    MDB_dbi cache, deadlines, queues, items, deleted;
    MDB_dbi held, later, wakes, acked, taken;
    struct deleted_scopes deleted_scopes;
    struct eras eras;
    uint64_t used_bytes;            /* size of entries, queues and items; "used_bytes" in "meta" */
    uint64_t earliest_ms;           /* no deadline is earlier; UINT64_MAX: there is none */
    uint64_t latest_due;            /* no entry has a later due (shm/volatile.h) */
    uint64_t leased, stored_leased; /* items of all queues; "leased" in "meta" */
    uint64_t newest_queue;          /* with items */
    uint64_t last_queue;            /* the highest id, if an entry created several queues */
    uint64_t wake_ms; /* no queue has something to do earlier; UINT64_MAX: there is none */
    uint64_t deleted_count;
    struct waiting waiting; /* pops */
    uint64_t sweeps;        /* how many commands of the sweeper (cacheq_main.c) were applied */
    uint64_t wakings;       /* the same for QUEUE_WAKE */
    uint64_t dead_items;    /* since the last commit, which counts them */
    uint64_t moved_bytes;   /* of items, by this command; worker_result.kept_bytes */

    /* memory for the detail of the last result */
    char number[CACHEQ_DETAIL_BYTES];
    char bumped[CACHE_BUMP_HEAD_BYTES + NUMBER_TEXT_BYTES];
    struct buf item;   /* also an item on its way from one database to another */
    struct buf popped; /* see ipc/popped.h */
    struct buf brief;  /* the same without the items, while they are leased */
    struct buf lost;   /* see ipc/command.h, QUEUE_ACK */
    struct buf replay; /* see ipc/command.h, QUEUE_TAKE_IDEMPOTENT */
};

/* An item outside the map. Its data are borrowed, but never from the map. */
struct queue_item {
    uint64_t number, index; /* index: of its push */
    uint32_t hand;          /* how often it was handed out with a lease */
    uint32_t attempts;      /* how many of these count */
    bool is_refunded;       /* the last of these no longer counts, by a QUEUE_NACK_REFUND */
    struct slice data;
};

typedef int cacheq_apply_fn(struct cacheq *cacheq, const struct worker_turn *turn,
                            struct command *command, struct worker_result *result);

/* What each file knows to apply; ends with apply NULL. */
struct cacheq_command {
    enum command_operation operation;
    cacheq_apply_fn *apply;
};
extern const struct cacheq_command cache_commands[], expiry_commands[], queues_commands[],
    waiters_commands[], queue_timers_commands[], leases_commands[], cacheq_reads_commands[],
    cacheq_limits_commands[];

/* Hooks of struct worker_kind; arg is a struct cacheq. */
int cacheq_load(void *arg, const struct map *map, MDB_txn *txn);
int cacheq_rewind(void *arg, const struct map *map, MDB_txn *txn);
int cacheq_store(void *arg, const struct map *map, MDB_txn *txn);
int cacheq_apply(void *arg, const struct worker_turn *turn, struct command *command,
                 struct worker_result *result);
void cacheq_free(struct cacheq *cacheq);
/* Subtracts bytes from used_bytes. Returns E_CORRUPT if that is smaller. */
int cacheq_give_back(struct cacheq *cacheq, uint64_t bytes);
struct slice cacheq_number(struct cacheq *cacheq, uint64_t number); /* as the detail of a result */

/* cache.c */
/* Removes the entry with this database key and its deadline. *due: 0 if it does not exist. */
int cache_remove(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t *due);
/* Tells watchers that the entry with this database key was set or removed. */
int cache_changed(const struct worker_turn *turn, enum change_kind kind, const MDB_val *key,
                  struct slice value, uint64_t due);
/* Removes an entry, but not its deadline: the caller must remove *due. The cursor belongs to the
 * database "cache". Returns E_NOT_FOUND if there is no entry. */
int cache_erase(struct cacheq *cacheq, MDB_cursor *cursor, const MDB_val *key, uint64_t *due);

/* cacheq_limits.c */
/* Refuses a write to the cache unless its scope has room. If that takes the removal of expired
 * entries, it sets *has_swept. The command's own entry may be one of them. */
int cacheq_limits_admit(struct cacheq *cacheq, const struct worker_turn *turn,
                        const struct command *command, struct worker_result *result,
                        bool *has_swept);

/* expiry.c */
int expiry_load(struct cacheq *cacheq, MDB_txn *txn);
int expiry_add(struct cacheq *cacheq, MDB_txn *txn, uint64_t due, const MDB_val *key);
int expiry_drop(struct cacheq *cacheq, MDB_txn *txn, uint64_t due, const MDB_val *key);
/* Removes entries that are due at the turn's stamp, earliest first. It stops when *removed reaches
 * limit or used_bytes is at most enough_bytes. Adds to *removed. */
int expiry_remove_due(struct cacheq *cacheq, const struct worker_turn *turn, unsigned limit,
                      uint64_t enough_bytes, unsigned *removed);

/* Sets *fits if `bytes` more are within the limit. If they are not, it first removes entries that
 * are due. */
int expiry_make_room(struct cacheq *cacheq, const struct worker_turn *turn, uint64_t bytes,
                     uint64_t limit_bytes, bool *fits);

/* queues.c */
int queues_load(struct cacheq *cacheq, const struct map *map, MDB_txn *txn);
/* Writes the queue's record, and the one that says when it needs a QUEUE_WAKE. */
int queues_put(struct cacheq *cacheq, MDB_txn *txn, const struct scope *scope, struct slice key,
               const struct queue_view *queue);
/* Reads the queue of a command. If there is none, that becomes the result, and *found is false. */
int queues_open(const struct cacheq *cacheq, const struct worker_turn *turn,
                const struct command *command, struct queue_view *queue,
                struct worker_result *result, bool *found);
/* A pop that found no item: lets it wait, if it may. Stores the queue's record. */
int queues_wait(struct cacheq *cacheq, const struct worker_turn *turn,
                const struct command *command, struct queue_view *queue,
                struct worker_result *result);
/* Deletes the queue with this database key. Its items and waiters are removed in steps. */
int queues_mark_deleted(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key);
/* Gives an item that is in no database to a waiter, or makes it one that can be popped. */
int queues_offer(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                 const struct queue_item *item);
/* Whether an item whose attempt has failed had as many as it may have. */
bool queues_gives_up(const struct queue_view *queue, const struct queue_item *item);
/* An item comes back to its queue; after max_attempts it goes to the queue for dead items. */
int queues_take_back(struct cacheq *cacheq, const struct worker_turn *turn,
                     const struct scope *scope, struct queue_view *queue,
                     const struct queue_item *item);

/* items.c. These functions change the queue's record in memory, but do not store it. */
/* attempts and is_refunded, as the one number that the map has for them. */
uint32_t items_pack_attempts(const struct queue_item *item);
void items_unpack_attempts(struct queue_item *item, uint32_t stored);
uint64_t items_cost(size_t item_len);
uint64_t items_quota_cost(size_t item_len); /* as a part of its scope's queue_bytes */
/* The number of a new item, which is in no database yet. */
uint64_t items_number(struct queue_view *queue);
/* The item that got the last number is not kept. Release 0.1.0 needs numbers without gaps. It also
 * gives none to an item that a waiting pop gets at once. Nodes of both releases must agree, because
 * numbers are a part of ids of leases. */
void items_forgo_number(struct queue_view *queue);
int items_put(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
              const struct queue_item *item);
/* Moves an item that can be popped to the end of a buffer: the one that came back from this lease,
 * or for NULL the first one. If `to` is NULL, it stays where it is. Returns E_NOT_FOUND if there
 * is none. */
int items_take(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
               const struct lease_id *lease, struct buf *to, struct queue_item *out);

/* Replaces data that are borrowed from the map by a copy at the end of the buffer. */
void items_copy(struct cacheq *cacheq, const struct worker_turn *turn, struct buf *to,
                struct slice *data);
/* The same with cacheq->item, which has nothing else then. */
void items_keep(struct cacheq *cacheq, const struct worker_turn *turn, struct slice *data);

/* held.c. These functions change the queue's record in memory, but do not store it. */
struct held_item {
    struct queue_item item; /* its data are borrowed from the map */
    uint64_t until_ms;
    bool is_delayed; /* by a nack; otherwise it is leased */
    bool is_once;    /* by a pop with this idempotency key: repeats.c */
    uint8_t once[IDEMPOTENCY_HASH_BYTES];
};
/* Keeps an item until a time. Then it comes back. */
int held_put(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
             const struct held_item *held);
int held_get(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
             uint64_t number, struct held_item *out); /* E_NOT_FOUND */
int held_drop(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
              const struct held_item *held);
/* Lets a lease end at another time. */
int held_extend(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                struct held_item *held, uint64_t until_ms);
/* Before a record of a deleted queue is removed. The key may be in the map. */
int held_purge(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, const MDB_val *stored);
/* Removes it, and keeps its data in cacheq->item. */
int held_take(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
              struct held_item *held);
/* Removes the next part of a deleted queue. Returns E_NOT_FOUND if nothing is left. */
int items_purge(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t *bytes);

/* queue_timers.c */
enum queue_timers_kind {
    QUEUE_TIMER_RETURN,
    QUEUE_TIMER_ITEM,
    QUEUE_TIMER_FORGET
}; /* as in shm/volatile.h */
int queue_timers_load(struct cacheq *cacheq, MDB_txn *txn);
/* item: only of QUEUE_TIMER_ITEM; otherwise NULL. */
int queue_timers_put(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                     uint64_t time_ms, uint64_t number, enum queue_timers_kind kind,
                     const struct queue_item *item);
int queue_timers_drop(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      uint64_t time_ms, uint64_t number);
uint64_t queue_timers_cost(const MDB_val *stored); /* as a part of used_bytes */
uint64_t queue_timers_quota_cost(size_t item_len); /* as a part of its scope's queue_bytes */
static inline bool queue_timers_is_due(const struct queue_view *queue,
                                       const struct worker_turn *turn)
{
    return queue->next_ms != 0 && queue->next_ms <= turn->stamp_ms;
}
struct queue_timers_step {
    unsigned parts; /* left to do */
    uint64_t bytes; /* of items; the last one may exceed it */
};
/* Does what is due in a queue until the step is over: delayed items first, and acks last. */
int queue_timers_run(struct cacheq *cacheq, const struct worker_turn *turn,
                     const struct scope *scope, struct queue_view *queue,
                     struct queue_timers_step *step);
/* The same for a push or pop, which may only see what is due by then. */
int queue_timers_catch_up(struct cacheq *cacheq, const struct worker_turn *turn,
                          const struct scope *scope, struct queue_view *queue);
/* Whether a delayed item is due that they have not reached yet. */
int queue_timers_find_item(const struct cacheq *cacheq, const struct worker_turn *turn,
                           const struct queue_view *queue, bool *is_due);
/* Call when the queue's record is written, or deleted (next_ms 0). */
int queue_timers_wake(struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      const MDB_val *key);

/* leases.c */
struct take_params {   /* what a QUEUE_TAKE asks for, as a waiter keeps it */
    uint64_t lease_ms; /* as the command has it */
    bool is_once;      /* with an idempotency key */
    uint8_t once[IDEMPOTENCY_HASH_BYTES];
    uint64_t body_hash;
};
struct take_params leases_params(const struct command *command);
/* The id that clients know. After a restore, its number is not that of the item (shm/eras.h). */
struct lease_id leases_id(const struct cacheq *cacheq, uint64_t queue_id, uint64_t number,
                          uint32_t hand);
/* Hands out an item that is in no database, and holds it if there is a lease. cacheq->popped gets
 * the result. */
int leases_hand_out(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                    const struct queue_item *item, const struct take_params *params);

/* Implements the hook recall: the leases of a QUEUE_TAKE that last, with their items. */
int leases_recall(void *arg, MDB_txn *txn, struct slice brief, struct worker_result *result);

/* repeats.c - pops with an idempotency key */
/* Remembers and forgets that the item is leased by the pop with this key. */
int repeats_add(const struct cacheq *cacheq, const struct worker_turn *turn, uint64_t queue_id,
                uint64_t number, const struct take_params *params);
int repeats_drop(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t number,
                 const uint8_t once[IDEMPOTENCY_HASH_BYTES]);
/* Whether a repeated pop got this item, too. */
int repeats_find(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                 const struct held_item *held, bool *is_repeated);
/* If a pop repeats one whose leases last, that becomes its result, and *is_done is true. The same
 * if it may not be applied at all. */
int repeats_answer(struct cacheq *cacheq, const struct worker_turn *turn,
                   const struct command *command, const struct queue_view *queue,
                   struct worker_result *result, bool *is_done);
/* The pop of this turn waits at this place of its queue. If it repeats one that waits, it takes its
 * place, and the first one ends. */
int repeats_wait(struct cacheq *cacheq, const struct worker_turn *turn,
                 const struct command *command, struct queue_view *queue, uint64_t *number);
int repeats_end_wait(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                     const struct take_params *params);

/* acked.c - acks of the last ten minutes, so that a client may repeat one. */
int acked_add(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
              const struct lease_id *lease);
int acked_find(const struct cacheq *cacheq, const struct worker_turn *turn,
               const struct lease_id *lease, uint64_t *index); /* E_NOT_FOUND */
/* The time of QUEUE_TIMER_FORGET has come: forgets the block, unless a later ack is in it. */
int acked_forget(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                 uint64_t number);
uint64_t acked_cost(size_t record_len);

/* waiters.c */
/* Makes the pop of this turn wait. Changes the queue's record in memory, but does not store it. */
int waiters_add(struct cacheq *cacheq, const struct worker_turn *turn,
                const struct command *command, struct queue_view *queue);
/* Gives the item to the first live waiter of the queue, with a lease if it wants one, and drops the
 * waiters before it. If item is NULL, it only drops those. */
int waiters_feed(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                 const struct queue_item *item, bool *is_fed);
/* Ends waiters of a deleted queue with E_QUEUE_NOT_FOUND, until *removed reaches limit. */
int waiters_turn_away(struct cacheq *cacheq, const struct worker_turn *turn, uint64_t queue_id,
                      unsigned limit, unsigned *removed);
/* Ends waiters of sessions whose lease is over with E_QUEUE_EMPTY, until *removed reaches limit. */
int waiters_drop_dead(struct cacheq *cacheq, const struct worker_turn *turn, unsigned limit,
                      unsigned *removed);

#endif
