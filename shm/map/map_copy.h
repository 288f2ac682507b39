/* map_copy.h - the state of a map at one commit, read in short steps while its writer continues.
 *
 * A read transaction that lasts keeps every page that changes meanwhile, so there is none. The
 * reader walks the databases in key order, each step in a transaction of its own. Before the writer
 * changes a record that the walk has not reached, it keeps the old one, or a note that there was
 * none, in the database "before" of the same map and in the same transaction (map_write.h). The
 * walk takes what it finds there instead of the current record. So what it reads is exactly the
 * state of the beginning.
 *
 * A transaction saves its first 16 MiB of old records at once. But one command may delete
 * gigabytes, so further large ones are pinned, and saved in pieces (map_pinned.h). Meanwhile each
 * write makes the map grow. So a commit saves twice as many pinned bytes as its own writes have
 * added to the map. Its time stays in proportion to those writes, and however much is written, the
 * map grows by only about half the size of the pinned records, besides their copies.
 *
 * Two threads: the map's owner begins and ends, and another thread may read in between. The map
 * stays open until the end.
 */
#ifndef INSI_SHM_MAP_COPY_H
#define INSI_SHM_MAP_COPY_H

#include "shm/map/map.h"

struct map_copy;

/* For the owner, with no transaction open: begins a copy of the committed state. A map can have one
 * copy at a time. E_IO, E_CORRUPT. */
[[nodiscard]] int map_copy_begin(struct map_copy **out, struct map *map);
/* For the owner, when reading has ended and no transaction is open. Each later commit removes old
 * records for about a millisecond, until map_copy_has_kept returns false. */
void map_copy_release(struct map_copy *copy);
bool map_copy_has_kept(const struct map_copy *copy);
/* For the owner, at any point when nobody reads any more. The next commit removes what is still
 * kept, however long that takes. Accepts NULL. */
void map_copy_end(struct map_copy **copy);

/* For tests: replaces the 16 MiB that a transaction saves at once. */
void map_copy_set_at_once(struct map_copy *copy, uint64_t bytes);
/* For the owner: returns the bytes of large old records that still have to be saved for the copy.
 * map_copy_continue saves 256 KiB of them, with no transaction open. The owner must call it until
 * none are left, because commits may save nothing. */
uint64_t map_copy_missing_bytes(const struct map_copy *copy);
void map_copy_continue(struct map_copy *copy);

/* Reads the next records, about `bytes` of them, in the order of databases and keys. visit borrows
 * key and data, must not block, and ends the walk with an error of its own. is_over: these were the
 * last ones. There may be none, while the next one is still to be kept (map_copy_missing_bytes).
 * visit may be NULL. E_IO; E_CORRUPT, also when keys are out of order, a search misses them, or a
 * database has a different number of records than it had. E_BUSY: the writer had no space to keep
 * an old record, and the copy has to end. */
typedef int map_copy_visit_fn(enum map_database database, const MDB_val *key, const MDB_val *data,
                              void *arg);
[[nodiscard]] int map_copy_read(struct map_copy *copy, uint64_t bytes, map_copy_visit_fn *visit,
                                void *arg, bool *is_over);

/* How many bytes have been read. For the thread that reads. */
uint64_t map_copy_read_bytes(const struct map_copy *copy);

/* After all records were read: their checksum (map_checksum.h), and whether the map had another. */
uint64_t map_copy_sum(const struct map_copy *copy);
bool map_copy_differs(const struct map_copy *copy);
/* For the owner, once, after that: the map's checksum continues from the copy's. The next commit
 * stores it. This gives the map of an older release its first one. */
void map_copy_adopt(struct map_copy *copy);

#endif
