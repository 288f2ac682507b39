/* blobs.h - what the calls of blobs share. Functions that return false have built a refusal. */
#ifndef INSI_GATEWAY_BLOBS_H
#define INSI_GATEWAY_BLOBS_H

#include "procs/gateway/request/request.h"

/* Begins a command with the token's scope, the key of the path or else of the query, and the
 * conditions of the headers. Its slices are in the request's memory. */
bool blobs_take(struct request *request, struct command *command);

/* Sets command->content_type. An empty type stands for application/octet-stream. */
bool blobs_take_type(struct request *request, struct slice type, struct command *command);

/* Checks a size against limits.maxBlob. */
bool blob_put_fits(struct request *request, uint64_t bytes);

/* Begins to read the body for request->blob, if not begun. `ready` gets the request. */
void blob_put_start(struct request *request, void (*ready)(void *arg));

/* Checks that the streamed body has not failed. After false, call request_abandon_blob. */
bool blob_put_check_body(struct request *request);

/* Pushes bytes of the content to request->blob, within limits.maxBlob and while the token is valid.
 * It may take only some. After false, call request_abandon_blob. */
bool blob_put_push(struct request *request, struct slice bytes, size_t *taken);

#endif
