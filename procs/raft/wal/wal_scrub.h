/* wal_scrub.h - finds damage in a log that is in use, before a start has to refuse it.
 *
 * A segment is never repaired. The writer leaves it, and the owner cuts the log past it.
 */
#ifndef INSI_RAFT_WAL_SCRUB_H
#define INSI_RAFT_WAL_SCRUB_H

#include "procs/raft/wal/wal.h"

struct wal_end { /* the end of what is durable */
    uint64_t sequence, next_batch;
};

struct wal_scrub {
    const char *folder;
    uint64_t first_sequence;
    struct wal_end end;
    uint64_t damaged_sequence; /* the last segment that is damaged or missing; 0: none */
    unsigned rewritten;        /* number of small files that were rewritten */
    int error;
};

void wal_scrub_begin(struct wal_scrub *scrub, struct wal *wal);
/* For any thread: reads the segments from the device, with pauses, and waits for a read error to
 * pass. The log may change meanwhile. */
void wal_scrub_run(struct wal_scrub *scrub);
/* Notes a damaged segment, and rewrites identity and floor if they are damaged. E_IO, logged: the
 * scrub is incomplete. */
[[nodiscard]] int wal_scrub_end(struct wal_scrub *scrub, struct wal *wal);

/* Whether the log has a damaged segment. A wal_cut at *index or later removes it. That index is
 * UINT64_MAX until the writer has left the segment. */
bool wal_find_damage(struct wal *wal, uint64_t *index);

#endif
