/* own_host.h - the setting checkHost: keeps a new node from starting on another node's machine.
 *
 * A node that listens on all addresses starts anywhere. With the files of another machine, it would
 * take that member's name as soon as the member is down, although no peer could dial it. A node
 * that has data is not checked, so a fault of DNS never keeps a member from restarting.
 */
#ifndef INSI_SUPERVISOR_OWN_HOST_H
#define INSI_SUPERVISOR_OWN_HOST_H

#include "base/config/config.h"

/* Prints an error if the host of the node's raftAddress does not resolve to an address of this
 * machine. It then returns E_USAGE if this is another node's host, and otherwise E_NOT_FOUND: DNS
 * may still change. It may wait for DNS. id must be a node of the file. */
int own_host_check(const struct config *config, const char *id, const char *config_name);

/* Prints a warning for each binding of the node that is not an address of this machine. */
void own_host_warn_of_bindings(const struct config *config, const char *id,
                               const char *config_name);

#endif
