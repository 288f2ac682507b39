/* wal_segment.h - the log's segment files: names them, makes them, reads them from the device, and
 * removes them.
 *
 *     <folder>/0000000000000001.log ...   segments, named by sequence in hexadecimal
 *     <folder>/prepared                   the next one: zeros, of full size, synced
 *
 * After a crash, `prepared` may be the last segment, whose name was not durable yet.
 */
#ifndef INSI_RAFT_WAL_SEGMENT_H
#define INSI_RAFT_WAL_SEGMENT_H

#include <stdatomic.h>

#include "base/os/path.h"
#include "procs/raft/wal/wal_format.h"

void wal_segment_name(char out[PATH_JOIN_BYTES], const char *folder, uint64_t sequence);
void wal_prepared_name(char out[PATH_JOIN_BYTES], const char *folder);

/* The sequences of the segments in the folder, ascending; the caller frees *out. E_IO. */
[[nodiscard]] int wal_list_segments(const char *folder, uint64_t **out, size_t *count);

/* Asks the kernel to drop the segment from the page cache, if it still exists. */
void wal_evict_segment(const char *folder, uint64_t sequence);

/* Whether <folder>/prepared exists with this size, and has no header yet. */
bool wal_prepared_is_unused(const char *folder, size_t bytes);

/* Makes <folder>/prepared, unless it exists with this size and unused. A used one is replaced, so
 * recovery must have seen it. E_STORAGE_FULL, E_IO with errno. It pauses for up to spare_ns in all,
 * so that the zeros do not delay the log's syncs. As soon as skips_zeros is true, the rest of the
 * file is only allocated, if the file system can do that. */
[[nodiscard]] int wal_prepare_segment(const char *folder, size_t bytes, uint64_t spare_ns,
                                      const atomic_bool *skips_zeros);

/* Renames prepared to the segment of this sequence. The folder must be synced before the next one
 * is prepared, and before a floor names this one. E_IO with errno. */
[[nodiscard]] int wal_use_prepared(const char *folder, uint64_t sequence);

/* Gives the segment a hard link in another folder, like file_link. */
[[nodiscard]] int wal_share_segment(const char *folder, const char *other, uint64_t sequence);

/* Removes the segments below first_sequence. E_IO. */
[[nodiscard]] int wal_remove_segments(const char *folder, uint64_t first_sequence);

struct wal_file { /* a file in memory of its own */
    uint8_t *data;
    size_t len;
    size_t capacity; /* mapped */
    bool by_device;  /* read past the page cache */
};

/* Reads the whole file, from the device (O_DIRECT) when asked and where the file system can. E_IO
 * with errno. */
[[nodiscard]] int wal_file_read(struct wal_file *file, const char *path, bool from_device);
/* Reads through the page cache, and skips the blocks that the device fails to read. The last of
 * them ends at *readable_from; 0: there is none. E_IO with errno. */
[[nodiscard]] int wal_file_read_around(struct wal_file *file, const char *path,
                                       size_t *readable_from);
void wal_file_free(struct wal_file *file);

#endif
