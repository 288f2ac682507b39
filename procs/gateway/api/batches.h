/* batches.h - what the calls of queues share with those of batches. */
#ifndef INSI_GATEWAY_API_BATCHES_H
#define INSI_GATEWAY_API_BATCHES_H

#include "procs/gateway/request/request.h"

/* Takes the "batch" of a push whose other fields are in the command. False after a refusal. */
bool batches_take_part(struct request *request, struct command *push);

/* Adds "batch" to an open object, unless the name is empty or outside the token's prefix. */
void batches_put_name(const struct request *request, struct buf *out, struct slice name);

#endif
