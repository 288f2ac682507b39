/* request_shared.h - what all requests of a gateway share: its process, what the node shows in
 * shared memory, the tables in which requests wait, and the buffers in which they build answers and
 * commands. gateway.c makes it.
 */
#ifndef INSI_GATEWAY_REQUEST_SHARED_H
#define INSI_GATEWAY_REQUEST_SHARED_H

#include <sys/queue.h>

#include "procs/gateway/cluster/admin_rpc.h"
#include "procs/gateway/cluster/blocking.h"
#include "procs/gateway/cluster/inflight.h"
#include "procs/gateway/cluster/key_uses.h"
#include "procs/gateway/cluster/pieces_blob.h"
#include "procs/gateway/cluster/pieces_command.h"
#include "procs/gateway/cluster/undelivered.h"
#include "procs/gateway/loop/wait.h"
#include "procs/gateway/request/auth.h"
#include "procs/gateway/request/read.h"
#include "procs/gateway/request/steps.h"
#include "procs/gateway/streams/subscriber_keys.h"
#include "procs/gateway/streams/subscribers.h"
#include "procs/process/process.h"
#include "shm/rate.h"

struct feed;
struct polls;
struct route;

struct request_shared {
    const struct process *process;
    const struct route *routes; /* the table of all calls */
    uint64_t started_ns;        /* boot time at which the node was started */
    struct timers *timers;
    struct board *board;
    struct rate *rate;
    struct traffic *traffic;
    struct auth auth;
    uint64_t keys_fresh_ns;              /* the map shows all that was revoked before this time */
    struct subscriber_keys waiting_keys; /* of long polls and waiters (subscriber_sources.h) */
    TAILQ_HEAD(, request) revocations;   /* whose answers wait, oldest first */
    struct key_uses key_uses;
    struct reads *reads[PROC_WORKER_COUNT]; /* of each worker's map, by PROC_WORKER_SLOT */
    struct inflight *inflight;              /* all writes except pops that wait */
    struct piece_sender pieces;             /* large writes and blobs */
    uint64_t copying_bytes;                 /* of api/copying.h */
    struct blocking *pops[BLOCKING_KINDS];
    struct undelivered returns;                         /* of leased items */
    struct subscribers *subscribers[PROC_WORKER_COUNT]; /* of each worker's data */
    struct feed *feeds[PROC_WORKER_COUNT]; /* of watchers and long polls (watch/feed.h) */
    struct polls *polls;                   /* reads that wait for a change (api/polls.h) */
    struct admin_rpc asks, dismissals;     /* questions to raft, and to the events worker */
    struct steps steps;
    struct buf answer;         /* to build answers in, one at a time (reply.h) */
    struct gather_buf command; /* to pack commands in, one at a time */
    struct pack command_pack;
};

/* Tokens, values and counters are in the map of PROC_STORAGE. */
static inline struct reads *request_reads(const struct request_shared *shared, enum proc worker)
{
    return shared->reads[PROC_WORKER_SLOT(worker)];
}

/* Of events, or the watchers of values and atomics (PROC_STORAGE) or of the cache (PROC_CACHEQ). */
static inline struct subscribers *request_subscribers(const struct request_shared *shared,
                                                      enum proc worker)
{
    return shared->subscribers[PROC_WORKER_SLOT(worker)];
}

static inline struct admin_rpc *request_asks(struct request_shared *shared,
                                             enum admin_call_kind kind)
{
    return kind == ADMIN_CALL_DISMISS ? &shared->dismissals : &shared->asks;
}

#endif
