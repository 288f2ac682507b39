/* own_host.h - the setting checkHost: keeps a new node from starting on another node's machine.
 *
 * A node that listens on all addresses starts anywhere. With the files of another machine, it would
 * take that member's name as soon as the member is down, although no peer could dial it. A node
 * that has data is not checked, so a fault of DNS never keeps a member from restarting.
 */
#ifndef INSI_SUPERVISOR_OWN_HOST_H
#define INSI_SUPERVISOR_OWN_HOST_H

#include "base/config/config.h"

/* Returns E_INVALID after printing the error, if the host of the node's raftAddress does not
 * resolve to an address of this machine. It may wait for DNS. id must be a node of the file. */
int own_host_check(const struct config *config, const char *id, const char *config_name);

#endif
