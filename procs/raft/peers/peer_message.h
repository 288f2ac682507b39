/* peer_message.h - the messages between the raft processes of the nodes, and how they are encoded:
 * the list of all messages, those that begin a connection, and the core's.
 *
 * A message is a msgpack array [number, elements...]. It is stored with its length in an
 * authenticated frame (peer_frame.h). Each message is defined once for both directions
 * (ipc/fields.h), in a file for its subject (peer_append.h, peer_cluster.h,
 * snapshots/peer_snapshot.h). Decoders are strict (ipc/pack.h), and their results are borrowed from
 * the frame. The sender, its cluster and its addresses are known from the connection, so no message
 * repeats them. Any change here needs a higher PEER_VERSION.
 */
#ifndef INSI_RAFT_PEER_MESSAGE_H
#define INSI_RAFT_PEER_MESSAGE_H

#include "ipc/fields.h"
#include "procs/raft/peers/peer_claim.h"
#include "procs/raft/peers/peer_frame.h"
#include "procs/raft/wal/members.h"

/* X(name, number, elements, who). ANYBODY: also from a node that belongs to no cluster or to
 * another one. MEMBER: only from a node of this node's cluster. 22 and 51 are retired. */
#define PEER_MESSAGE_LIST(X)                                                                       \
    X(HELLO, 1, 5, ANYBODY)                                                                        \
    X(WELCOME, 2, 4, ANYBODY)                                                                      \
    X(LOG, 3, 5, ANYBODY) /* after each of those two */                                            \
    X(VOTE, 10, 8, MEMBER)                                                                         \
    X(VOTE_REPLY, 11, 4, MEMBER)                                                                   \
    X(APPEND, 12, 10, MEMBER)                                                                      \
    X(APPEND_REPLY, 13, 9, MEMBER)                                                                 \
    X(TIMEOUT_NOW, 14, 2, MEMBER)                                                                  \
    X(READ, 15, 2, MEMBER)                                                                         \
    X(READ_REPLY, 16, 3, MEMBER)                                                                   \
    X(FORWARD, 20, 2, MEMBER)                                                                      \
    X(FORWARD_REFUSED, 21, 3, MEMBER)                                                              \
    X(FORWARD_AGAIN, 23, 0, MEMBER)                                                                \
    X(SPACE, 24, 1, MEMBER)                                                                        \
    X(LIMITS, 25, 1, MEMBER)                                                                       \
    X(DELAY, 26, 1, MEMBER)                                                                        \
    X(CONFLICT, 27, 1, MEMBER)                                                                     \
    X(RIVAL, 28, 2, MEMBER)                                                                        \
    X(JOIN, 30, 1, ANYBODY)                                                                        \
    X(JOIN_ANSWER, 31, 4, ANYBODY)                                                                 \
    X(INVITE, 32, 0, ANYBODY)                                                                      \
    X(INVITE_ANSWER, 33, 1, ANYBODY)                                                               \
    X(ROOT_SCOPE, 34, 1, ANYBODY)                                                                  \
    X(STATUS_ASK, 40, 1, MEMBER)                                                                   \
    X(STATUS_ANSWER, 41, 4, MEMBER)                                                                \
    X(CHANGE, 42, 4, MEMBER)                                                                       \
    X(CHANGE_ANSWER, 43, 3, MEMBER)                                                                \
    X(RELEASE, 44, 1, ANYBODY)                                                                     \
    X(FIGURES, 45, 1, MEMBER)                                                                      \
    X(CLOCK_ASK, 50, 1, MEMBER)                                                                    \
    X(TIME, 52, 4, MEMBER)                                                                         \
    X(SNAPSHOT_OFFER, 60, 3, MEMBER)                                                               \
    X(SNAPSHOT_CHUNK, 61, 3, MEMBER)                                                               \
    X(SNAPSHOT_ACK, 62, 2, MEMBER)                                                                 \
    X(SNAPSHOT_ABORT, 63, 2, MEMBER)                                                               \
    X(SNAPSHOT_WANTED, 64, 1, MEMBER)                                                              \
    X(STATE_HASH, 65, 3, MEMBER)                                                                   \
    X(STATE_DIFFERS, 66, 3, MEMBER)

enum peer_message {
#define X(name, number, elements, who) PEER_##name = (number),
    PEER_MESSAGE_LIST(X)
#undef X
};

const char *peer_message_name(int number);    /* "APPEND"; "?" for an unknown number */
int peer_message_elements(int number);        /* -1 for an unknown number */
bool peer_message_is_for_members(int number); /* whether the list has MEMBER */

/* In a frame, each message is a msgpack bin. Appends its beginning. Then pack its elements, and end
 * it. begin: out->len before the call. */
void peer_message_begin(struct buf *out, struct pack *pack, enum peer_message number);
void peer_message_end(struct buf *out, size_t begin);

/* ---- connections ---- */

struct peer_hello { /* also WELCOME, without the nonce */
    uint8_t nonce[PEER_NONCE_BYTES];
    uint64_t start_id; /* start id of the sender's process */
    /* The node's name in the configuration; not empty, no NUL. */
    struct slice name;
    struct slice raft_address, http_address; /* "host:port" for other nodes */
    struct peer_log log;                     /* the content of the LOG that follows */
};
void peer_hello_pack(struct pack *pack, const struct peer_hello *hello);
int peer_hello_decode(struct peer_hello *hello, struct unpack *body);
void peer_welcome_pack(struct pack *pack, const struct peer_hello *hello);
int peer_welcome_decode(struct peer_hello *hello, struct unpack *body);
void peer_log_pack(struct pack *pack, const struct peer_log *log);
int peer_log_decode(struct peer_log *log, struct unpack *body);
/* The messages of a first frame: HELLO or WELCOME, and LOG. E_INVALID, or another error of
 * decoding. */
void peer_hello_append(struct buf *out, const struct peer_hello *hello, enum peer_message number);
int peer_hello_open(struct peer_hello *hello, struct slice messages, enum peer_message number);

/* ---- the core's messages (core/raft.h), except APPEND (peer_append.h) ---- */

/* The number that stands for this kind in messages. */
enum peer_message peer_raft_number(enum raft_message_kind kind);
void peer_raft_pack(struct pack *pack, const struct raft_message *message);
/* number: one of those that peer_raft_number returns. */
int peer_raft_decode(struct raft_message *message, enum peer_message number, struct unpack *body);

#endif
