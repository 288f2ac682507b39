/* blob_uploads.h - blobs on their way from clients to the log (procs/storage/blobs.c).
 *
 * The owner of an upload pushes the content as it arrives. The upload collects one piece, and takes
 * no more until it has proposed that piece. Uploads take turns, as window.h and throttle.h allow.
 * When all other pieces are applied, BLOB_PUT brings the last one, and its outcome is that of the
 * upload. So a blob of one piece is one entry of the log.
 *
 * Time limits: each entry may take patience_ms. While its client sends too little, an upload renews
 * itself with an empty piece. If the gateway dies, storage removes the upload after
 * BLOB_UPLOADS_TTL_TIMES the patience.
 *
 * Bounds: a gateway takes BLOB_UPLOADS_MAX uploads. So that one tenant cannot shut out the others,
 * it takes BLOB_UPLOADS_SPARE more of scopes that have fewer than BLOB_UPLOADS_FEW.
 *
 * Only the loop's thread uses this module. No callback is called from within a function that the
 * owner of an upload calls, and callbacks may call all of these.
 */
#ifndef INSI_GATEWAY_BLOB_UPLOADS_H
#define INSI_GATEWAY_BLOB_UPLOADS_H

#include "ipc/command.h"
#include "procs/gateway/cluster/inflight.h"

#define BLOB_UPLOADS_MAX 256
#define BLOB_UPLOADS_SPARE 32
#define BLOB_UPLOADS_FEW 4
#define BLOB_UPLOADS_PIECE_BYTES ((64u << 10) - 16) /* with LMDB's header, it fills whole pages */
#define BLOB_UPLOADS_TTL_TIMES 4

struct blob_uploads;
struct blob_upload;

struct blob_upload_params {
    /* Scope, key, content_type, if_match and if_none_match, borrowed as long as the upload is
     * valid. blob_bytes: the length that the client has announced, or 0. */
    struct command blob;
    uint64_t patience_ms;
    void (*ready)(void *arg); /* the cluster has accepted the upload, or it has room again */
    inflight_done_fn *done;   /* once; a failure may come at any time. Outcomes: inflight.h */
    void *arg;
};

/* wire provides the time. inflight must outlive the uploads. */
struct blob_uploads *blob_uploads_new(struct inflight *inflight, const struct inflight_wire *wire);

/* E_BUSY. *out is valid until done is called, or until blob_upload_leave. */
int blob_upload_begin(struct blob_uploads *uploads, const struct blob_upload_params *params,
                      struct blob_upload **out);
/* Whether the cluster checks conditions and limits before any content is needed. Then the owner
 * should wait for `ready` before it lets its client send. */
bool blob_upload_asks_first(const struct blob_upload *upload);
/* Whether its scope had fewer than BLOB_UPLOADS_FEW others when it began. */
bool blob_upload_is_one_of_few(const struct blob_upload *upload);
/* Replaces the key and type of the wish, before the upload is finished. They are borrowed. */
void blob_upload_name(struct blob_upload *upload, struct slice key, struct slice content_type);
/* Returns how many bytes it has copied. If these are not all, push the rest after `ready`. */
size_t blob_upload_push(struct blob_upload *upload, struct slice bytes);
/* All bytes were pushed. */
void blob_upload_finish(struct blob_upload *upload);
bool blob_upload_is_finished(const struct blob_upload *upload);
/* The owner gives up. Unless the upload was finished, nothing is written. */
void blob_upload_leave(struct blob_upload *upload);

/* company_ns: when the gateway last answered another client. */
void blob_uploads_tick(struct blob_uploads *uploads, uint64_t company_ns);
/* When to tick next; UINT64_MAX: never. */
uint64_t blob_uploads_due_ns(const struct blob_uploads *uploads);

#endif
