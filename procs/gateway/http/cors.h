/* cors.h - lets web pages of other hosts call this node (cors.allowedOrigins).
 *
 * A browser shows an answer to such a page only if it names the page's origin. Before a request
 * with a token it asks with OPTIONS, the preflight, which has no token itself.
 */
#ifndef INSI_GATEWAY_CORS_H
#define INSI_GATEWAY_CORS_H

#include <stdbool.h>

#include <h2o.h>

#include "base/config/config.h"
#include "base/slice.h"

/* The origin of the request, if its pages may read the answer; else an empty slice. Pages that may
 * subscribe (sessions.allowedOrigins) may read event streams, too. */
struct slice cors_origin(const struct config *config, const h2o_req_t *http, bool is_stream);

bool cors_is_preflight(const h2o_req_t *http);

/* Adds headers to the response. methods: what a preflight may be told, such as "GET, HEAD"; else
 * NULL. Does nothing without an origin. */
void cors_describe(h2o_req_t *http, struct slice origin, const char *methods);

#endif
