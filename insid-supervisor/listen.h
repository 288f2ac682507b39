/* listen.h - the node's listening sockets. */
#ifndef INSI_SUPERVISOR_LISTEN_H
#define INSI_SUPERVISOR_LISTEN_H

#include "base/config/config.h"

/* Opens count listening sockets that share a binding (SO_REUSEPORT). Fails if any other process
 * still listens on it after wait_ms, although the kernel would allow sharing. Returns E_IO after
 * printing the error to stderr; all fds are then -1. key: name of the setting, for the message. */
int listen_open(const struct config_address *binding, const char *key, int *fds, unsigned count,
                unsigned wait_ms);
void listen_close(int *fds, unsigned count);

#endif
