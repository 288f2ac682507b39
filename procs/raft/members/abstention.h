/* abstention.h - when a process keeps out of an election, because its disk may be outdated. Pure.
 *
 *   1. A new process may have started from an image that reaches its min_log_end (records.h). So
 *      until it meets a leader, it helps to elect only the connected voter with the newest log.
 *      While a voter is missing, it first waits until every running peer has dialed it (rule 4).
 *      The newest voter may be unable to win, so both end after ABSTENTION_TIMEOUTS election
 *      timeouts.
 *   2. A process that a peer calls outdated gives up, and rejoins (rejoin/rejoin.h).
 *   3. But if its own log records it as the run, a leader has accepted it, and there are two
 *      histories. The peer's may be the wrong one, so the process keeps its data and its leader. It
 *      only helps to elect nobody, for as long as the peer insists.
 *   4. A node that has missed a move may talk to the retired machine, while the member waits with a
 *      newer log (peers/peer_claim.h). It then helps to elect no node whose log ends before that
 *      one. Time proves nothing here, so this lasts while both processes run, or until a leader
 *      brings the member's record.
 *
 * Abstaining is the same as losing messages, so it cannot harm Raft's safety.
 */
#ifndef INSI_RAFT_ABSTENTION_H
#define INSI_RAFT_ABSTENTION_H

#include "base/clock.h"
#include "procs/raft/wal/members.h"

#define ABSTENTION_TIMEOUTS 10
#define ABSTENTION_DIALED_NS (2 * NS_PER_S) /* a peer pauses for up to 1.5 s between its dials */

struct abstention {
    uint64_t new_until_ns, dialed_ns; /* rule 1 */
    uint64_t outdated_until_ns;       /* rule 3 */
};

struct abstention_member { /* what this node knows about another member */
    bool is_voter, is_up;
    struct wal_entry_id end;       /* the end of its holder's log, at the last handshake */
    struct wal_entry_id rival_end; /* peer_claim_newer_rival */
};

/* When the process begins to talk to its peers. */
void abstention_begin(struct abstention *abstention, uint64_t now_ns, uint64_t election_timeout_ns);
void abstention_note_leader(struct abstention *abstention);
/* A peer has called this process outdated. Returns whether it must give up. */
bool abstention_note_outdated(struct abstention *abstention, bool is_recorded, uint64_t now_ns);

/* Whether to keep a received message from the core. */
bool abstention_drops(const struct abstention *abstention, const struct raft *core,
                      const struct raft_message *message, const struct abstention_member *members,
                      uint32_t count, uint64_t now_ns);

#endif
