/* inner.h - an inner request: one that arrives in the body of another, and has no socket.
 *
 * It has its own memory, path, headers and body, so handlers take it like any other request. Its
 * owner takes its answer; nothing may be sent through it. It counts as HTTP/2, because such a
 * stream has no socket to watch either (await.h), and is simply freed when its client leaves.
 */
#ifndef INSI_GATEWAY_HTTP_INNER_H
#define INSI_GATEWAY_HTTP_INNER_H

#include "procs/gateway/http/http_request.h"

/* target: a path, perhaps with a query. All arguments are borrowed until http_inner_free, and the
 * body may be overwritten. */
http_request_t *http_inner_new(const http_request_t *outer, struct slice target, struct slice body);

/* The name is in lower case. Both are borrowed. */
void http_inner_add_header(http_request_t *inner, const char *name, struct slice value);

void http_inner_free(http_request_t *inner); /* also frees all that is in its memory */

#endif
