/* backlog.h - copies of messages of the worker stream, in order: those that wait for the outcome of
 * a shared entry or for a move of the map, or those that a rollback would have to redo.
 *
 * Raft sends at most RAFT_WORKER_WINDOW_BYTES beyond what the worker has applied, which bounds the
 * backlog. It is usually empty while clients send no transactions, and then nothing is copied.
 */
#ifndef INSI_PROCS_WORKER_APPLY_BACKLOG_H
#define INSI_PROCS_WORKER_APPLY_BACKLOG_H

#include "ipc/raft_worker.h"

struct backlog_item {
    struct backlog_item *next;
    enum msg type;
    bool is_prefetched; /* procs/worker/prefetch.h */
    union {
        struct msg_apply apply;
        struct msg_apply_end end;
        struct msg_snapshot_make make;
        struct msg_snapshot_drop drop;
    };
};

struct backlog { /* zeros: empty */
    struct backlog_item *first, *last;
};

void backlog_push(struct backlog *backlog, const struct backlog_item *item); /* copies its bytes */
void backlog_pop(struct backlog *backlog); /* frees the first item */
void backlog_clear(struct backlog *backlog);

#endif
