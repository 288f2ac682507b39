/* wal_salvage.h - removes damage that a snapshot covers from a log that wal_open has refused.
 *
 * The *intact end* of a log is the unbroken run of batches after its last damage. The log can begin
 * there if that run
 *
 *   1. reaches the newest batch of which any trace is left;
 *   2. continues the snapshot, so that it has every later entry; and
 *   3. states term and vote, in a segment's header or in a record. The log repeats them after each
 *      snapshot for this purpose (wal_repeat_hard_state).
 *
 * If the record of the log's end (wal_end_record.h) is about a batch of that run, it counts for
 * conditions 2 and 3. The bytes of a damaged batch count for nothing.
 */
#ifndef INSI_RAFT_WAL_SALVAGE_H
#define INSI_RAFT_WAL_SALVAGE_H

#include "procs/raft/wal/wal.h"

/* The caller has verified a snapshot at this index and term. Makes the log begin after it, and
 * leaves the rest to wal_open. After a crash, it can be called again. A sector that the device does
 * not read counts as damage. E_CORRUPT: the snapshot does not cover the damage, and nothing was
 * changed. E_IO, logged. */
[[nodiscard]] int wal_salvage(const struct wal_options *options,
                              const struct wal_identity *identity, uint64_t index, uint64_t term);
/* Returns what wal_salvage would, but changes nothing. */
[[nodiscard]] int wal_salvage_check(const struct wal_options *options,
                                    const struct wal_identity *identity, uint64_t index,
                                    uint64_t term);

#endif
