/* recovery_parts.c - adapts the files of a snapshot to another log. */
#include "procs/raft/recovery/recovery_parts.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/spool.h"
#include "shm/records/apikeys.h"
#include "shm/records/eras.h"
#include "shm/records/keys.h"
#include "shm/records/ring.h"

#define PARTS_READ_BYTES (1u << 20)
#define PARTS_SHIFT_EVENTS 64u /* events per transaction, up to a megabyte each */
#define PARTS_MAPS "maps"      /* a folder, because a map's file has a name of its own */

static const enum map_kind parts_kinds[] = {
    [PROC_WORKER_SLOT(PROC_STORAGE)] = MAP_VALUES,
    [PROC_WORKER_SLOT(PROC_CACHEQ)] = MAP_VOLATILE,
    [PROC_WORKER_SLOT(PROC_EVENTS)] = MAP_EVENTS,
};

static int parts_failed(const char *path, int error)
{
    LOG_ERROR("snapshot_not_taken_over", LOG_STR("path", path), LOG_CAUSE(error, errno));
    return error;
}

/* The caller reports a damaged backup under its own name. */
static int parts_damaged(const struct recovery_parts *parts, const char *path, int error)
{
    if (!parts->check)
        LOG_ERROR("snapshot_not_taken_over", LOG_STR("path", path),
                  LOG_STR("reason", error == E_TRUNCATED
                                        ? "the old file is too short"
                                        : "the old file does not match its checksum"));
    return error;
}

/* ---- copying ---- */

static int parts_copy_bytes(const struct recovery_parts *parts, int fd, uint64_t left,
                            struct spool *spool, struct hash_sum *sum)
{
    uint8_t *bytes = mem_alloc(PARTS_READ_BYTES);
    int error = 0;
    while (left > 0 && error == 0) {
        ssize_t got = read(fd, bytes, left < PARTS_READ_BYTES ? left : PARTS_READ_BYTES);
        if (got < 0 && errno == EINTR)
            continue;
        if (got <= 0) {
            error = got == 0 ? E_TRUNCATED : E_IO;
            continue;
        }
        hash_sum_add(sum, bytes, (size_t)got);
        if (parts->check) /* its head has announced these bytes */
            CHECK(backup_check_add(parts->check, slice_of(bytes, (size_t)got)) == 0);
        error = spool_write(spool, bytes, (size_t)got);
        left -= (uint64_t)got;
        parts->progress(parts->arg);
    }
    free(bytes);
    return error;
}

static int parts_copy(const struct recovery_parts *parts, const struct snapshot_part *part, int fd,
                      const char *path)
{
    const struct spool_options options = {
        .path = path, .stays_cached = true, .reserve_bytes = parts->reserve_bytes};
    struct hash_sum *sum = hash_sum_begin();
    uint8_t found[SHA256_BYTES];
    struct spool spool;
    int error = spool_open(&spool, &options);
    error = error != 0 ? error : parts_copy_bytes(parts, fd, part->bytes, &spool, sum);
    spool_close(&spool);
    hash_sum_end(&sum, found);
    if (error == E_TRUNCATED)
        return parts_damaged(parts, path, error);
    if (error != 0)
        return parts_failed(path, error);
    return memcmp(found, part->sum, sizeof(found)) == 0 ? 0 : parts_damaged(parts, path, E_CORRUPT);
}

/* ---- the map ---- */

uint64_t recovery_parts_least_index(const struct snapshot *from)
{
    uint64_t events = from->parts[PROC_WORKER_SLOT(PROC_EVENTS)].bytes / RING_HEAD_BYTES;
    return from->index + events + RING_SHIFT_SPAN;
}

/* In transactions of limited size, before the map gets its new index. */
static int parts_shift_events(const struct recovery_parts *parts, struct map *map)
{
    struct ring_shift shift = {.last_index = parts->from->index, .to_index = parts->to->index};
    int error = 0;
    while (error == 0 && !shift.is_done) {
        struct ring ring;
        MDB_txn *txn;
        error = map_write_begin(map, &txn);
        if (error != 0)
            return error;
        error = ring_load(&ring, map, txn);
        error = error != 0 ? error : ring_shift(&ring, txn, &shift, PARTS_SHIFT_EVENTS);
        error = error != 0 ? error : ring_store(&ring, map, txn);
        if (error != 0)
            map_write_abort(map);
        else
            error = map_write_commit(map, shift.last_index);
        parts->progress(parts->arg);
    }
    return error;
}

/* Every scope but root's has an API key, has had one, or is being deleted. */
static bool parts_lacks_owner(const struct map *map, MDB_txn *txn, const struct scope *scope)
{
    struct token_id id;
    struct apikey_view key;
    return apikey_find_in_scope(txn, map_database(map, MAP_SCOPE_APIKEYS), scope, NULL, &id) ==
               E_NOT_FOUND &&
           apikey_find_keyless(txn, map_database(map, MAP_KEYLESS), scope, &key) == E_NOT_FOUND &&
           apikey_check_scope(map, txn, scope) == 0;
}

/* The result only serves the check of rootPrefix, so an error does not stop the restore. */
static void parts_find_root_scope(const struct map *map, MDB_txn *txn, struct scope *root)
{
    static const enum map_database databases[] = {MAP_VALUES_DB, MAP_ATOMICS, MAP_BLOBS};
    struct scope found = *root, scope;
    bool are_indexed;
    if (apikey_all_are_indexed(txn, map_database(map, MAP_APIKEYS),
                               map_database(map, MAP_SCOPE_APIKEYS), &are_indexed) != 0 ||
        !are_indexed)
        return;
    for (size_t i = 0; i < sizeof(databases) / sizeof(databases[0]); i++) {
        const MDB_dbi database = map_database(map, databases[i]);
        for (int error = key_next_scope(txn, database, NULL, &scope); error == 0;
             error = key_next_scope(txn, database, &scope, &scope)) {
            if (memcmp(scope.id, root->id, SCOPE_BYTES) == 0)
                return;
            if (parts_lacks_owner(map, txn, &scope))
                found = scope;
        }
    }
    *root = found;
}

static int parts_write(const struct recovery_parts *parts, struct map *map,
                       struct snapshot_part *to)
{
    MDB_txn *txn;
    if (map_applied_index(map) != parts->from->index)
        return E_CORRUPT;
    const bool jumps = parts->to->index != parts->from->index;
    int error = jumps && map_kind(map) == MAP_EVENTS ? parts_shift_events(parts, map) : 0;
    error = error != 0 ? error : map_write_begin(map, &txn);
    if (error != 0)
        return error;
    if (parts->root_scope && map_kind(map) == MAP_VALUES)
        parts_find_root_scope(map, txn, parts->root_scope);
    error = map_meta_get(map, txn, MAP_META_STATE_HASH, &to->state_hash);
    error = error != 0 ? error
                       : map_meta_put_bytes(map, txn, MAP_META_LINEAGE, parts->to->cluster,
                                            sizeof(parts->to->cluster));
    if (error == 0 && jumps && map_kind(map) == MAP_VOLATILE)
        error = eras_begin(map, txn, parts->from->index, parts->to->index);
    if (error != 0) {
        map_write_abort(map);
        return error;
    }
    error = map_write_commit(map, parts->to->index);
    return error != 0 ? error : map_sync(map);
}

/* end: how much of the file is in use. */
static int parts_convert(const struct recovery_parts *parts, const char *folder, enum map_kind kind,
                         struct snapshot_part *to, uint64_t *end)
{
    struct map *map;
    int error = map_open_writer(&map, folder, kind);
    if (error != 0)
        return error;
    error = parts_write(parts, map, to);
    *end = map_end(map);
    map_close(&map);
    return error;
}

/* ---- the result ---- */

/* An open map has its full size, most of which is a hole. */
static int parts_cut(const struct recovery_parts *parts, const char *path, uint64_t end,
                     struct snapshot_part *to)
{
    int fd = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return E_IO;
    int error = ftruncate(fd, (off_t)end) == 0 && fsync(fd) == 0 ? 0 : E_IO;
    error = error != 0 ? error
                       : snapshot_store_sum(fd, &to->bytes, to->sum, parts->progress, parts->arg);
    close(fd);
    return error;
}

static int parts_make(const struct recovery_parts *parts, enum proc worker, int fd,
                      const char *folder)
{
    const enum map_kind kind = parts_kinds[PROC_WORKER_SLOT(worker)];
    struct snapshot_part *to = &parts->to->parts[PROC_WORKER_SLOT(worker)];
    char path[PATH_JOIN_BYTES], named[PATH_JOIN_BYTES];
    uint64_t end = 0;
    if (map_file(path, sizeof(path), folder, kind) != 0)
        return E_TOO_LARGE;
    int error = parts_copy(parts, &parts->from->parts[PROC_WORKER_SLOT(worker)], fd, path);
    if (error != 0)
        return error;
    error = parts_convert(parts, folder, kind, to, &end);
    parts->progress(parts->arg);
    if (error == 0 && to->state_hash != parts->from->parts[PROC_WORKER_SLOT(worker)].state_hash)
        error = E_CORRUPT;
    error = error != 0 ? error : parts_cut(parts, path, end, to);
    snapshot_part_path(named, parts->snapshots, SNAPSHOT_MAKING, 0, worker);
    if (error == 0 && rename(path, named) != 0)
        error = E_IO;
    return error != 0 ? parts_failed(path, error) : 0;
}

int recovery_parts_take(const struct recovery_parts *parts, enum proc worker, int fd)
{
    char folder[PATH_BYTES];
    if (snprintf(folder, sizeof(folder), "%s/" PARTS_MAPS, parts->snapshots) >= PATH_BYTES)
        return E_TOO_LARGE;
    int error = path_remove_tree(folder) == 0 && path_make_folder(folder) == 0
                    ? parts_make(parts, worker, fd, folder)
                    : parts_failed(folder, E_IO);
    (void)path_remove_tree(folder); /* after an error, the whole attempt is removed later */
    return error;
}
