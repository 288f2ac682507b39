/* snapshot_receive.h - receives one snapshot from another node. peer_snapshot.h has the messages,
 * snapshot_incoming.h the files.
 *
 * There is one transfer at a time. An offer of a newer term replaces the current transfer. Any
 * other offer has to wait. A helper's thread writes the chunks. At most
 * SNAPSHOT_RECEIVE_QUEUE_BYTES may wait for it; a sender that exceeds this breaks the protocol. If
 * a transfer ends early, the files stay, and the next one continues (snapshot_incoming.h).
 */
#ifndef INSI_RAFT_SNAPSHOT_RECEIVE_H
#define INSI_RAFT_SNAPSHOT_RECEIVE_H

#include "ipc/helper.h"
#include "procs/raft/snapshots/peer_snapshot.h"
#include "procs/raft/snapshots/snapshot_incoming.h"

#define SNAPSHOT_RECEIVE_QUEUE_BYTES (16u << 20)
#define SNAPSHOT_RECEIVE_ACK_MS 1000      /* maximum interval between acks during a transfer */
#define SNAPSHOT_RECEIVE_SILENCE_MS 30000 /* without a message for this long, a transfer ends */

struct snapshot_receive_hooks {
    /* Messages to the sender. Lost ones are repeated by the timer or by the next attempt. */
    void (*ack)(void *arg, uint64_t to, const struct peer_snapshot_ack *ack);
    void (*abort)(void *arg, uint64_t to, const struct peer_snapshot_abort *abort);
    /* Decides about an offer. 0: this node wants the snapshot. E_EXISTS: it has the snapshot, and
     * nothing needs to be sent. Any other error: the reason why it does not want it. */
    int (*judge)(void *arg, uint64_t from, uint64_t term, const struct snapshot *snapshot);
    /* The snapshot is on the disk under its name. The hook takes ownership of the struct. */
    void (*received)(void *arg, uint64_t from, uint64_t term, struct snapshot *snapshot);
    void *arg;
};

struct snapshot_receive {
    const char *folder;
    struct loop *loop;
    struct helper *helper; /* created when it is first needed */
    struct snapshot_receive_hooks hooks;
    struct incoming incoming; /* used only by the helper */

    struct snapshot *snapshot; /* NULL: there is no transfer */
    uint64_t generation;       /* number of this transfer; jobs of earlier ones are ignored */
    uint64_t from, transfer, term;
    bool is_prepared;         /* the sender knows where to continue */
    uint64_t expected;        /* the position of the next chunk */
    uint64_t written;         /* bytes written, as the helper last reported */
    struct receive_job *jobs; /* the helper's jobs for all transfers, oldest first */
    uint64_t queued_bytes;
    uint64_t begin_ns, begin_position, heard_ns, acked_ns;
    struct loop_timer timer;
};

void snapshot_receive_init(struct snapshot_receive *receive, const char *folder, struct loop *loop,
                           const struct snapshot_receive_hooks *hooks);
void snapshot_receive_fini(struct snapshot_receive *receive); /* waits until the helper is done */

/* Messages of the sender, which is named by its raft id. Every offer is answered, except a repeat
 * of the current one. Chunks and aborts of other transfers are ignored. E_INVALID: the sender
 * breaks the protocol. */
void snapshot_receive_on_offer(struct snapshot_receive *receive, uint64_t from,
                               const struct peer_snapshot_offer *offer);
int snapshot_receive_on_chunk(struct snapshot_receive *receive, uint64_t from,
                              const struct peer_snapshot_chunk *chunk);
void snapshot_receive_on_abort(struct snapshot_receive *receive, uint64_t from,
                               const struct peer_snapshot_abort *abort);
void snapshot_receive_on_peer_gone(struct snapshot_receive *receive, uint64_t from);

/* This node has made a snapshot, so it has caught up. Removes the files of an earlier transfer,
 * unless one is running. */
void snapshot_receive_clean(struct snapshot_receive *receive);

bool snapshot_receive_is_busy(const struct snapshot_receive *receive);

#endif
