/* link_stream.h - the connection of a link: an NNG byte stream over ipc://.
 *
 * One end listens at a socket file, for its owner only, and the other dials it. The owner asks for
 * one connection at a time. Other dialers wait in the kernel's queue until the listener asks again.
 * The listener recreates a socket file that has vanished.
 *
 * No function waits for the peer. NNG first tries a transfer in the caller's thread. Only if the
 * socket is full, or empty, do its own threads take over, and write to wake_fd when they are done.
 * They run no other code of ours.
 *
 * An operation that begins on a closed stream never ends, in NNG 1.5.2 as in 1.10. So only the
 * owner's thread begins operations, and link_stream_end closes and frees a stream in one step.
 */
#ifndef INSI_IPC_LINK_STREAM_H
#define INSI_IPC_LINK_STREAM_H

#include <stdatomic.h>
#include <sys/types.h>

#include <nng/nng.h>

#include "base/slice.h"

struct link_operation { /* NNG's threads run it; at most one at a time */
    nng_aio *aio;
    int wake_fd;
    bool is_under_way; /* begun, and its end not yet taken by the owner */
    atomic_bool is_done;
};

struct link_direction {
    void (*begin)(nng_stream *stream, nng_aio *aio);
    nng_aio *attempt; /* has no callback, so it ends in the thread that moved the bytes */
    struct link_operation pending;
};

struct link_stream {
    const char *url; /* the link's */
    bool listens;
    nng_stream_listener *listener;
    nng_stream_dialer *dialer;
    dev_t device; /* device of the listener's socket file */
    ino_t inode;
    struct link_operation connecting;
    nng_stream *connection; /* NULL: none */
    struct link_direction in, out;
};

/* Listens, or gets ready to dial. E_IO, logged. The url must outlive the stream. wake_fd: an
 * eventfd, which becomes readable when link_stream_take or a transfer should be called again. */
int link_stream_init(struct link_stream *stream, const char *url, bool listens, int wake_fd);
void link_stream_fini(struct link_stream *stream);

/* Requests a connection, unless a request is pending, and checks the socket file. */
void link_stream_ask(struct link_stream *stream);

/* Takes the connection that was asked for. False: there is none yet, or it failed, or it came from
 * another user's process, which is refused. */
bool link_stream_take(struct link_stream *stream);
bool link_stream_is_open(const struct link_stream *stream);

/* Each moves some of the bytes, and reports how many. E_PEER_DOWN: the connection is broken.
 * If *moved is 0, the transfer is pending, and NNG uses the bytes until the connection ends or a
 * later call reports a count. These calls must pass the same address, and no smaller length. */
int link_stream_send(struct link_stream *stream, struct slice bytes, size_t *moved);
int link_stream_receive(struct link_stream *stream, void *bytes, size_t len, size_t *moved);

/* Call this once for each connection, while the peer must be silent; it drops a byte otherwise.
 * NNG polls a socket with EPOLLONESHOT only after an operation has had to wait, and it ignores
 * EPOLLHUP. So without this call its polling thread spins from the end of the peer until
 * link_stream_end, however long the owner is busy. */
void link_stream_arm(const struct link_stream *stream);

void link_stream_end(struct link_stream *stream); /* nothing when there is no connection */

#endif
