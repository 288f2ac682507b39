/* wal_recover.h - recovers the log's state from its files (rules and reasons:
 * docs/internals/log.md).
 *
 *   1. Batches are numbered through all segments, and none is acknowledged before all earlier ones
 *      are synced. Only the first batch of a segment is written earlier than that, before the seal.
 *      So if anything else that is valid follows a bad batch, or if a later segment has a name, the
 *      bad batch was durable once and may have been acknowledged. That is corruption, and nothing
 *      is changed. Otherwise the batch was never acknowledged. It is a torn tail, and is
 *      overwritten with zeros.
 *   2. A segment has its header and its full size before it gets its name, and it is sealed before
 *      the next one gets a name. So recovery notices any missing segment: at the front by the
 *      floor, in the middle by the sequence, at the end by the seal.
 *   3. The last segment is read from the device, because the page cache may hold what a failed sync
 *      did not write. After a failed sync ("suspect"), all segments are read from the device. What
 *      the device holds counts.
 *   4. Recovery syncs what it found before anybody relies on it, because it may have read data that
 *      was not written yet.
 */
#ifndef INSI_RAFT_WAL_RECOVER_H
#define INSI_RAFT_WAL_RECOVER_H

#include "procs/raft/wal/wal_index.h"
#include "procs/raft/wal/wal_segment.h"

struct wal_recovery {
    const char *folder;
    const struct wal_identity *identity;
    void (*progress)(void *arg); /* called after each segment; may be NULL */
    void *arg;
    bool is_read_only; /* recovery comes to the same result, but repairs nothing */
};

struct wal_recovered {
    struct wal_floor floor;
    uint64_t term, vote;
    uint64_t last_index, last_term; /* the floor's if there are no entries */
    uint64_t torn_bytes;            /* removed from the end */
    bool is_marked;                 /* the last batch is a mark */
    /* the last segment */
    uint64_t sequence; /* 0: the log was never begun */
    uint64_t salt;
    uint64_t next_batch; /* number for the next batch */
    size_t end;          /* offset of the next batch */
    size_t segment_bytes;
};

/* Fills recovered and index. E_CORRUPT, E_FOREIGN, E_VERSION, E_IO: logged with file and offset. */
[[nodiscard]] int wal_recover(const struct wal_recovery *recovery, struct wal_recovered *recovered,
                              struct wal_index *index);

#endif
