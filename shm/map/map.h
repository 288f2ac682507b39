/* map.h - LMDB environments with one writer process and many readers. They may be opened only after
 * exec.
 *
 * Every process opens a map with the same size (the file is sparse, so the map never has to grow)
 * and with LMDB's reader table at MAP_READERS. The writer uses MDB_NOSYNC|MDB_WRITEMAP, because the
 * log provides the durability. A killed process loses nothing. After a crash of the operating
 * system, the map's owner discards it (procs/worker/store/store.h). With WRITEMAP, a full disk
 * would cause a SIGBUS, so the writer checks for space before each transaction. The database "meta"
 * holds format, kind and applied index, and what else the worker stores there (map_meta_put).
 *
 * A map belongs to one thread, except for the reader of a copy (map_copy.h). Errors are logged
 * where they happen, with folder and call (map_error.h), except E_NOT_FOUND, E_VERSION and
 * E_FOREIGN, which the caller judges. LMDB's own codes are returned as E_NOT_FOUND, E_VERSION,
 * E_CORRUPT or E_IO.
 *
 * Readers. map_read_begin renews a reset transaction (about 70 ns). Hold it only for one request,
 * and never across a wait. map_sweep frees the slots of killed readers. The writer calls it every
 * second while it writes, and when it learns that a process has died.
 */
#ifndef INSI_SHM_MAP_H
#define INSI_SHM_MAP_H

#include <stdint.h>

#include <lmdb.h>

#include "base/hash.h"
#include "base/limits.h"
#include "base/model/token.h"
#include "base/slice.h"
#include "shm/map/map_databases.h"

#define MAP_READERS 4096

struct map;

/* values.mdb (storage), volatile.mdb (cacheq) and events.mdb, each with a lock file next to it. The
 * numbers are stored in the map, so they must not change. */
enum map_kind { MAP_VALUES = 1, MAP_VOLATILE = 2, MAP_EVENTS = 3 };

/* For the writer: creates folder and databases if they are missing. E_IO, E_VERSION (a later
 * format), E_CORRUPT, E_FOREIGN (another kind). After an error *out is NULL, which map_close
 * accepts. */
[[nodiscard]] int map_open_writer(struct map **out, const char *folder, enum map_kind kind);
/* For readers: the same errors, and E_NOT_FOUND if the writer has not created the map yet. */
[[nodiscard]] int map_open_reader(struct map **out, const char *folder, enum map_kind kind);
void map_close(struct map **map);
/* Whether a reader has the file open. False if the file system cannot show that. */
bool map_has_readers(const struct map *map);
bool map_exists(const char *folder, enum map_kind kind); /* whatever its state */
/* The path of the map's file. E_TOO_LARGE: it is longer than capacity. */
[[nodiscard]] int map_file(char *out, size_t capacity, const char *folder, enum map_kind kind);
const char *map_folder(const struct map *map);
enum map_kind map_kind(const struct map *map);
/* Whether this opening created the map, so that readers have to reopen it. */
bool map_is_fresh(const struct map *map);
/* Whether the file ended before its last page. A writer reads the missing part as zeros. */
bool map_was_truncated(const struct map *map);
/* For the writer. False: an older release has written last (map_checksum.h). */
bool map_has_checksum(const struct map *map);

MDB_dbi map_database(const struct map *map, enum map_database database); /* shm/records/keys.h */

/* For readers. The map has one transaction at a time, and data is borrowed until map_read_end.
 * E_IO, E_CORRUPT. */
[[nodiscard]] int map_read_begin(struct map *map, MDB_txn **out);
void map_read_end(struct map *map);
/* The applied index of the state that this transaction sees. It may lag behind the board's, which
 * also counts entries that concern other workers. E_IO, E_CORRUPT. */
[[nodiscard]] int map_read_applied(const struct map *map, MDB_txn *txn, uint64_t *out);

/* For the writer. A commit stores applied_index, which must never decrease, in the same transaction
 * (I4). Commit and abort end the transaction, whatever they return. After a failed commit the old
 * state holds. E_IO, E_CORRUPT. */
[[nodiscard]] int map_write_begin(struct map *map, MDB_txn **out);
[[nodiscard]] int map_write_commit(struct map *map, uint64_t applied_index);
void map_write_abort(struct map *map);
[[nodiscard]] int map_sync(struct map *map); /* everything committed is on the device; E_IO */
/* E_CORRUPT: the kernel has failed to write a part of the file since the map was opened, or shortly
 * before. Once the page cache drops such pages, reads may return old data or zeros, so the map has
 * to be discarded. This is reported once. Costs one system call and never blocks. Without
 * spool_has_ranges (base/os/spool.h) it finds nothing, and only a sync does. */
[[nodiscard]] int map_check_written(const struct map *map);
uint64_t map_applied_index(const struct map *map); /* as of the last committed transaction */
/* Whether the map's file system has this many free bytes. Applying must not depend on it (I2): the
 * worker holds back a whole batch, and the leader refuses writes long before. */
bool map_has_space(const struct map *map, uint64_t reserve_bytes);
/* How much the map's file takes on its file system, and how much is free there. Other processes may
 * have the map open. E_IO. */
[[nodiscard]] int map_space(const struct map *map, uint64_t *file_bytes, uint64_t *free_bytes);
[[nodiscard]] int map_space_in(const char *folder, enum map_kind kind, uint64_t *file_bytes,
                               uint64_t *free_bytes);
/* Numbers of 8 bytes in "meta", by name. If there is none, get returns 0 and sets *out to 0. The
 * other pair does the same for a fixed number of bytes. E_IO, E_CORRUPT. */
[[nodiscard]] int map_meta_get(const struct map *map, MDB_txn *txn, const char *name,
                               uint64_t *out);
[[nodiscard]] int map_meta_put(const struct map *map, MDB_txn *txn, const char *name,
                               uint64_t value);
[[nodiscard]] int map_meta_get_bytes(const struct map *map, MDB_txn *txn, const char *name,
                                     void *out, size_t len);
[[nodiscard]] int map_meta_put_bytes(const struct map *map, MDB_txn *txn, const char *name,
                                     const void *bytes, size_t len);

/* The size, in whole pages, of the state that the transaction sees, and the number of its records.
 * The size is roughly that of a snapshot. E_IO, E_CORRUPT. */
[[nodiscard]] int map_data_size(const struct map *map, MDB_txn *txn, uint64_t *bytes,
                                uint64_t *records);

/* For the writer: how far the map reaches into its file. The rest of the file takes no space,
 * except for pages that an aborted transaction has written. */
uint64_t map_end(const struct map *map);
/* The map's own descriptor of its file, which may no longer have a name. */
[[nodiscard]] int map_fd(const struct map *map);

/* For the writer: moves the map's files into another folder of the same file system, and replaces
 * the map there. This process must have closed that map. Readers keep the files that they have
 * opened, and must reopen the map. The lock file is moved first, so a process that opens the new
 * map finds the new lock file. After a crash between the two moves the files do not match, so the
 * folder must not count as usable until both are done. E_IO. */
[[nodiscard]] int map_move(struct map *map, const char *folder);
/* After such a crash: moves the files that were not moved yet. E_IO. */
[[nodiscard]] int map_finish_move(const char *from, const char *folder, enum map_kind kind);

/* Returns how many dead readers were removed; -1: LMDB could not check. */
[[nodiscard]] int map_sweep(struct map *map);

#endif
