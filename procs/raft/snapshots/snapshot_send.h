/* snapshot_send.h - sends one snapshot to one other node. peer_snapshot.h has the messages.
 *
 * The files are opened at the beginning, so they can be sent even if their folder is removed. A
 * helper's thread reads them. At most one chunk waits until the connection accepts it.
 *
 * A window limits the bytes that were sent but that the receiver has not written yet. Heartbeats
 * queue after them on the same connection and must not wait for long, so the window grows and
 * shrinks with the time that a chunk queues: the time of its answer, less that of the quickest one.
 * So a transfer uses most of a fast network and disk, also a distant one, and little of a slow one.
 * procs/gateway/cluster/window.h would let that time double, which is too much for heartbeats on a
 * narrow link.
 */
#ifndef INSI_RAFT_SNAPSHOT_SEND_H
#define INSI_RAFT_SNAPSHOT_SEND_H

#include "ipc/helper.h"
#include "procs/raft/snapshots/peer_snapshot.h"

#define SNAPSHOT_SEND_CHUNK_BYTES (256u << 10)
#define SNAPSHOT_SEND_WINDOW_MIN (1u << 20)
#define SNAPSHOT_SEND_WINDOW_MAX (8u << 20)
#define SNAPSHOT_SEND_SOON_MS 50        /* a chunk queued less: the window grows */
#define SNAPSHOT_SEND_LATE_MS 200       /* a chunk queued longer: the window shrinks */
#define SNAPSHOT_SEND_OFFER_MS 1000     /* until the first repeat of an unanswered OFFER */
#define SNAPSHOT_SEND_SILENCE_MS 10000  /* the receiver sends an ACK each second ... */
#define SNAPSHOT_SEND_TIMEOUT_MS 600000 /* ... after it has checksummed what it already has */

struct snapshot_send_hooks {
    /* Messages to the receiver. 0, E_PEER_DOWN, or E_BUSY: snapshot_send_resume repeats the
     * message. */
    int (*offer)(void *arg, const struct peer_snapshot_offer *offer);
    int (*chunk)(void *arg, const struct peer_snapshot_chunk *chunk);
    int (*abort)(void *arg, const struct peer_snapshot_abort *abort);
    /* Called once. 0: the snapshot is in place at the receiver. E_CORRUPT: a file is unreadable
     * here, or does not match the manifest there. E_STORAGE_FULL, E_BUSY and others come from the
     * receiver. E_TIMEOUT and E_PEER_DOWN are this node's. Never called from within
     * snapshot_send_new or _cancel. */
    void (*ended)(void *arg, int error);
    void *arg;
};

struct snapshot_send_options {
    const char *folder;              /* the string must outlive the transfer */
    const struct snapshot *snapshot; /* copied */
    uint64_t transfer, term;
    struct loop *loop;
    struct helper *helper; /* may be shared */
    struct snapshot_send_hooks hooks;
};

struct snapshot_send;

struct snapshot_send *snapshot_send_new(const struct snapshot_send_options *options);
/* To be called after ended, or instead of it. No hook is called any more. Memory that a job still
 * needs is freed when the job is done. */
void snapshot_send_cancel(struct snapshot_send **send);
/* Like snapshot_send_cancel, after the helper was freed, when no job will be completed. */
void snapshot_send_free(struct snapshot_send **send);

/* At the end of a turn: continues if the connection's buffer was full. */
void snapshot_send_resume(struct snapshot_send *send);

/* Messages of the receiver. Those of other transfers are ignored. E_INVALID: the message is
 * impossible. */
int snapshot_send_on_ack(struct snapshot_send *send, const struct peer_snapshot_ack *ack);
void snapshot_send_on_abort(struct snapshot_send *send, const struct peer_snapshot_abort *abort);
void snapshot_send_on_peer_gone(struct snapshot_send *send);

uint64_t snapshot_send_index(const struct snapshot_send *send);

#endif
