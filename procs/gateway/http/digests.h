/* digests.h - checks the body of a request against its Content-Digest (RFC 9530) and Content-MD5
 * (RFC 1864), while it arrives. Messages are static, and meant for a 400. */
#ifndef INSI_GATEWAY_HTTP_DIGESTS_H
#define INSI_GATEWAY_HTTP_DIGESTS_H

#include <h2o.h>

#include "base/slice.h"

struct digests;

/* Reads the headers. *out is in the request's memory, and is freed with it. Returns what is wrong,
 * such as a digest that cannot be checked, or NULL. */
const char *digests_begin(h2o_req_t *http, struct digests **out);

/* Adds the next bytes of the body. That costs nothing if the request has no digest. */
void digests_add(struct digests *digests, struct slice bytes);

/* Call it once, after the whole body. Returns which digest is wrong, or NULL. */
const char *digests_end(struct digests *digests);

#endif
