/* snapshot_recipients.h - decides which nodes this leader sends its newest snapshot to, and when
 * (docs/internals/snapshots.md). snapshot_send.h does one transfer.
 *
 * Two kinds of nodes get one: those that the core names, because the log no longer holds the
 * entries that they lack, and those that ask because none of their snapshots reaches the beginning
 * of their own log. At most SNAPSHOT_RECIPIENTS_AT_ONCE transfers run; other nodes wait. The core
 * asks again as soon as a failure is reported, so that happens only after a pause, which grows
 * with each failure in a row. All transfers end with the term in which this node leads.
 *
 * This module owns the transfers and the thread that reads the files. Everything in the options is
 * borrowed for life.
 */
#ifndef INSI_RAFT_SNAPSHOT_RECIPIENTS_H
#define INSI_RAFT_SNAPSHOT_RECIPIENTS_H

#include "procs/raft/members/group.h"
#include "procs/raft/peers/peers.h"
#include "procs/raft/snapshots/snapshot_send.h"
#include "procs/raft/snapshots/snapshots.h"

#define SNAPSHOT_RECIPIENTS_AT_ONCE 4

struct snapshot_recipients_options {
    const char *folder; /* the snapshot folder */
    const struct group *group;
    struct peers *peers;
    struct snapshots *snapshots;
    struct loop *loop;
    /* A transfer that the core asked for has ended. */
    void (*sent)(void *arg, uint64_t to, uint64_t index, bool ok);
    void *arg;
};

enum recipient_state {
    RECIPIENT_NONE,
    RECIPIENT_WAITS, /* waits for its turn */
    RECIPIENT_RUNS,
    RECIPIENT_ENDED /* the end is not yet reported to the core */
};

struct snapshot_recipient {
    struct snapshot_recipients *recipients;
    uint64_t to; /* raft id; RAFT_NONE: this entry is free */
    enum recipient_state state;
    bool for_core;     /* the core asked for the transfer, and gets its result */
    unsigned failures; /* consecutive failures */
    struct snapshot_send *send;
    uint64_t index, due_ns;
    int error;
};

struct snapshot_recipients {
    struct snapshot_recipients_options options;
    struct helper *helper; /* reads the files; created when it is first needed */
    struct snapshot_recipient list[RAFT_MEMBERS_MAX];
    struct loop_timer timer;
    uint64_t last;  /* number of the last transfer */
    uint64_t term;  /* term of all transfers; 0: this node does not lead */
    uint64_t bytes; /* sent, since the start */
};

void snapshot_recipients_init(struct snapshot_recipients *recipients,
                              const struct snapshot_recipients_options *options);
/* Waits until the helper is done. */
void snapshot_recipients_close(struct snapshot_recipients *recipients);

/* Sends the newest snapshot to this node. for_core: the hook `sent` is called when that has
 * ended. */
void snapshot_recipients_add(struct snapshot_recipients *recipients, uint64_t id, bool for_core);
/* There is a newer snapshot. */
void snapshot_recipients_on_newest(struct snapshot_recipients *recipients);
/* In each turn, before messages leave: continues transfers whose connection's buffer was full. */
void snapshot_recipients_resume(struct snapshot_recipients *recipients);

/* Messages of other nodes. WANTED asks for a snapshot of this index or later.
 * E_INVALID: the ACK names a position that was not sent. */
void snapshot_recipients_on_wanted(struct snapshot_recipients *recipients, uint64_t from,
                                   uint64_t index);
int snapshot_recipients_on_ack(struct snapshot_recipients *recipients, uint64_t from,
                               const struct peer_snapshot_ack *ack);
void snapshot_recipients_on_abort(struct snapshot_recipients *recipients, uint64_t from,
                                  const struct peer_snapshot_abort *abort);
void snapshot_recipients_on_peer_gone(struct snapshot_recipients *recipients, uint64_t id);

#endif
