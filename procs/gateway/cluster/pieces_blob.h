/* pieces_blob.h - a blob as the source of an upload (pieces.h, procs/storage/blobs.c).
 *
 * The owner pushes the content as it arrives. The upload collects one piece, and takes no more
 * until it has proposed that piece. BLOB_BEGIN opens it, and BLOB_PUT commits it and brings the
 * last piece. A blob of one piece needs only BLOB_PUT.
 *
 * While its client sends too little, an upload renews itself with an empty piece. If the gateway
 * dies, storage removes the upload after BLOB_UPLOAD_TTL_TIMES the timeout.
 *
 * A gateway takes BLOB_UPLOADS_MAX of them. So that one tenant cannot shut out the others, it takes
 * BLOB_UPLOADS_SPARE more of scopes that have fewer than BLOB_UPLOADS_FEW.
 */
#ifndef INSI_GATEWAY_PIECES_BLOB_H
#define INSI_GATEWAY_PIECES_BLOB_H

#include "procs/gateway/cluster/pieces.h"

#define BLOB_UPLOADS_MAX 256
#define BLOB_UPLOADS_SPARE 32
#define BLOB_UPLOADS_FEW 4
#define BLOB_UPLOAD_PIECE_BYTES ((64u << 10) - 16) /* with LMDB's header, it fills whole pages */
#define BLOB_UPLOAD_TTL_TIMES 4

struct blob_upload_params {
    /* Scope, key, content_type, if_match and if_none_match, borrowed as long as the upload is
     * valid. blob_bytes: the length that the client has announced, or 0. */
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
/* Whether its scope had fewer than BLOB_UPLOADS_FEW others when it began. */
bool blob_upload_is_one_of_few(struct upload *upload);
/* Replaces the key and type of the params, before the upload is finished. They are borrowed. */
void blob_upload_name(struct upload *upload, struct slice key, struct slice content_type);
/* Returns how many bytes it has copied. If these are not all, push the rest after `ready`. */
size_t blob_upload_push(struct upload *upload, struct slice bytes);
/* All bytes were pushed. */
void blob_upload_finish(struct upload *upload);
bool blob_upload_is_finished(struct upload *upload);

#endif
