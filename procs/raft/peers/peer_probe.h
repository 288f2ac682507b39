/* peer_probe.h - finds out whether a node runs at an address, whatever its tls and instanceSecret.
 *
 * An accepted connection proves nothing, because a proxy also accepts for a dead node. So the probe
 * sends a TLS ClientHello. A node without TLS greets everybody, and a node with TLS asks for a
 * client certificate. No other answer counts. The probe sends no certificate and no secret.
 */
#ifndef INSI_RAFT_PEER_PROBE_H
#define INSI_RAFT_PEER_PROBE_H

#include "procs/raft/peers/peer_address.h"

#define PEER_PROBE_MS 2000

/* Blocks for up to PEER_PROBE_MS. So the caller's own listener does not answer, if the address
 * leads there. */
bool peer_probe_finds_node(const struct peer_sockaddr *address);

#endif
