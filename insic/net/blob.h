/* blob.h - what the commands that transfer blobs share. */
#ifndef INSI_INSIC_NET_BLOB_H
#define INSI_INSIC_NET_BLOB_H

#include "insic/net/http.h"

#define BLOB_PATH "/blobs/"
#define BLOB_URL_BYTES_MAX (1u << 20)
#define BLOB_IF_ABSENT "If-None-Match: *"
#define BLOB_IF_INDEX "If-Match: \"%" JSON_INTEGER_FORMAT "\""
#define BLOB_HEADER_BYTES 64        /* holds a condition or a digest */
#define BLOB_AHEAD_BYTES (4u << 20) /* sent at once, so that a node allows its longest pause */

/* Returns the key as the end of a path, in `out`; the caller calls buf_fini. */
const char *blob_encode_key(struct buf *out, const char *key);

/* Gives an upload its digest, which is written to `text`. A digest has to precede the content, so
 * only what is in memory, or quickly read, gets one. Returns E_IO after reporting the error. */
int blob_add_digest(struct http_upload *upload, struct buf *text);

#endif
