/* uploads.h - large writes, which go to the log in pieces (procs/worker/pieces.h).
 *
 * The pieces of an upload are proposals like any other (inflight.h). When all pieces are applied,
 * the gateway proposes the command that they make up, and its outcome is that of the upload.
 * Uploads must not slow down other clients' writes. So the gateway limits the bytes under way
 * (window.h), with UPLOADS_SLOW_MS as the delay that is always allowed. Uploads take turns, piece
 * by piece.
 *
 * A transaction has a command for each of its workers. Those of more than one piece travel side by
 * side, so that no worker takes its pieces for abandoned. The small ones go with the last entry.
 *
 * If the cluster's level has no pieces yet (docs/internals/architecture.md), the command goes as
 * one entry, or ends with E_UPGRADE_PENDING if it is too large for one.
 *
 * Time limits: each piece may take patience_ms. So an upload takes as long as it needs. It fails if
 * none of its pieces is applied for that long, and then nothing was written.
 *
 * Limit: UPLOADS_BYTES for all uploads of a gateway; above that E_BUSY. Only the loop's thread uses
 * this module.
 */
#ifndef INSI_GATEWAY_UPLOADS_H
#define INSI_GATEWAY_UPLOADS_H

#include "ipc/gather_buf.h"
#include "procs/gateway/cluster/inflight.h"

#define UPLOADS_FROM_BYTES (1u << 20) /* a smaller command is one entry of the log */
#define UPLOADS_BYTES (320ull << 20)
#define UPLOADS_WINDOW_MIN (512u << 10) /* bytes under way */
#define UPLOADS_WINDOW_MAX (4u << 20)
#define UPLOADS_SLOW_MS 50
#define UPLOADS_AGAIN_MS 50             /* until an upload that found no room tries again */
#define UPLOADS_RUN_BYTES_PER_MS 30000u /* the least speed of a worker that stores the command */

struct uploads;
struct upload;

struct upload_command {
    enum proc worker;
    /* Emptied by upload_begin. Lent bytes must stay until done or upload_leave. */
    struct gather_buf *bytes;
};

struct upload_params {
    const struct upload_command *commands; /* of one entry; if several, not all are small */
    unsigned count;
    uint32_t level; /* that the commands need; their pieces do not show it */
    uint64_t patience_ms;
    /* Called once, in the loop, but never from within upload_begin; outcomes as in inflight.h. */
    inflight_done_fn *done;
    void *arg;
};

/* wire provides the time. inflight must outlive the uploads. */
struct uploads *uploads_new(struct inflight *inflight, const struct inflight_wire *wire);
void uploads_free(
    struct uploads **uploads); /* does not call done; no proposal may have an outcome later */

/* E_BUSY: a limit is reached, and nothing was accepted. *out is valid until done is called, or
 * until upload_leave. */
int upload_begin(struct uploads *uploads, const struct upload_params *params, struct upload **out);
/* The client has left, and with it the bytes that it lent. An incomplete upload is abandoned. */
void upload_leave(struct upload *upload);

void uploads_tick(struct uploads *uploads);
uint64_t uploads_due_ns(const struct uploads *uploads); /* when to tick next; UINT64_MAX: never */

#endif
