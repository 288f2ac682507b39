/* routes.h - the table of all calls that this gateway answers, a row for each (request/route.h).
 * docs/internals/architecture.md, "Adding a call", says how to add one.
 */
#ifndef INSI_GATEWAY_ROUTES_H
#define INSI_GATEWAY_ROUTES_H

#include "procs/gateway/http/connection.h"
#include "procs/gateway/request/route.h"
#include "shm/changes.h"

extern const struct route routes_table[];
extern const unsigned routes_count;

/* Returns the row of a request, or NULL. Then *allow names the methods of its path, or is NULL if
 * no such path exists. */
const struct route *routes_find(const h2o_req_t *http, enum http_port port, const char **allow);

/* Whether the target begins with the path of a row that has this method and streams_body. */
bool routes_streams_body(struct slice method, struct slice target);

/* Returns the row of a write or read that a transaction may have, or NULL. */
const struct route *routes_find_call(struct slice path);

/* Checks exist only in transactions, so the table does not have their rows. */
extern const struct route routes_key_checks[]; /* by enum change_of */
extern const struct route routes_lock_check;
extern const struct route routes_tags_check; /* If-Match and If-None-Match of a value */

/* The row of /delete/prefix for each "of", by enum change_of. The table has the first one. */
extern const struct route routes_prefix_deletes[];

/* The key, still percent-encoded, in the path of a request whose row has ROUTE_KEY_IN_PATH. */
struct slice routes_key_in_path(const struct route *route, const h2o_req_t *http);

#endif
