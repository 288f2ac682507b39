/* audit.h - logs who has made the calls that change the cluster, or destroy or hand out data
 * (ROUTE_AUDITED; docs/reference/log-events.md, "audit").
 *
 * A call is recorded when it begins to wait for its outcome. The line follows with the answer,
 * unless that is a refusal. If the client leaves first, the line says that the outcome is unknown.
 *
 * A scope gets AUDIT_LINES lines for each call in AUDIT_PERIOD_MS, and one summary of the others.
 * So a flood hides no other scope, and no other call. Calls that need the root token have no limit.
 */
#ifndef INSI_GATEWAY_AUDIT_H
#define INSI_GATEWAY_AUDIT_H

#include "procs/gateway/request/request.h"

#define AUDIT_LINES 100
#define AUDIT_PERIOD_MS 10000

struct audit_log *audit_log_new(struct timers *timers);
void audit_log_flush(struct audit_log *log); /* logs the summaries now, and begins a new period */

/* These name what the request concerns. Otherwise that is the caller's scope. The first does
 * nothing unless the request's row is audited. */
void audit_about_command(struct request *request, const struct command *command);
void audit_about_node(struct request *request, struct slice name);

/* The request now waits for the outcome of this row's call: its own, or one in its transaction. It
 * does nothing unless the row is audited. */
void audit_begin(struct request *request, const struct route *route);
void audit_set_index(const struct request *request, uint64_t index);
void audit_end(const struct request *request, unsigned status); /* its response begins */

#endif
