/* records.h - what the leader records about each member, so that an outdated disk cannot pass for
 * it (peers/peer_claim.h). Pure.
 *
 *   1. A member's *run* is the last process that has followed a leader under its name.
 *   2. Its *min_log_end* is a committed entry that it has acknowledged. An intact disk always has
 *      that entry, so only the run itself can have started with a log that ends before it.
 *   3. The leader raises min_log_end above the log that the run started with, and above that of
 *      a second process. So after a restart or a move, every earlier image of the disk is outdated.
 *   4. It also raises min_log_end to the last command that was committed one to two ages ago. So an
 *      image of a running member becomes outdated, too.
 *   5. It raises min_log_end no further. Images of all members from about the same time must accept
 *      each other, and an idle cluster must write nothing.
 */
#ifndef INSI_RAFT_RECORDS_H
#define INSI_RAFT_RECORDS_H

#include "base/clock.h"
#include "procs/raft/wal/members.h"

#define RECORDS_AGE_NS (60 * NS_PER_S)

struct records {            /* zeros at first. Every node keeps it, because it may lead later */
    uint64_t command_index; /* index of the last command in the log */
    struct wal_entry_id sampled, aged; /* committed at the last sample, and at the one before */
    uint64_t due_ns;                   /* when the next sample is due */
};

struct records_process { /* the leader itself, or a process that has accepted one of its APPENDs */
    uint64_t start_id;
    struct wal_entry_id start;         /* the end of its log when it started */
    struct wal_entry_id waiting_start; /* the same of a second process; zeros: none */
    uint64_t match_index;              /* what the member has acknowledged in this term */
};

/* For each entry that is loaded or appended. An installed snapshot counts as a command. */
void records_note_entry(struct records *records, uint64_t index, bool is_command);
/* About once a second. */
void records_tick(struct records *records, const struct raft *core, uint64_t now_ns,
                  uint64_t age_ns);

/* At the leader: updates the record. Returns whether to append a config entry. That may be needed
 * for an unchanged record, too: an idle log has no entry yet that could be the next min_log_end. */
bool records_renew(const struct records *records, const struct raft *core,
                   const struct records_process *process, struct member_record *record);

/* Whether the disk has a committed entry of the current leader. It then has every min_log_end, so a
 * process that starts from it needs no accepted loss. */
bool records_has_caught_up(const struct raft *core, uint64_t leader, uint64_t term);

struct wal_entry_id records_log_end(const struct raft *core);

#endif
