/* peer_snapshot.h - messages about snapshots and state hashes (docs/internals/snapshots.md).
 *
 *     sender                      receiver
 *     OFFER transfer, manifest ->
 *                              <- ACK transfer, position    it has this much: continue there
 *     CHUNK transfer, position ->
 *                              <- ACK transfer, position    it has written this much
 *     ...
 *                              <- ACK transfer, the end     all is complete, verified, in place
 *
 * The sender repeats its OFFER until it has an answer. Either can be lost while the sender's
 * connection stays: a node that has not joined yet drops the OFFER, and answers use another
 * connection.
 *
 * Either side ends a transfer with ABORT. A position counts through the files of a snapshot, in the
 * order of the workers. A chunk lies within one file. Chunks have no checksum: frames are
 * authenticated, and the manifest has a SHA-256 of each file.
 *
 * Each message has pack, decode and peer_send_<message>, as in peer_cluster.h.
 */
#ifndef INSI_RAFT_PEER_SNAPSHOT_H
#define INSI_RAFT_PEER_SNAPSHOT_H

#include "procs/raft/peers/peer_message.h"
#include "procs/raft/snapshots/snapshot_store.h"

struct peer; /* peers.h */

#define PEER_SNAPSHOT_CHUNK_BYTES (1u << 20) /* the largest one that is accepted */

struct peer_snapshot_offer {
    uint64_t transfer;     /* a number that the sender chooses */
    uint64_t term;         /* the term in which the sender leads */
    struct slice manifest; /* snapshot_decode */
};
void peer_snapshot_offer_pack(struct pack *pack, const struct peer_snapshot_offer *offer);
int peer_snapshot_offer_decode(struct peer_snapshot_offer *offer, struct unpack *body);
int peer_send_snapshot_offer(struct peer *peer, const struct peer_snapshot_offer *offer);

struct peer_snapshot_chunk {
    uint64_t transfer;
    uint64_t position;
    struct slice bytes; /* not empty */
};
void peer_snapshot_chunk_pack(struct pack *pack, const struct peer_snapshot_chunk *chunk);
int peer_snapshot_chunk_decode(struct peer_snapshot_chunk *chunk, struct unpack *body);
int peer_send_snapshot_chunk(struct peer *peer, const struct peer_snapshot_chunk *chunk);

struct peer_snapshot_ack {
    uint64_t transfer;
    uint64_t position;
};
void peer_snapshot_ack_pack(struct pack *pack, const struct peer_snapshot_ack *ack);
int peer_snapshot_ack_decode(struct peer_snapshot_ack *ack, struct unpack *body);
int peer_send_snapshot_ack(struct peer *peer, const struct peer_snapshot_ack *ack);

struct peer_snapshot_abort {
    uint64_t transfer;
    uint64_t error;
};
void peer_snapshot_abort_pack(struct pack *pack, const struct peer_snapshot_abort *abort);
int peer_snapshot_abort_decode(struct peer_snapshot_abort *abort, struct unpack *body);
int peer_send_snapshot_abort(struct peer *peer, const struct peer_snapshot_abort *abort);

/* WANTED: no snapshot reaches the sender's log. It asks for one of this index or later. */
void peer_snapshot_wanted_pack(struct pack *pack, uint64_t index);
int peer_snapshot_wanted_decode(uint64_t *index, struct unpack *body);
int peer_send_snapshot_wanted(struct peer *peer, uint64_t index);

/* STATE_HASH: a follower reports a worker's hash at a checkpoint to the leader. STATE_DIFFERS: the
 * leader answers with the majority's hash, which is another one. */
struct peer_state_hash {
    enum proc worker;
    uint64_t index; /* a multiple of RAFT_CHECKPOINT */
    uint64_t hash;
};
void peer_state_hash_pack(struct pack *pack, const struct peer_state_hash *state);
int peer_state_hash_decode(struct peer_state_hash *state, struct unpack *body);
int peer_send_state_hash(struct peer *peer, const struct peer_state_hash *state);
int peer_send_state_differs(struct peer *peer, const struct peer_state_hash *state);

#endif
