/* probe.h - finds out whether a request should leave a silent server.
 *
 * After a second of silence, insic asks the server for /readyz, once a second. If it is not ready
 * within half a second, insic asks the others in turn. Only one that is ready is a reason to leave,
 * so nothing moves during an election, or if a proxy hides the path.
 *
 * Processes that are forked share their rounds of probes, because `work` may have a thousand.
 */
#ifndef INSI_INSIC_PROBE_H
#define INSI_INSIC_PROBE_H

#include "insic/http.h"

#define PROBE_NONE LIMIT_NODES /* in place of the index of a target */

struct probe;

/* path is that of /readyz. The targets and all strings must live as long as the result. */
struct probe *probe_new(const struct targets *targets, const char *path,
                        const struct http_options *options);
/* Closes its connections. Call it before a fork. */
void probe_disconnect(struct probe *probe);
void probe_free(struct probe **probe);

/* Call it while a request waits at a target, from which nothing has come since silent_ms (boot
 * time). It does not block. Returns the index of a target to leave for. Otherwise it returns
 * PROBE_NONE, and wants the next call within *out_wait_ms. */
unsigned probe_step(struct probe *probe, unsigned target, uint64_t silent_ms, int *out_wait_ms);

/* Ends the open probes. Call it when that request is over. */
void probe_stop(struct probe *probe);

#endif
