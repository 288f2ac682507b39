/* wal_end_record.h - a file outside the log that says how far the log has been durable.
 *
 * The log alone cannot tell a lost end from a torn write. This record can: it is written only after
 * the syncs that it reports have returned, so it is never ahead of an intact log. It may lag behind
 * by any amount, as it does while an older release runs. So it needs no sync, and the node can do
 * without it.
 *
 * A backup of a running node's files copies them one by one, usually by name. It would copy the
 * record after the log, and the copy would prove a loss. So the record has a twin in the same
 * folder, whose name sorts before the log's. The older of the two counts, or the only usable
 * one. But if the record was deleted, the twin proves no loss: that is how an operator accepts one.
 */
#ifndef INSI_RAFT_WAL_END_RECORD_H
#define INSI_RAFT_WAL_END_RECORD_H

#include <stdint.h>

#include "procs/raft/wal/wal_entry_id.h"

#define WAL_END_RECORD_TWIN "end-of-log"
#define WAL_END_RECORD_MS 500 /* how long a change waits for others, to share their write */

struct wal_end_record {
    uint64_t raft_id;
    uint64_t next_batch; /* all earlier ones were durable; it never falls, as indexes may */
    uint64_t term, vote; /* the result of those batches, like `last` */
    struct wal_entry_id last;
    struct wal_entry_id committed; /* the last entry that was known to be; zeros: none */
};

/* False, and zeros in out: there is no record of this raft id. Logs a file that is unreadable. */
bool wal_end_record_load(const char *path, uint64_t raft_id, struct wal_end_record *out);
/* Whether only the twin of this raft id is left. A copy of just the log lacks both files. */
bool wal_end_record_is_deleted(const char *path, uint64_t raft_id);
/* After the record was removed: makes sure that wal_end_record_is_deleted holds, although an older
 * release or a copy may have left no twin. E_IO with errno. */
[[nodiscard]] int wal_end_record_leave_twin(const char *path, uint64_t raft_id);

enum wal_end_record_write {
    WAL_END_RECORD_REPLACE, /* a new file, durably */
    WAL_END_RECORD_UPDATE,  /* writes in place, and sends it to the disk without waiting */
    WAL_END_RECORD_SYNC     /* writes in place, durably */
};

/* E_IO with errno, also if only the twin has failed. */
[[nodiscard]] int wal_end_record_store(const char *path, const struct wal_end_record *record,
                                       enum wal_end_record_write how);

#endif
