/* peer_frame.h - the bytes that travel between the raft processes of two nodes
 * (docs/internals/peers.md).
 *
 * A connection has one direction: the node that dialed sends messages. The node that listens
 * answers only once.
 *
 *     1. listener -> dialer   a greeting: version, level, and a new nonce for this connection
 *     2. dialer -> listener   frame 1: HELLO, with a nonce of the dialer; LOG
 *     3. listener -> dialer   frame 1: WELCOME; LOG
 *     4. dialer -> listener   frames 2, 3, 4, ...: messages
 *
 * A frame contains the receiver's nonce, its number and its direction, and ends with a MAC of all
 * of it. So a recorded frame is not valid on another connection, at another position, or in the
 * other direction. The receiver uses nothing of a frame before it has verified the MAC. All numbers
 * are little-endian. Pure.
 */
#ifndef INSI_RAFT_PEER_FRAME_H
#define INSI_RAFT_PEER_FRAME_H

#include "base/buf.h"
#include "base/hash.h"
#include "procs/raft/wal/wal_format.h"

#define PEER_VERSION 1
#define PEER_VERSION_GMAC 2 /* the version of a frame that has a GMAC instead of an HMAC */
#define PEER_GROUP 0        /* one Raft group per cluster today */
#define PEER_NONCE_BYTES 16
#define PEER_GREETING_BYTES 32
#define PEER_LENGTH_BYTES 8 /* the number of bytes that follow, and its CRC32C */
#define PEER_HEAD_BYTES 72  /* the head follows the length */
#define PEER_BEFORE_BYTES (PEER_LENGTH_BYTES + PEER_HEAD_BYTES)
#define PEER_FRAME_MIN (PEER_HEAD_BYTES + SHA256_BYTES)

enum peer_direction { PEER_SPOKEN = 1, PEER_ANSWERED = 2 };

struct peer_head {
    enum peer_direction direction;
    uint8_t cluster[WAL_CLUSTER_BYTES]; /* the sender's; zeros: none yet */
    uint64_t sender;                    /* raft ids; receiver 0: not known yet */
    uint64_t receiver;
    uint8_t nonce[PEER_NONCE_BYTES]; /* the receiver's */
    uint64_t number;                 /* 1, 2, 3, ... */
    uint32_t level;                  /* the highest that the sender knows (base/version.h) */
    /* A GMAC is safe only if no other frame has this head. So set this only after WELCOME, which
     * proves that the listener's nonce is fresh: anybody can replay a greeting. */
    bool has_gmac;
};

/* The key that authenticates all frames of a cluster. The caller frees it. */
struct hash_key *peer_frame_key(const char *instance_secret);

/* level: the highest that the listener knows. Releases before 0.9.0 send 0. It is not authentic, so
 * it can only make the dialer give up. */
void peer_encode_greeting(uint8_t out[PEER_GREETING_BYTES], const uint8_t nonce[PEER_NONCE_BYTES],
                          uint32_t level);
/* E_INVALID: not a greeting. E_VERSION: it has another version, which is in *version. */
int peer_decode_greeting(const uint8_t bytes[PEER_GREETING_BYTES], uint8_t nonce[PEER_NONCE_BYTES],
                         uint32_t *version, uint32_t *level);

/* A frame is built in place: begin reserves the head, then messages follow, then seal. */
void peer_frame_begin(struct buf *out); /* out is empty */
void peer_frame_seal(struct buf *out, struct hash_key *key, const struct peer_head *head);

/* Reads the length in front of a frame. E_INVALID: it is damaged, or too large. The length has a
 * checksum of its own: a receiver that trusted a damaged one would wait for the rest for ever. */
int peer_frame_length(const uint8_t bytes[PEER_LENGTH_BYTES], uint32_t *out);

/* frame: without its length. E_TRUNCATED, E_VERSION (of protocol or group), E_DENIED: it was not
 * made with this key. The messages are borrowed from the frame. */
int peer_frame_open(struct slice frame, struct hash_key *key, struct peer_head *head,
                    struct slice *messages);

#endif
