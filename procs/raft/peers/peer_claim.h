/* peer_claim.h - decides which of two processes with a member's name this node talks to. Pure.
 *
 * The *holder* is the process that this node has accepted last under that name. Another one
 * *claims* the name when it connects or answers: the member after a restart or a move, a node with
 * a new disk, or a copy of the member's machine.
 *
 *   1. A process at an unexpected address waits until the member's known addresses were dialed in
 *      vain. So does every process while the holder is connected.
 *   2. If the member answers a dial that began after the claim, both run at once. That proves that
 *      a claimant with the member's raft id is a copy. It is refused as long as it runs.
 *   3. A copy that started while the member was down cannot be told from a move. So a process with
 *      the member's raft id and a better rank displaces the holder, which is then the copy.
 *   4. A holder without the member's raft id only waits to be let in, maybe for ever. That it
 *      answers keeps nobody out.
 */
#ifndef INSI_RAFT_PEER_CLAIM_H
#define INSI_RAFT_PEER_CLAIM_H

#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"

#define PEER_CLAIM_SILENCE_NS (3 * NS_PER_S) /* a process that runs is heard within this time */

/* Of the address that a process announces, in ascending order. */
enum peer_rank {
    PEER_RANK_OTHER,
    PEER_RANK_FIRST, /* the first one that this process has seen for the member in the log */
    PEER_RANK_CONFIGURED
};

struct peer_process {
    uint64_t start_id; /* 0: there is no holder yet */
    bool has_member_id;
    enum peer_rank rank;
};

struct peer_claim {
    struct peer_process claimant, holder;
    bool was_dialed;     /* the claimant answers this node's dial */
    bool is_expected;    /* it announces the address at which the member was last known */
    bool is_connected;   /* there is a connection to or from the holder */
    bool is_unreachable; /* all known addresses were dialed in vain */
    uint64_t heard_ns;   /* the holder's last frame */
};

struct peer_rival { /* the claimant that is being checked, or was refused; zeros: none */
    struct peer_process process;
    bool is_refuted;            /* the member has run beside it */
    uint64_t first_ns, last_ns; /* its claims */
};

enum peer_ruling {
    PEER_RULING_ACCEPT, /* it is the holder now */
    PEER_RULING_CHECK,  /* as WAIT; drop the connection to the holder, and dial again */
    PEER_RULING_WAIT,   /* disconnect it; it tries again */
    PEER_RULING_TAKEN,  /* it has another raft id than the member, which runs */
    PEER_RULING_COPY
};

/* For every HELLO and WELCOME under a member's name, also the holder's. */
enum peer_ruling peer_claim_judge(struct peer_rival *rival, const struct peer_claim *claim,
                                  uint64_t now_ns);

#endif
