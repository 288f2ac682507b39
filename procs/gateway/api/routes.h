/* routes.h - the table of all calls that this gateway answers, a row for each (request/route.h).
 * docs/internals/architecture.md, "Adding a call", says how to add one.
 */
#ifndef INSI_GATEWAY_ROUTES_H
#define INSI_GATEWAY_ROUTES_H

#include "procs/gateway/http/connection.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/request/route.h"

extern const struct routes routes_all;

/* Returns the row of a request, or NULL. Then *allow names the methods of its path, or is NULL if
 * no such path exists. */
const struct route *routes_find(const http_request_t *http, enum http_port port,
                                const char **allow);

/* Whether the target begins with the path of a row that has this method and streams_body. */
bool routes_streams_body(struct slice method, struct slice target);

#endif
