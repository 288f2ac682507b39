/* wal_read.h - reads entries back from the segments, batch by batch, and verifies checksums.
 *
 * It reads only durable entries. The cache has the others (entry_cache.h).
 */
#ifndef INSI_RAFT_WAL_READ_H
#define INSI_RAFT_WAL_READ_H

#include "procs/raft/wal/wal_index.h"
#include "procs/raft/wal/wal_segment.h"

/* Gets the entries in the order of their indexes. False: stop. The payload is borrowed for the
 * call. */
typedef bool wal_visit_fn(const struct wal_entry *entry, void *arg);

struct wal_reader {
    const char *folder; /* borrowed */
    int fd;             /* the file of segment `sequence`; -1: none is open */
    uint32_t sequence;
    uint64_t salt;
    char path[PATH_JOIN_BYTES];
    uint8_t *window; /* the segment's bytes from window_offset on; valid during one call */
    size_t window_offset, window_len, window_capacity;
    struct wal_span span;
    struct { /* where the next read continues, if it begins with this index */
        uint64_t index;
        struct wal_place place;
        uint32_t sequence, offset;
    } next;
};

struct wal_read_range {
    struct wal_place place;  /* the place of entry `first` */
    uint64_t first, end;     /* wanted are the entries first ... end - 1 */
    size_t bytes, max_bytes; /* read so far; approximate limit */
    bool enough;             /* out: stopped by visit or max_bytes */
    uint64_t reached;        /* out: the first entry that was not visited */
};

void wal_reader_init(struct wal_reader *reader, const char *folder);
void wal_reader_fini(struct wal_reader *reader);
void wal_reader_forget(struct wal_reader *reader); /* segments were removed or replaced */

/* E_CORRUPT, E_IO: logged with file and offset. */
[[nodiscard]] int wal_reader_read(struct wal_reader *reader, struct wal_read_range *range,
                                  wal_visit_fn *visit, void *arg);

#endif
