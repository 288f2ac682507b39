/* map_build.h - a new map's file, from records in the order of databases and keys.
 *
 * The result is an ordinary map with full pages and hardly any free ones. It is written from front
 * to back by transactions of the caller's size. Belongs to one thread; blocks on the disk only in
 * map_build_flush and map_build_finish. Errors are E_STORAGE_FULL and E_IO, with errno; none is
 * logged.
 */
#ifndef INSI_SHM_MAP_BUILD_H
#define INSI_SHM_MAP_BUILD_H

#include "shm/map/map.h"

struct map_build;

/* The file is empty or does not exist. */
[[nodiscard]] int map_build_begin(struct map_build **out, const char *path, enum map_kind kind);
[[nodiscard]] int map_build_add(struct map_build *build, enum map_database database,
                                const MDB_val *key, const MDB_val *data);
/* Hands all that was added to the file system; end: the size of the file now. */
[[nodiscard]] int map_build_flush(struct map_build *build, uint64_t *end);
/* The file is complete, though not yet on the disk. sum: the checksum of its records. */
[[nodiscard]] int map_build_finish(struct map_build *build, uint64_t sum, uint64_t *bytes);
void map_build_close(struct map_build **build); /* at any time; accepts NULL */

#endif
