/* go_limits.h - translates between our limits and those of the Go INSI (docs/reference/go.md). */
#ifndef INSI_GATEWAY_GO_LIMITS_H
#define INSI_GATEWAY_GO_LIMITS_H

#include "procs/gateway/request/request.h"
#include "shm/quota.h"

/* Reads the member "limits" of a body, as a QUOTA_SET needs it. False: it has built a refusal. */
bool go_limits_take(struct request *request, const struct body_value *body,
                    uint8_t wanted[COMMAND_LIMITS_BYTES]);

/* Writes the members "usage" and "max_limits". */
void go_limits_put(struct buf *out, const struct quota *quota);

#endif
