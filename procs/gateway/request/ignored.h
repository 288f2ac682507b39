/* ignored.h - the fields that a request has continued without, for "ignored" in its response.
 *
 * Releases up to 1.0.0 accept some mistakes unless the request is strict, and that must stay. A new
 * field never gets here because of its value or its level: every request is refused for those.
 */
#ifndef INSI_GATEWAY_REQUEST_IGNORED_H
#define INSI_GATEWAY_REQUEST_IGNORED_H

#include <stdint.h>

#include "base/buf.h"

struct ignored; /* a list in the request's memory; NULL is the empty one */
struct request;

/* Lists a field, parameter or header of the call, unless the request is strict. Copies the texts.
 * A handler may run several times, so only the first reason for a field counts. */
void ignored_add(struct request *request, const char *field, const char *reason);
/* The same for a field that needs a higher level than the cluster has. */
void ignored_add_level(struct request *request, const char *field, uint32_t level);
/* The same for a name in UTF-8 that the client has chosen. Only the first few are listed. */
void ignored_add_unknown(struct request *request, struct slice name, const char *reason);

/* Writes the member "ignored". */
void ignored_put(struct buf *out, const struct ignored *list);

#endif
