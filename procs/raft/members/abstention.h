/* abstention.h - when a process keeps out of an election, because its disk may be outdated. Pure.
 *
 *   1. A new process may have started from an image that is newer than its floor (floors.h). So
 *      until it meets a leader, it helps to elect only the connected voter with the newest log.
 *      That voter may be unable to win, so this ends after ABSTENTION_TIMEOUTS election timeouts.
 *   2. A process that a peer calls stale gives up, and rejoins (recovery/rejoin.h).
 *   3. But if its own log records it as the run, a leader has accepted it, and there are two
 *      histories. The peer's may be the wrong one, so the process keeps its data and its leader. It
 *      only helps to elect nobody, for as long as the peer insists.
 *
 * Abstaining is the same as losing messages, so it cannot harm Raft's safety.
 */
#ifndef INSI_RAFT_ABSTENTION_H
#define INSI_RAFT_ABSTENTION_H

#include "procs/raft/wal/members.h"

#define ABSTENTION_TIMEOUTS 10

struct abstention {
    uint64_t new_until_ns;   /* rule 1 */
    uint64_t stale_until_ns; /* rule 3 */
};

/* When the process begins to talk to its peers. */
void abstention_begin(struct abstention *abstention, uint64_t now_ns, uint64_t election_timeout_ns);
void abstention_note_leader(struct abstention *abstention);
/* A peer has called this process stale. Returns whether it must give up. */
bool abstention_note_stale(struct abstention *abstention, bool is_recorded, uint64_t now_ns);

/* Whether to keep a received message from the core. newest: the end of the newest log among the
 * connected voters. */
bool abstention_drops(const struct abstention *abstention, const struct raft *core,
                      const struct raft_message *message, struct wal_entry_id newest,
                      uint64_t now_ns);

#endif
