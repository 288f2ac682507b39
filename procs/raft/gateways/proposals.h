/* proposals.h - collects the entries that are proposed during a turn, for one PROPOSE event.
 *
 * The entries are copied once, into one buffer that is reused. A merged pipeline gets its fillers
 * here, so that the core accepts or refuses them together with it. A filler has the size 0.
 */
#ifndef INSI_RAFT_PROPOSALS_H
#define INSI_RAFT_PROPOSALS_H

#include "base/buf.h"
#include "base/limits.h"
#include "ipc/merged.h"

#define PROPOSALS_MAX 4096            /* entries per event; the last one's fillers may exceed it */
#define PROPOSALS_BYTES (4u << 20)    /* bytes per event; a single entry may be larger */
#define PROPOSALS_KEEP (256u << 10)   /* buffer capacity kept between turns */
#define PROPOSAL_OF_WORKER UINT32_MAX /* proposed by a worker of this node: refusals are dropped */
#define PROPOSAL_OF_PEER (UINT32_MAX - 1)
#define PROPOSALS_CAPACITY (PROPOSALS_MAX + MERGED_CALLS)

struct proposal_origin { /* where a refusal goes */
    uint32_t gateway;    /* index, or PROPOSAL_OF_WORKER, PROPOSAL_OF_PEER */
    uint32_t connection;
    uint64_t node; /* PROPOSAL_OF_PEER: its raft id */
    uint64_t session, sequence;
};

struct proposals {
    struct buf bytes;
    uint32_t count;
    uint32_t sizes[PROPOSALS_CAPACITY];
    size_t offsets[PROPOSALS_CAPACITY];
    struct proposal_origin origins[PROPOSALS_CAPACITY];
};

void proposals_init(struct proposals *proposals);
void proposals_fini(struct proposals *proposals);

/* Must not be called when proposals_is_full. */
void proposals_add(struct proposals *proposals, const struct proposal_origin *origin,
                   struct slice entry);
bool proposals_is_full(const struct proposals *proposals);

/* The entry's own bytes, for its stamp. Valid until the next add. */
uint8_t *proposals_entry(struct proposals *proposals, uint32_t number);
void proposals_clear(struct proposals *proposals);

#endif
