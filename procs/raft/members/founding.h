/* founding.h - decides whether this node may found a cluster, by the answers of the other nodes.
 *
 *   1. defaultLeader founds a cluster when all other nodes of the file answer, belong to no
 *      cluster, and agree to this node.
 *   2. A node that was started with --found founds one after FOUNDING_GRACE_NS, together with the
 *      nodes that answer.
 *   3. Neither founds a cluster while it knows a node that belongs to one. Every frame of a peer
 *      names the peer's cluster, and a node reads its disk before it talks to others. A node whose
 *      release is too old to be asked may belong to one, too.
 *   4. If several nodes want to found one, --found goes before defaultLeader, then the smaller
 *      name.
 *   5. A node that misses its log agrees to no other founder, because its maps may be the last
 *      copy. Only --found overrides that. As defaultLeader it needs answers, but no agreement: it
 *      stops instead of founding.
 *
 * joining.h sends the requests and acts on the verdict. admission.h answers other nodes. Everything
 * that the struct points to is borrowed for life.
 */
#ifndef INSI_RAFT_FOUNDING_H
#define INSI_RAFT_FOUNDING_H

#include "base/clock.h"
#include "base/config/config.h"
#include "base/log_limit.h"
#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peers.h"

#define FOUNDING_FRESH_NS (3 * NS_PER_S) /* an answer counts for this long */
#define FOUNDING_GRACE_NS (5 * NS_PER_S) /* longer than that, so no older answer decides (rule 4) */

struct founding {
    const struct config *config;
    const char *node; /* this node's name */
    const struct peers *peers;
    bool is_default;                    /* this node is defaultLeader */
    bool is_forced;                     /* it was started with --found */
    bool misses_log;                    /* rule 5 */
    uint64_t since_ns;                  /* the start of this process */
    uint64_t agreed_ns[LIMIT_NODES];    /* when each node of the file last agreed */
    uint64_t rival_ns;                  /* when a node with --found that goes first last answered */
    struct log_limit dispute_log_limit; /* throttles log lines about nodes that disagree */
};

/* An answer to JOIN. */
void founding_note(struct founding *founding, const struct peer *from,
                   const struct peer_join_answer *answer, uint64_t now_ns);
/* Whether this node may found a cluster now. Always false for a node that is neither defaultLeader
 * nor started with --found. */
bool founding_is_due(const struct founding *founding, uint64_t now_ns);

/* A node that belongs to a cluster; NULL: none is known. */
const struct peer *founding_member(const struct founding *founding);
/* The nodes that have not agreed: bit i stands for config->nodes[i]. */
uint64_t founding_missing(const struct founding *founding, uint64_t now_ns);

/* This node's own answer to JOIN while it belongs to no cluster: the verdict, and as leader the
 * node that should found a cluster. */
void founding_answer(const struct founding *founding, struct peer_join_answer *answer);

#endif
