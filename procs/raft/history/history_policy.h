/* history_policy.h - decides what the history keeps (history.h). Pure.
 *
 * The history reaches back to its oldest *whole* snapshot, and can only be trimmed up to the next
 * one. So it takes a whole one for each quarter of its bounds, and loses about a quarter at a time.
 * When only the node's newest snapshot is left, all its files are the node's own, and cost nothing.
 */
#ifndef INSI_RAFT_HISTORY_POLICY_H
#define INSI_RAFT_HISTORY_POLICY_H

#include <stdint.h>

struct history_facts {
    uint64_t max_age_ms, max_bytes; /* the settings */
    uint64_t bytes;                 /* size of the history's folder */
    uint64_t free_bytes;            /* free space on the disk */
    uint64_t reserve_bytes;         /* disk_guard_reserve */
    uint64_t snapshot_bytes;        /* the size of a snapshot of the node */
    uint64_t needed_bytes;          /* what else the guard keeps free (disk_needs.next_bytes) */
    unsigned whole_count;
    /* The ages are 0 while cluster time is unknown. */
    uint64_t second_age_ms; /* age of the whole snapshot after the oldest */
    uint64_t newest_age_ms; /* age of the newest whole snapshot */
    uint64_t log_bytes;     /* log written since the newest whole snapshot */
    bool has_candidate;     /* the node's newest snapshot is newer than that */
    uint64_t candidate_age_ms;
};

enum history_step {
    HISTORY_KEEP,
    HISTORY_TAKE_CANDIDATE, /* as a whole snapshot */
    HISTORY_DROP_OLDEST,    /* the whole snapshot, and the log up to the next */
};

enum history_step history_policy_step(const struct history_facts *facts);

/* Whether the disk has space for a history: it is not trimmed for space, and may begin. */
bool history_policy_has_space(const struct history_facts *facts);
/* Whether the node is about to refuse writes, so that there is no time for trimming. */
bool history_policy_is_urgent(const struct history_facts *facts);

#endif
