/* inquiry.h - asks the other nodes of the file whether they have a leader, before this node begins
 * a cluster that would replace theirs.
 *
 * It sends JOIN as a node that has a log and belongs to no cluster, under a random raft id. A peer
 * answers that with its cluster and its leader, and does not make a member of the sender. It
 * answers no requests itself, so no node founds a cluster because of it.
 *
 * The inquiry ends with the first leader, or the first node whose release is too old to be asked. A
 * node that cannot be reached is waited for INQUIRY_REACH_NS, and then named in a warning. A node
 * that has a cluster but no leader may be in an election, and is waited for as long as survivors.h
 * waits. With --if-new, the inquiry does not end before it has reached all nodes, or one that has a
 * cluster.
 *
 * A node with another tls or instanceSecret cannot be asked, but may serve clients. So before the
 * inquiry ends, it probes each address that has accepted a connection without an identification
 * (peers/peer_probe.h). A node that it finds may have only just started, so it asks for
 * PEERS_HELLO_MS more, and then probes again. --replace-cluster, --if-new and --resolve do not
 * probe.
 */
#ifndef INSI_RAFT_INQUIRY_H
#define INSI_RAFT_INQUIRY_H

#include "base/clock.h"
#include "procs/process/process.h"
#include "procs/raft/wal/wal_format.h"

#define INQUIRY_REACH_NS (3 * NS_PER_S)

/* The highest finding counts. */
enum inquiry_finding {
    INQUIRY_NO_CLUSTER,   /* no node that was reached belongs to a cluster */
    INQUIRY_NO_LEADER,    /* the node belongs to one, and knows no leader */
    INQUIRY_NO_ANSWER,    /* the node belongs to one, and its answer did not arrive */
    INQUIRY_UNIDENTIFIED, /* a node runs at its address, but no handshake succeeds */
    INQUIRY_TOO_OLD,      /* a node below INSI_LOWEST_LEVEL runs at its address */
    INQUIRY_NOT_ASKED,    /* this node cannot listen for answers */
    INQUIRY_LEADER
};

struct inquiry {
    enum inquiry_finding finding;
    char node[LIMIT_NODE_ID_BYTES];     /* the node that the finding is about; "": none */
    uint8_t cluster[WAL_CLUSTER_BYTES]; /* that node's cluster id */
};

/* Blocks for some seconds, and writes no file. */
void inquiry_run(struct inquiry *out, const struct process *process);

/* If the others have a leader, or may have one: why this node must not replace their cluster, and
 * what the operator can do. Otherwise NULL. */
const char *inquiry_objection(const struct inquiry *inquiry);

#endif
