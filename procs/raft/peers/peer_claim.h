/* peer_claim.h - decides which of the processes with a member's name this node talks to. Pure.
 *
 * The *holder* is the process that this node has accepted last under that name. Another one
 * *claims* the name when it connects or answers: the member after a restart or a move, a node with
 * a new disk, or a copy of the member's machine. An address says nothing about a disk, so the
 * member's record in the log (members/records.h) comes first.
 *
 *   1. The recorded run is accepted. Any other process with the member's raft id is *outdated* if
 *      its log ended before min_log_end at its start, unless the operator has accepted that loss.
 *      The acceptance ends when the process has caught up, which counts as its start from then on.
 *   2. A process that asks to rejoin may be outdated. It is heard only at the member's *home*,
 *      the address in the log. Elsewhere it neither holds the name, nor gets a new raft id.
 *   3. A process at an unexpected address waits until the member's known addresses were dialed in
 *      vain. So does every process while the holder is connected.
 *   4. If the member answers a dial that began after the claim, both run at once. That refutes the
 *      claimant. It stays refused as long as it runs, unless its log is the newer one.
 *   5. A holder that cannot be the member only waits to be let in, maybe for ever. It keeps nobody
 *      out. If it is not at home, a node that leads or seeks a leader also keeps dialing there: the
 *      member may hold a copy of this node, and then does not dial either.
 *   6. A process with another raft id may be the member's successor. A node without a leader
 *      accepts it, and any other learns of a successor from the log. Only a node that is sure of
 *      the members refuses it for good.
 *   7. A node that joins knows no members yet. It accepts any process, but keeps one that takes
 *      part against one that may only wait. Otherwise a waiting copy of the leader would keep it
 *      from catching up.
 *   8. A process that has to wait may still be the member: this node may have missed its move, and
 *      hold the retired machine. So if it has a newer log than the holder, elections heed that log
 *      (members/abstention.h).
 *   9. A machine that is reverted with its memory is still the run, but its log may now end before
 *      min_log_end. Until it has caught up, only a leader hears it. An intact run passes at its
 *      next handshake, because its log has min_log_end before any node records that.
 *
 * Rules 3 and 4 follow one claimant at a time, the *rival*:
 *
 *     NONE ──it has to wait──► CHECKING ──the member answers a dial──► REFUTED
 *      ▲  (peer_claim_check)      │           (peer_claim_accept)         │
 *      └──────────────────────────┴──it is accepted (peer_claim_accept)───┘
 *
 * After PEER_CLAIM_SILENCE_NS without a claim of the rival, another one may begin at CHECKING.
 */
#ifndef INSI_RAFT_PEER_CLAIM_H
#define INSI_RAFT_PEER_CLAIM_H

#include <stdint.h>

#include "base/clock.h"
#include "procs/raft/wal/members.h"

#define PEER_CLAIM_SILENCE_NS (3 * NS_PER_S) /* a process that runs is heard within this time */

enum peer_intent {
    PEER_INTENT_NONE, /* there is no process; no node sends this */
    PEER_INTENT_TAKE_PART,
    PEER_INTENT_ACCEPT_LOSS, /* it takes part, although its log may lack acknowledged entries */
    PEER_INTENT_REJOIN       /* it opens no log (rejoin/rejoin.h) */
};
#define PEER_INTENTS 4

struct peer_log { /* what a process reports when it connects or answers; zeros: nothing */
    enum peer_intent intent;
    struct wal_entry_id start, end; /* the end of its log when it started, and now */
};

struct peer_process {
    uint64_t start_id; /* 0: there is no holder yet */
    uint64_t raft_id;
    struct peer_log log;
};

struct peer_rival {
    enum { PEER_RIVAL_NONE, PEER_RIVAL_CHECKING, PEER_RIVAL_REFUTED } state;
    struct peer_process process;
    struct wal_entry_id member_end; /* REFUTED: the end of the member's log when it answered */
    uint64_t first_ns, last_ns;     /* times of the rival's first and last claim */
};

struct peer_seat { /* what a node knows about a name; zeros at first */
    /* The caller copies these from the newest config. */
    uint64_t member_id; /* 0: the config lacks this name */
    struct member_record record;

    struct peer_rival rival;
    uint64_t home_start_id; /* the last process that was met at home */
    /* The start of the last process that had to wait. The leader makes that one outdated. */
    struct wal_entry_id waiting_start;
    struct wal_entry_id waiting_end; /* the end of the newest log among the processes that wait */
    uint64_t waiting_ns;             /* the last claim with that log */
    uint64_t reverted_ns;            /* the first refusal by rule 9; 0: none since the run passed */
};

struct peer_claim {
    struct peer_process claimant, holder;
    bool was_dialed;     /* the claimant answers this node's dial */
    bool is_at_home;     /* it announces that address, or answers there */
    bool is_at_holder;   /* it announces the same address as the holder */
    bool is_connected;   /* there is a connection to or from the holder */
    bool is_unreachable; /* all known addresses were dialed in vain */
    bool has_leader;     /* this node leads or follows */
    bool is_committed;   /* the newest config */
    bool is_for_leader;  /* this node leads */
    uint64_t heard_ns;   /* the holder's last frame */
};

enum peer_ruling {
    PEER_RULING_ACCEPT,    /* it is the holder now */
    PEER_RULING_CHECK,     /* as WAIT; drop the connection to the holder, and dial again */
    PEER_RULING_WAIT,      /* disconnect it; it tries again */
    PEER_RULING_TAKEN,     /* it has another raft id than the member, which runs */
    PEER_RULING_SECOND,    /* it has the same raft id (rule 4) */
    PEER_RULING_ELSEWHERE, /* rule 2 */
    PEER_RULING_REVERTED,  /* rule 9, for too long to blame a slow handshake; it tries again */
    PEER_RULING_OUTDATED   /* rule 1 */
};

/* For every HELLO and WELCOME under a name, also the holder's. */
enum peer_ruling peer_claim_judge(struct peer_seat *seat, const struct peer_claim *claim,
                                  uint64_t now_ns);
/* Rule 1. After each change of the record, the caller disconnects a holder that is outdated. */
bool peer_claim_is_outdated(const struct peer_seat *seat, const struct peer_process *process);
/* Rule 5. */
bool peer_claim_may_be_member(const struct peer_seat *seat, const struct peer_process *process);
/* Rule 8: the end of that process's log. Zeros: no such process has claimed the name lately. */
struct wal_entry_id peer_claim_newer_rival(const struct peer_seat *seat,
                                           const struct peer_process *holder, uint64_t now_ns);
/* Whether the WELCOME calls the claimant a copy. A process that takes part gives up on that, so
 * being second is not enough: it may be the better one of the two. */
bool peer_claim_calls_copy(enum peer_ruling ruling, const struct peer_log *claimant);

#endif
