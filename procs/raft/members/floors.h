/* floors.h - what the leader records about each member, so that a stale disk cannot pass for it
 * (peers/peer_claim.h). Pure.
 *
 *   1. A member's *run* is the last process that has followed a leader under its name.
 *   2. Its *floor* is a committed entry that it has acknowledged. An intact disk always has that
 *      entry, so only the run itself can have started with a log that ends before it.
 *   3. The leader raises the floor above the log with which the run has started, and above that of
 *      a second process. So after a restart or a move, every earlier image of the disk is stale.
 *   4. It also raises the floor to the last command that was committed one to two ages ago. So an
 *      image of a running member becomes stale, too.
 *   5. It raises the floor no further. Images of all members from about the same time must accept
 *      each other, and an idle cluster must write nothing.
 */
#ifndef INSI_RAFT_FLOORS_H
#define INSI_RAFT_FLOORS_H

#include "base/clock.h"
#include "procs/raft/wal/members.h"

#define FLOORS_AGE_NS (60 * NS_PER_S)

struct floors {             /* zeros at first. Every node keeps it, because it may lead later */
    uint64_t command_index; /* of the last command in the log */
    struct wal_entry_id sampled, aged; /* committed at the last sample, and at the one before */
    uint64_t due_ns;                   /* of the next sample */
};

struct floors_process { /* the leader itself, or a process that has accepted one of its APPENDs */
    uint64_t start_id;
    struct wal_entry_id start;         /* the end of its log when it started */
    struct wal_entry_id waiting_start; /* the same of a second process; zeros: none */
    uint64_t match_index;              /* what the member has acknowledged in this term */
};

/* For each entry that is loaded or appended. An installed snapshot counts as a command. */
void floors_note_entry(struct floors *floors, uint64_t index, bool is_command);
/* About once a second. */
void floors_tick(struct floors *floors, const struct raft *core, uint64_t now_ns, uint64_t age_ns);

/* At the leader: updates the record. Returns whether to append a config entry. That may be needed
 * for an unchanged record, too: an idle log has no entry yet that could be the next floor. */
bool floors_renew(const struct floors *floors, const struct raft *core,
                  const struct floors_process *process, struct member_record *record);

/* Whether the disk has a committed entry of the current leader. It then has every floor, so a
 * process that starts from it needs no accepted loss. */
bool floors_has_caught_up(const struct raft *core, uint64_t leader, uint64_t term);

struct wal_entry_id floors_log_end(const struct raft *core);

#endif
