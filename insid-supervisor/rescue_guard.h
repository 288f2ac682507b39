/* rescue_guard.h - keeps a rescue node apart from its source, other nodes and the network.
 * API keys that were revoked since its point work there. */
#ifndef INSI_SUPERVISOR_RESCUE_GUARD_H
#define INSI_SUPERVISOR_RESCUE_GUARD_H

#include "base/config/node_paths.h"
#include "base/os/path.h"
#include "insid-supervisor/options.h"

/* At every start, before a file changes. Returns 0 for an ordinary node, and for a rescue node that
 * may start. Otherwise the cause is on stderr. */
int rescue_guard_check(const struct config *config, const struct insid_options *options);

/* Whether the folder is that of a rescue node. */
bool rescue_guard_is_marked(const struct node_paths *paths);

#endif
