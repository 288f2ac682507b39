/* map_file.c - the sizes of a map's files, and how they move (declared in map.h). */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/failpoint.h"
#include "shm/map/map_error.h"
#include "shm/map/map_private.h"

#define MAP_BLOCK_BYTES 512 /* the unit of st_blocks */

/* ---- sizes ---- */

bool map_has_space(const struct map *map, uint64_t reserve_bytes)
{
    uint64_t free_bytes;

    return path_space(map->folder, &free_bytes, NULL) == 0 && free_bytes >= reserve_bytes;
}

int map_space_in(const char *folder, enum map_kind kind, uint64_t *file_bytes, uint64_t *free_bytes)
{
    struct stat status;
    char path[MAP_FILE_BYTES];

    if (map_file(path, sizeof(path), folder, kind) != 0 || stat(path, &status) != 0)
        return E_IO;
    *file_bytes = (uint64_t)status.st_blocks * MAP_BLOCK_BYTES;
    return path_space(folder, free_bytes, NULL);
}

int map_space(const struct map *map, uint64_t *file_bytes, uint64_t *free_bytes)
{
    return map_space_in(map->folder, map->kind, file_bytes, free_bytes);
}

uint64_t map_stat_bytes(const MDB_stat *stat)
{
    return stat->ms_psize *
           (uint64_t)(stat->ms_branch_pages + stat->ms_leaf_pages + stat->ms_overflow_pages);
}

int map_data_size(const struct map *map, MDB_txn *txn, uint64_t *bytes, uint64_t *records)
{
    MDB_stat stat = {0};

    *bytes = *records = 0;
    for (unsigned i = 0; i < MAP_DATABASE_COUNT; i++) {
        if (!map_is_state(map->kind, i))
            continue;
        int error = map_error(map, "stat", mdb_stat(txn, map->databases[i], &stat));
        if (error != 0)
            return error;
        *bytes += map_stat_bytes(&stat);
        *records += stat.ms_entries;
    }
    *bytes += (uint64_t)MAP_DATABASE_COUNT * stat.ms_psize; /* LMDB's records of the databases */
    return 0;
}

/* ---- moves ---- */

/* Moves the lock file first. is_begun: this resumes a move, so a missing file was moved before. */
static int map_move_files(const char *from_folder, const char *to_folder, enum map_kind kind,
                          bool is_begun)
{
    char from[MAP_FILE_BYTES], to[MAP_FILE_BYTES];
    char from_lock[MAP_FILE_BYTES + 8], to_lock[MAP_FILE_BYTES + 8];

    if (map_file(from, sizeof(from), from_folder, kind) != 0 ||
        map_file(to, sizeof(to), to_folder, kind) != 0)
        return ENAMETOOLONG;
    snprintf(from_lock, sizeof(from_lock), "%s-lock", from);
    snprintf(to_lock, sizeof(to_lock), "%s-lock", to);
    if (rename(from_lock, to_lock) != 0 && !(is_begun && errno == ENOENT))
        return errno;
    FAILPOINT("map_lock_moved");
    return rename(from, to) == 0 || (is_begun && errno == ENOENT) ? 0 : errno;
}

int map_move(struct map *map, const char *folder)
{
    CHECK(map->writable);
    if (strlen(folder) >= PATH_BYTES)
        return E_IO;
    int error = map_error(map, "rename", map_move_files(map->folder, folder, map->kind, false));
    if (error == 0)
        snprintf(map->folder, sizeof(map->folder), "%s", folder);
    return error;
}

int map_finish_move(const char *from, const char *folder, enum map_kind kind)
{
    int failed = map_move_files(from, folder, kind, true);
    if (failed != 0)
        map_error_log(folder, "rename", failed);
    return failed != 0 ? E_IO : 0;
}
