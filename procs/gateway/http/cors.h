/* cors.h - lets web pages of other hosts call this node (cors.allowedOrigins).
 *
 * A browser shows an answer to such a page only if it names the page's origin. Before a request
 * with a token it asks with OPTIONS, the preflight, which has no token itself.
 */
#ifndef INSI_GATEWAY_HTTP_CORS_H
#define INSI_GATEWAY_HTTP_CORS_H

#include <h2o.h>

#include "base/config/config.h"
#include "base/slice.h"

/* The origin of the request, if its pages may read the answer; else an empty slice. Pages that may
 * subscribe (sessions.allowedOrigins) may read event streams, too. */
struct slice cors_origin(const struct config *config, const h2o_req_t *http, bool is_stream);

bool cors_is_preflight(const h2o_req_t *http);

/* Adds headers to the response. methods: for the answer to a preflight, such as "GET, HEAD"; else
 * NULL. Does nothing without an origin. */
void cors_describe(h2o_req_t *http, struct slice origin, const char *methods);

/* ---- origins ---- */

/* The Origin that browsers send (RFC 6454), and which pages may open a WebSocket.
 *
 * Without sessions.allowedOrigins: a page of the same host, that is, one whose Origin names the
 * host and port of the request's Host header; a port that is not named is the one of the Origin's
 * scheme, because a proxy may have terminated TLS. With it: exactly those listed, compared as
 * scheme, host and port. "*.example.org" as the host allows every host below example.org, "*"
 * allows all pages, "null" pages without an origin. Programs send no Origin and are always allowed:
 * it protects people's browsers, not the server.
 */

/* host is the request's host, or empty if it has none. */
bool origin_is_allowed(struct slice origin, struct slice host,
                       const struct config_origins *allowed);

/* Whether the list names the origin; unlike origin_is_allowed, it ignores the request's host. */
bool origin_is_listed(struct slice origin, const struct config_origins *allowed);

#endif
