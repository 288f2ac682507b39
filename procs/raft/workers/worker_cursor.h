/* worker_cursor.h - keeps track of what one state worker was sent and has applied.
 *
 * Most entries are for one worker. The others are not sent each entry that they would skip, so
 * the cursor counts it as applied by them as soon as they have applied everything before it.
 *
 * The bytes that were sent but not yet applied are bounded (RAFT_WORKER_WINDOW_BYTES), so that a
 * slow worker neither takes memory nor delays the others. Pure.
 */
#ifndef INSI_RAFT_WORKER_CURSOR_H
#define INSI_RAFT_WORKER_CURSOR_H

#include <stddef.h>
#include <stdint.h>

#include "ipc/raft_worker.h"

#define WORKER_BATCHES_MAX 1024         /* sent but not yet applied */
#define WORKER_HEAVY_BYTES (1ull << 20) /* commands that write more than this are heavy: */
#define WORKER_HEAVY_NS_PER_BYTE 50     /* 20 MB/s, as on a slow disk or a busy machine */

struct worker_batch {
    uint64_t after_index; /* the cursor sets it: the entry before the batch */
    uint64_t last_index;
    size_t bytes;
    uint64_t heavy_bytes; /* written by its heavy commands */
};

struct worker_cursor {
    bool is_flowing;         /* the worker has resumed on this connection */
    uint64_t next_index;     /* the next entry to send or skip */
    uint64_t notified_index; /* the worker knows that everything up to here was sent or skipped */
    uint64_t applied_index;  /* all entries for it up to here; stays while the worker is down */
    /* The index that the worker itself has last reported. No entry between this and applied_index
     * is for it. */
    uint64_t reported_index;
    uint64_t ceiling; /* the worker was sent nothing later, so it cannot report more */
    size_t flying_bytes;
    uint64_t flying_heavy_bytes;
    struct worker_batch batches[WORKER_BATCHES_MAX]; /* ring */
    uint32_t head, count;
    uint64_t progress_ns; /* the last progress, or when it got work after a pause */
};

/* last_index: the end of the recovered log. A worker cannot have applied more than that. */
void worker_cursor_init(struct worker_cursor *cursor, uint64_t last_index);

enum worker_verdict {
    WORKER_FITS,   /* the stream continues after its applied index */
    WORKER_BEHIND, /* its state ends before the log begins: it needs a snapshot */
    WORKER_FOREIGN /* its state is of another log, or ahead of this one: it has to rebuild it */
};

/* The worker asks for its stream. next_index may be later than what follows its own index, if this
 * cursor knows that no entry in between is for the worker. */
enum worker_verdict worker_cursor_resume(struct worker_cursor *cursor,
                                         const struct msg_resume *resume,
                                         const uint8_t lineage[RAFT_LINEAGE_BYTES],
                                         uint64_t first_index, uint64_t now_ns);
void worker_cursor_down(struct worker_cursor *cursor);

/* The log was reset to begin after index. Workers cannot have applied more than that. */
void worker_cursor_install(struct worker_cursor *cursor, uint64_t index);

/* The worker is ordered to load a snapshot of this index, so it may report that index now. */
void worker_cursor_load(struct worker_cursor *cursor, uint64_t index);

bool worker_cursor_window_is_open(const struct worker_cursor *cursor);
/* No entry from next_index to last_index is for the worker, and it is not notified of them. */
void worker_cursor_skipped(struct worker_cursor *cursor, uint64_t last_index);
/* The batch may contain no entry: it then tells the worker how far the cursor is. */
void worker_cursor_sent(struct worker_cursor *cursor, const struct worker_batch *batch,
                        uint64_t now_ns);
/* False: the index is impossible, and nothing has changed. */
bool worker_cursor_applied(struct worker_cursor *cursor, uint64_t index, uint64_t now_ns);

/* When the worker counts as stalled unless it makes progress; 0: it has no work. copied_bytes is
 * the amount that it copies in addition to its commands. */
uint64_t worker_cursor_stalls_ns(const struct worker_cursor *cursor, uint64_t limit_ns,
                                 uint64_t copied_bytes);

#endif
