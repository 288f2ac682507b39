/* probe.h - finds out which servers are ready, and whether a request should leave a silent one.
 *
 * After a second of silence, insic asks the server for /readyz, once a second. If it is not ready
 * within half a second, insic asks the others in turn. Only one that is ready is a reason to leave,
 * so nothing moves during an election, or if a proxy hides the path.
 *
 * Processes that are forked share their rounds of probes, because `work` may have a thousand.
 */
#ifndef INSI_INSIC_NET_PROBE_H
#define INSI_INSIC_NET_PROBE_H

#include "insic/net/http.h"

#define PROBE_NONE LIMIT_NODES /* in place of the index of a target */

struct probe;

/* path is that of /readyz. The targets and all strings must live as long as the result. */
struct probe *probe_new(const struct targets *targets, const char *path,
                        const struct http_options *options);
/* Closes its connections. Call it before a fork. */
void probe_disconnect(struct probe *probe);
void probe_free(struct probe **probe);

/* Lets the request end with E_TIMEOUT if its target is silent and another is ready, unless that
 * one is_tried (indexed by target; may be NULL). If leaving is_costly, the target has two seconds
 * to respond to a probe. */
void probe_attach(struct probe *probe, struct http_request *request, const bool *is_tried,
                  bool is_costly);

/* Call it when that request is over. Returns the target that it has left for, or PROBE_NONE. */
unsigned probe_detach(struct probe *probe);

/* Probes all targets at once, with an answer for each. Its status is 0 without a response. */
void probe_all(const struct probe *probe, uint64_t timeout_ms, struct http_answer *answers);

#endif
