/* wal_cursor.h - reads the batches of one segment in order, without opening its log. Another
 * process may be appending to the segment. The functions block, and log nothing. */
#ifndef INSI_RAFT_WAL_CURSOR_H
#define INSI_RAFT_WAL_CURSOR_H

#include "procs/raft/wal/wal_format.h"

struct wal_cursor {
    int fd;
    struct wal_segment_header header;
    uint64_t offset, next_batch;
    bool is_sealed;
    struct buf payload;
    struct wal_span span; /* the records of the last batch, until the next call */
};

/* E_IO with errno, E_CORRUPT, E_VERSION. wal_cursor_close has to follow in any case. */
[[nodiscard]] int wal_cursor_open(struct wal_cursor *cursor, const char *folder, uint64_t sequence);
/* Reads a batch. E_NOT_FOUND: the segment is sealed, or zeros follow. E_CORRUPT: the batch is
 * damaged, or is being written. E_IO with errno. */
[[nodiscard]] int wal_cursor_next(struct wal_cursor *cursor);
void wal_cursor_close(struct wal_cursor *cursor);

#endif
