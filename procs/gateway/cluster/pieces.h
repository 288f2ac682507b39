/* pieces.h - sends large writes to the log in pieces, so that small writes can come between them.
 *
 * Such a write is an *upload*. Its source has the bytes and knows the commands: pieces_command.h
 * for a large command, pieces_blob.h for a blob. The sender decides when each entry is proposed:
 *
 *   1. An opening entry goes first and alone, so that the cluster can refuse early.
 *   2. The pieces follow, as the window (base/window.h) and limits.bulkRate allow. Uploads take
 *      turns, piece by piece.
 *   3. When all pieces are applied, one entry commits them. Its outcome is that of the upload.
 *
 * Each entry may take the upload's timeout, so an upload takes as long as it needs. If it fails
 * before step 3, nothing was written, and the workers are asked to drop the pieces. If that is
 * lost, they drop them later by themselves.
 *
 * Only the loop's thread uses this module. No callback is called from within a function that the
 * owner of an upload calls, and callbacks may call all of these.
 */
#ifndef INSI_GATEWAY_PIECES_H
#define INSI_GATEWAY_PIECES_H

#include <sys/queue.h>

#include "base/window.h"
#include "ipc/command.h"
#include "procs/gateway/cluster/inflight.h"
#include "procs/gateway/loop/wait.h"

#define PIECES_WINDOW_MIN (32u << 10) /* bytes under way: one piece at a time */
#define PIECES_WINDOW_MAX (4u << 20)
#define PIECES_RETRY_MS 50 /* after E_BUSY */

/* Counts these bytes for limits.bulkRate. Returns when the next ones may leave. */
typedef uint64_t piece_sender_count_fn(void *arg, size_t bytes);

struct piece_sender {
    struct inflight *inflight;
    piece_sender_count_fn *count_bulk;
    void *arg;
    struct timer timer;        /* for the next turns */
    TAILQ_HEAD(, upload) line; /* in the order of their turns */
    unsigned count;
    struct window window;
    uint64_t next_piece_ns; /* what count_bulk has returned */
    struct buf scratch;
};

/* inflight must outlive the sender. */
void piece_sender_init(struct piece_sender *sender, struct inflight *inflight,
                       struct timers *timers, piece_sender_count_fn *count_bulk, void *arg);
/* Calls no `done`. No proposal may have an outcome later. */
void piece_sender_fini(struct piece_sender *sender);

struct upload_owner {
    uint64_t timeout_ms;
    inflight_done_fn *done; /* once, with outcomes as in inflight.h; the upload is invalid then */
    void *arg;
};

/* ---- for sources ---- */

enum upload_step { UPLOAD_WAIT, UPLOAD_OPEN, UPLOAD_PIECE, UPLOAD_RENEW, UPLOAD_COMMIT };

struct upload_source {
    uint64_t slack_ns; /* of its pieces (base/window.h) */
    bool renews;       /* it needs UPLOAD_RENEW when it has sent nothing for its timeout */
    /* What it could send now; never UPLOAD_RENEW. */
    enum upload_step (*next)(struct upload *upload);
    /* Sends that with upload_propose. After E_BUSY it is asked again. */
    int (*send)(struct upload *upload, enum upload_step step);
    /* Also called after the end of the upload. Returns the error that ends it, or 0. E_BUSY for
     * UPLOAD_OPEN means to try again. */
    int (*on_outcome)(struct upload *upload, enum upload_step step,
                      const struct inflight_outcome *outcome);
    /* The upload has ended, and nothing is under way. Drops what the workers still have, and frees
     * the upload. */
    void (*release)(struct upload *upload);
};

struct upload { /* the first member of its source's struct */
    struct piece_sender *sender;
    const struct upload_source *source;
    struct upload_owner owner;
    uint32_t level; /* that the cluster needs, if the entries do not show it */
    /* Open until `done`. If the owner cancels it, the upload is invalid, and no longer uses what it
     * has borrowed. It may still be committed if it had all its bytes. */
    struct wait wait;
    /* of pieces.c */
    TAILQ_ENTRY(upload) line;
    unsigned flying;   /* entries that are under way */
    uint64_t sent_ns;  /* when the last entry was proposed; 0: none yet */
    uint64_t busy_ns;  /* since when it has met only E_BUSY; 0: it has not */
    uint64_t retry_ns; /* it sends nothing before */
};

struct upload_entry {
    enum upload_step step;
    struct entry_part parts[PROC_WORKER_COUNT];
    unsigned part_count;
    size_t piece_bytes; /* that count for the window and for limits.bulkRate */
    uint64_t extra_ms;  /* that it may take beyond the timeout */
};

/* Puts an upload in line. Its first four members are set, and the others are zero. */
void upload_begin(struct upload *upload);
void upload_wake(struct upload *upload); /* its source has something new to send */
/* The bytes are valid until the next call. */
struct entry_part upload_encode(struct upload *upload, enum proc worker,
                                const struct command *command);
int upload_propose(struct upload *upload, const struct upload_entry *entry); /* as inflight_add */
/* Proposes a command whose outcome nobody needs. */
void upload_propose_drop(struct upload *upload, enum proc worker, const struct command *drop);

#endif
