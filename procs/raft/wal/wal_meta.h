/* wal_meta.h - the small files next to the segments: the log's owner, its beginning, and whether
 * the disk failed.
 *
 *     <folder>/identity   made at the first start; replaced when the node learns its cluster
 *     <folder>/floor      made with the first segment; replaced when segments are removed
 *     <folder>/suspect    exists after a failed write or sync, until the log was verified
 *
 * Every error except E_NOT_FOUND is logged with the file's name.
 */
#ifndef INSI_RAFT_WAL_META_H
#define INSI_RAFT_WAL_META_H

#include "procs/raft/wal/wal_format.h"

/* Loads the identity. If the folder has no log, makes one with a new raft id and no cluster.
 * E_FOREIGN: the folder belongs to another node. E_CORRUPT (also if a log has no identity),
 * E_VERSION, E_IO. */
[[nodiscard]] int wal_load_identity(const char *folder, const char *node, struct wal_identity *out);
/* Like wal_load_identity, but E_NOT_FOUND if the folder has no log. */
[[nodiscard]] int wal_read_identity(const char *folder, const char *node, struct wal_identity *out);
[[nodiscard]] int wal_store_identity(const char *folder,
                                     const struct wal_identity *identity); /* E_IO */

/* E_NOT_FOUND, E_CORRUPT, E_FOREIGN, E_VERSION, E_IO */
[[nodiscard]] int wal_load_floor(const char *folder, uint64_t raft_id, struct wal_floor *out);
[[nodiscard]] int wal_store_floor(const char *folder, uint64_t raft_id,
                                  const struct wal_floor *floor); /* E_IO */

/* Ignores errors, because the disk has just failed. */
void wal_mark_suspect(const char *folder);
bool wal_is_suspect(const char *folder); /* also if that is unknown: verifying does no harm */
void wal_clear_suspect(const char *folder);

/* For a log that wal_open refuses: the identity from its file, or else from the newest intact
 * segment header, which may name no cluster. Errors as for wal_load_identity. */
[[nodiscard]] int wal_salvage_identity(const char *folder, const char *node,
                                       struct wal_identity *out);
/* Whether the device reads the small files. If not, the whole volume is down, and its errors prove
 * nothing about any file. */
bool wal_device_answers(const char *folder);
/* Reads all files in the folder, and returns whether a device that answers fails to read one. */
bool wal_has_bad_sector(const char *folder);

#endif
