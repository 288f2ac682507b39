/* link.h - one link: the connection between two processes of a node.
 *
 * A link carries messages of ipc/msg.h in batches: everything queued in one turn of the loop leaves
 * as one batch at the end of the turn (link_flush), never on a timer. Batches travel on an NNG
 * stream over ipc://. A doorbell announces them, so a hop wakes the receiver's loop and no other
 * thread.
 *
 * A link notices at once when its peer ends, and dials again every 10 to 250 ms. Both sides then
 * send a hello (protocol version, process, index, node, start id), and a valid hello brings the
 * link up. If a hello does not match, both sides log it once and close the connection.
 *
 * Messages in flight are lost when a peer dies: always the last ones, never some in the middle.
 * Users repeat their requests in on_up. To keep that true, a message that does not decode ends the
 * connection for a second.
 *
 * Every callback below runs in the owner's loop, from link_drain. A link has one peer: an extra
 * dialer waits until that one has ended. Bounds: LINK_QUEUE_BYTES not yet sent, then link_begin
 * refuses (E_BUSY); LIMIT_MESSAGE_BYTES per batch received.
 */
#ifndef INSI_IPC_LINK_H
#define INSI_IPC_LINK_H

#include <stdint.h>

#include "base/model/proc.h"
#include "ipc/hello.h"
#include "ipc/loop.h"
#include "ipc/msg.h"
#include "ipc/pack.h"

#define LINK_QUEUE_BYTES (128u << 20)

struct link;

struct link_peer {
    enum proc proc;
    unsigned index;
    uint64_t start_id; /* random per start: distinguishes a restarted peer from the old one */
};

/* The handlers may queue messages on any link. None may close this link. */
struct link_handlers {
    void (*on_up)(void *arg, const struct link_peer *peer);
    void (*on_down)(void *arg);
    /* body: the message's elements after the type; the handler must consume it to its end. The link
     * checks: a message that does not decode is logged with type and peer, and the link goes down.
     * Bytes are borrowed until the handler returns. */
    void (*on_message)(void *arg, enum msg type, struct unpack *body);
    /* the last message of one received batch was handled (may be NULL) */
    void (*on_batch_end)(void *arg);
};

struct link_options {
    const char *run_dir;
    const char *node;     /* must be equal on both sides */
    enum proc self, peer; /* the one that comes first in PROC_LIST listens */
    unsigned self_index, peer_index;
    uint64_t start_id; /* identifies this run of the process */
    struct link_handlers handlers;
    void *arg;
};

/* Starts listening or dialing; returns at once. E_IO, E_TOO_LARGE (socket path). */
int link_open(struct link **out, const struct link_options *options);

/* Sends nothing more and calls no handler; queued messages are lost. Detaches from its loop, which
 * must still exist. Not from within this link's handlers, nor from a runner. */
void link_close(struct link **link);

int link_fd(const struct link *link); /* readable when link_drain has something to do */
void link_drain(struct link *link);

bool link_is_up(const struct link *link);
/* Bytes that the kernel has not taken yet. No handler reports that they have become fewer. */
size_t link_queued_bytes(const struct link *link);

/* link_begin starts one message. Write its elements to the pack, then call link_end. link_begin
 * returns E_PEER_DOWN or E_BUSY, link_end E_TOO_LARGE, which it logs. After an error nothing is
 * queued. */
int link_begin(struct link *link, enum msg type, struct pack **pack);
int link_end(struct link *link);

/* Sends this turn's batch. If the previous one is not yet sent, this one waits and keeps
 * growing. */
void link_flush(struct link *link);

/* Whether the kernel has taken everything that was queued. Poll it before a planned exit. */
bool link_is_idle(const struct link *link);

/* Makes a loop (loop.h) drain the link, and flush it after each turn. */
int link_attach(struct link *link, struct loop *loop);

#endif
