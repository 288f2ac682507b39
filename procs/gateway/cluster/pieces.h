/* pieces.h - sends large writes to the log in pieces, so that small writes can come between them.
 *
 * Such a write is an *upload*: a large command, or a blob. One sender decides for all of them when
 * each entry is proposed:
 *
 *   1. An opening entry goes first and alone, so that the cluster can refuse early.
 *   2. The pieces follow, as the window (procs/gateway/cluster/window.h) and limits.bulkRate allow.
 *      Uploads take turns, piece by piece.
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

#include "base/model/share.h"
#include "ipc/command.h"
#include "ipc/gather_buf.h"
#include "procs/gateway/cluster/inflight.h"
#include "procs/gateway/cluster/window.h"
#include "procs/gateway/loop/wait.h"

#define PIECES_WINDOW_MIN (32u << 10) /* bytes in flight: one piece at a time */
#define PIECES_WINDOW_MAX (4u << 20)
#define PIECES_RETRY_MS 50 /* retry delay after E_BUSY */

/* Counts these bytes for limits.bulkRate. Returns when the next ones may leave. */
typedef uint64_t piece_sender_count_fn(void *arg, size_t bytes);

struct piece_sender {
    struct inflight *inflight;
    piece_sender_count_fn *count_bulk;
    void *arg;
    struct timer timer;        /* starts the next turns */
    TAILQ_HEAD(, upload) line; /* in the order of their turns */
    unsigned count;
    struct share_ledger command_bytes, blobs;
    struct window window;
    uint64_t next_piece_ns; /* the last result of count_bulk */
    struct buf scratch;
};

/* inflight must outlive the sender. */
void piece_sender_init(struct piece_sender *sender, struct inflight *inflight,
                       struct timers *timers, piece_sender_count_fn *count_bulk, void *arg);
/* Calls no `done`. No proposal may have an outcome later. */
void piece_sender_fini(struct piece_sender *sender);

struct upload;

struct upload_owner {
    uint64_t timeout_ms;
    /* Called once, with outcomes as in inflight.h; the upload is invalid then. */
    inflight_done_fn *done;
    void *arg;
};

/* Open until `done`. If the owner cancels it, the upload is invalid, and no longer uses what it has
 * borrowed. It may still be committed if it had all its bytes. */
struct wait *upload_wait(struct upload *upload);

/* ---- a large command ---- */

/* The worker collects the pieces (procs/worker/apply/pieces.h). The first one opens the upload: it
 * asks the worker for space. PIECE_RUN commits it: it applies the command that the pieces make up.
 *
 * A transaction has a command for each of its workers. Those of more than one piece travel side by
 * side, so that no worker considers its pieces abandoned. The small ones go with the last entry.
 */

#define COMMAND_UPLOAD_FROM_BYTES (1u << 20) /* a smaller command is one entry of the log */
#define COMMAND_UPLOADS_BYTES (320ull << 20) /* per gateway; scopes share them */

struct upload_command {
    enum proc worker;
    /* Emptied by command_upload_begin. Lent bytes must stay while its wait is open. */
    struct gather_buf *bytes;
};

struct command_upload_params {
    /* The commands of one entry; if several, not all are small. */
    const struct upload_command *commands;
    unsigned count;
    uint32_t level; /* cluster level that the commands need */
    const struct scope *scope;
    struct upload_owner owner;
};

/* E_BUSY: COMMAND_UPLOADS_BYTES is reached, and nothing was accepted. */
int command_upload_begin(struct piece_sender *sender, const struct command_upload_params *params,
                         struct upload **out);

/* ---- a blob (procs/storage/blobs.c) ---- */

/* The owner pushes the content as it arrives. The upload collects one piece, and takes no more
 * until it has proposed that piece. BLOB_BEGIN opens it, and BLOB_PUT commits it and brings the
 * last piece. A blob of one piece needs only BLOB_PUT.
 *
 * While its client sends too little, an upload renews itself with an empty piece. If the gateway
 * dies, storage removes the upload after BLOB_UPLOAD_TTL_TIMES the timeout.
 *
 * Scopes share the BLOB_UPLOADS_MAX places of a gateway (base/model/share.h).
 */

#define BLOB_UPLOADS_MAX 256
#define BLOB_UPLOAD_PIECE_BYTES ((64u << 10) - 16) /* with LMDB's header, it fills whole pages */
#define BLOB_UPLOAD_TTL_TIMES 4

struct blob_upload_params {
    /* Scope, key, content_type, content_disposition, cache_control, if_match and if_none_match,
     * borrowed as long as the upload is valid. blob_bytes: the length that the client has
     * announced, or 0. */
    struct command blob;
    struct upload_owner owner; /* a failure may come at any time */
    /* The cluster has accepted the upload, or it takes bytes again. Gets owner.arg. */
    void (*ready)(void *arg);
};

/* E_BUSY. The other functions here take only an upload that this one has made. */
int blob_upload_begin(struct piece_sender *sender, const struct blob_upload_params *params,
                      struct upload **out);
/* Whether the cluster checks conditions and limits before any content is needed. Then the owner
 * should wait for `ready` before it lets its client send. */
bool blob_upload_asks_first(struct upload *upload);
/* Whether its scope had only a small share of BLOB_UPLOADS_MAX when it began. */
bool blob_upload_is_one_of_few(struct upload *upload);
/* Replaces the key and type of the params, before the upload is finished. They are borrowed. */
void blob_upload_name(struct upload *upload, struct slice key, struct slice content_type);
/* Returns how many bytes it has copied. If these are not all, push the rest after `ready`. */
size_t blob_upload_push(struct upload *upload, struct slice bytes);
/* All bytes were pushed. BLOB_PUT follows the beginning of a wrapper (ipc/command.h), which is
 * borrowed, and may be empty. */
void blob_upload_finish(struct upload *upload, struct slice wrapper);
bool blob_upload_is_finished(struct upload *upload);

#endif
