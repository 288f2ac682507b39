/* map.c - opening LMDB environments, and the transactions of a writer and of readers.
 *
 * LMDB's rules that this file keeps for everybody: an environment is opened once per process and
 * never carried across a fork; database handles are opened once, in a transaction of their own; a
 * reader has one transaction, which is reset and renewed; nothing uses DUPSORT.
 */
#include "shm/map/map.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/memory.h"
#include "base/os/path.h"
#include "base/os/spool.h"
#include "shm/map/map_error.h"
#include "shm/map/map_private.h"
#include "shm/map/map_write.h"

#define MAP_RENEW_TRIES 100
#define MAP_META_PAGES 2
#define MAP_LOCK_BYTES (16u << 10) /* size of the lock file: the slots of 250 readers */

static const char map_meta_format[] = "format";
static const char map_meta_kind[] = "kind";
static const char map_meta_applied[] = MAP_META_APPLIED;

/* Stored in the map; raised when the layout of a kind changes. */
static const uint64_t map_formats[] = {
    [MAP_VALUES] = 1,
    [MAP_VOLATILE] = 2,
    [MAP_EVENTS] = 1,
};

#define MAP_IN(kind) (1u << (kind))
#define MAP_IN_ALL (MAP_IN(MAP_VALUES) | MAP_IN(MAP_VOLATILE) | MAP_IN(MAP_EVENTS))

static const struct {
    const char *name;
    unsigned kinds;
} map_databases[MAP_DATABASE_COUNT] = {
    [MAP_META] = {"meta", MAP_IN_ALL},
    [MAP_SESSIONS] = {"sessions", MAP_IN_ALL},
    [MAP_PIECES] = {"pieces", MAP_IN_ALL},
    [MAP_IDEMPOTENCY] = {"keyed", MAP_IN_ALL},
    [MAP_SLOTS] = {"slots", MAP_IN_ALL},
    [MAP_SLOT_DUES] = {"slot_dues", MAP_IN_ALL},
    [MAP_SLOT_USES] = {"slot_uses", MAP_IN_ALL},
    [MAP_VALUES_DB] = {"values", MAP_IN(MAP_VALUES)},
    [MAP_APIKEYS] = {"apikeys", MAP_IN(MAP_VALUES)},
    [MAP_APIKEY_ORDER] = {"key_order", MAP_IN(MAP_VALUES)},
    [MAP_SCOPE_APIKEYS] = {"scope_keys", MAP_IN(MAP_VALUES)},
    [MAP_APIKEY_EXPIRY] = {"key_expiry", MAP_IN(MAP_VALUES)},
    [MAP_KEYLESS] = {"keyless", MAP_IN(MAP_VALUES)},
    [MAP_DELETED_SCOPES] = {"doomed", MAP_IN_ALL},
    [MAP_ATOMICS] = {"atomics", MAP_IN(MAP_VALUES)},
    [MAP_LOCKS] = {"locks", MAP_IN(MAP_VALUES)},
    [MAP_LOCK_WAKES] = {"lock_wakes", MAP_IN(MAP_VALUES)},
    [MAP_BLOBS] = {"blobs", MAP_IN(MAP_VALUES)},
    [MAP_BLOB_PIECES] = {"blob_pieces", MAP_IN(MAP_VALUES)},
    [MAP_BLOB_LOOSE] = {"blob_loose", MAP_IN(MAP_VALUES)},
    [MAP_BLOB_DUES] = {"blob_dues", MAP_IN(MAP_VALUES)},
    [MAP_CACHE] = {"cache", MAP_IN(MAP_VOLATILE)},
    [MAP_DEADLINES] = {"deadlines", MAP_IN(MAP_VOLATILE)},
    [MAP_QUEUES] = {"queues", MAP_IN(MAP_VOLATILE)},
    [MAP_ITEMS] = {"items", MAP_IN(MAP_VOLATILE)},
    [MAP_WAITERS] = {"waiters", MAP_IN(MAP_VALUES) | MAP_IN(MAP_VOLATILE)},
    [MAP_WAITING] = {"waiting", MAP_IN(MAP_VALUES) | MAP_IN(MAP_VOLATILE)},
    [MAP_DELETED] = {"deleted", MAP_IN(MAP_VOLATILE)},
    [MAP_LEASED] = {"held", MAP_IN(MAP_VOLATILE)},
    [MAP_QUEUE_TIMERS] = {"later", MAP_IN(MAP_VOLATILE)},
    [MAP_WAKES] = {"wakes", MAP_IN(MAP_VOLATILE)},
    [MAP_ACKED] = {"acked", MAP_IN(MAP_VOLATILE)},
    [MAP_TAKEN] = {"taken", MAP_IN(MAP_VOLATILE)},
    [MAP_JOBS] = {"jobs", MAP_IN(MAP_VOLATILE)},
    [MAP_UNIQUE] = {"unique", MAP_IN(MAP_VOLATILE)},
    [MAP_BLOCKED] = {"blocked", MAP_IN(MAP_VOLATILE)},
    [MAP_ORDER_KEYS] = {"order_keys", MAP_IN(MAP_VOLATILE)},
    [MAP_SUSPECTS] = {"suspects", MAP_IN(MAP_VOLATILE)},
    [MAP_HOLDS] = {"holds", MAP_IN(MAP_VOLATILE)},
    [MAP_EXPIRIES] = {"expiries", MAP_IN(MAP_VOLATILE)},
    [MAP_ORIGINS] = {"origins", MAP_IN(MAP_VOLATILE)},
    [MAP_BATCHES] = {"batches", MAP_IN(MAP_VOLATILE)},
    [MAP_BATCH_NAMES] = {"batch_names", MAP_IN(MAP_VOLATILE)},
    [MAP_PARTS] = {"parts", MAP_IN(MAP_VOLATILE)},
    [MAP_FAILURES] = {"failures", MAP_IN(MAP_VOLATILE)},
    [MAP_JOURNALS] = {"journals", MAP_IN(MAP_VOLATILE)},
    [MAP_FAIR] = {"fair", MAP_IN(MAP_VOLATILE)},
    [MAP_RUNS] = {"runs", MAP_IN(MAP_VOLATILE)},
    [MAP_RUN_JOBS] = {"run_jobs", MAP_IN(MAP_VOLATILE)},
    [MAP_LEDGERS] = {"ledgers", MAP_IN(MAP_VOLATILE)},
    [MAP_EVICTABLE] = {"evictable", MAP_IN(MAP_VOLATILE)},
    [MAP_EVICTABLE_RANKS] = {"evictable_ranks", MAP_IN(MAP_VOLATILE)},
    [MAP_ACKED_ORDER] = {"acked_order", MAP_IN(MAP_VOLATILE)},
    [MAP_GROUPS] = {"groups", MAP_IN(MAP_VOLATILE) | MAP_IN(MAP_EVENTS)},
    [MAP_GROUP_TOPICS] = {"group_topics", MAP_IN(MAP_VOLATILE) | MAP_IN(MAP_EVENTS)},
    [MAP_RING] = {"ring", MAP_IN(MAP_EVENTS)},
    [MAP_REFUSALS] = {"refusals", MAP_IN_ALL},
    [MAP_QUOTAS] = {"quotas", MAP_IN_ALL},
    [MAP_OWNERS] = {"owners", MAP_IN(MAP_VOLATILE)},
    [MAP_CHANGES] = {"changes", MAP_IN(MAP_VALUES) | MAP_IN(MAP_VOLATILE)},
    [MAP_BEFORE] = {"before", 0}, /* the writer's own */
};

const char *map_database_name(unsigned database)
{
    return map_databases[database].name;
}

bool map_persists(enum map_kind kind, unsigned database)
{
    return (map_databases[database].kinds & MAP_IN(kind)) != 0;
}

bool map_is_state(enum map_kind kind, unsigned database)
{
    return database != MAP_CHANGES && map_persists(kind, database);
}

static bool map_has(const struct map *map, unsigned database)
{
    return map_persists(map->kind, database) || (map->writable && database == MAP_BEFORE);
}

int map_error(const struct map *map, const char *what, int lmdb_error)
{
    const int error = map_error_of(lmdb_error);
    if (error == E_CORRUPT || error == E_IO)
        map_error_log(map->folder, what, lmdb_error);
    return error;
}

/* ---- meta ---- */

int map_meta_get_bytes(const struct map *map, MDB_txn *txn, const char *name, void *out, size_t len)
{
    MDB_val key = {strlen(name), (void *)name};
    MDB_val stored;

    memset(out, 0, len);
    int error = mdb_get(txn, map->databases[MAP_META], &key, &stored);
    if (error == MDB_NOTFOUND)
        return 0;
    if (error != 0)
        return map_error(map, "get", error);
    if (stored.mv_size != len)
        return E_CORRUPT;
    memcpy(out, stored.mv_data, len);
    return 0;
}

int map_meta_put_bytes(const struct map *map, MDB_txn *txn, const char *name, const void *bytes,
                       size_t len)
{
    MDB_val key = {strlen(name), (void *)name};
    MDB_val stored = {len, (void *)bytes};

    return map_put(txn, map->databases[MAP_META], &key, &stored, 0);
}

int map_meta_get(const struct map *map, MDB_txn *txn, const char *name, uint64_t *out)
{
    uint8_t bytes[sizeof(uint64_t)];

    int error = map_meta_get_bytes(map, txn, name, bytes, sizeof(bytes));
    *out = bytes_get_u64(bytes);
    return error;
}

int map_meta_put(const struct map *map, MDB_txn *txn, const char *name, uint64_t value)
{
    uint8_t bytes[sizeof(uint64_t)];

    bytes_put_u64(bytes, value);
    return map_meta_put_bytes(map, txn, name, bytes, sizeof(bytes));
}

static int map_meta_check(struct map *map, MDB_txn *txn)
{
    uint64_t format;
    uint64_t kind;

    int error = map_meta_get(map, txn, map_meta_format, &format);
    if (error == 0)
        error = map_meta_get(map, txn, map_meta_kind, &kind);
    if (error == 0)
        error = map_meta_get(map, txn, map_meta_applied, &map->applied_index);
    if (error != 0)
        return error;
    if (format == 0 && !map->writable)
        return E_NOT_FOUND; /* the writer is still making it */
    if (kind != (uint64_t)map->kind)
        return E_FOREIGN;
    return format == map_formats[map->kind] ? 0 : E_VERSION;
}

static int map_store_checksum(struct map *map, MDB_txn *txn)
{
    const struct map_checksum checksum = map_current_checksum(map);

    return map_error(map, "checksum", map_checksum_store(&checksum, txn, map->databases[MAP_META]));
}

/* ---- opening ---- */

static const char *const map_file_names[] = {
    [MAP_VALUES] = "values.mdb",
    [MAP_VOLATILE] = "volatile.mdb",
    [MAP_EVENTS] = "events.mdb",
};

int map_file(char *out, size_t capacity, const char *folder, enum map_kind kind)
{
    int len = snprintf(out, capacity, "%s/%s", folder, map_file_names[kind]);
    return len > 0 && (size_t)len < capacity ? 0 : E_TOO_LARGE;
}

bool map_exists(const char *folder, enum map_kind kind)
{
    char path[MAP_FILE_BYTES];
    struct stat status;

    return map_file(path, sizeof(path), folder, kind) == 0 && stat(path, &status) == 0;
}

static int map_open_database(struct map *map, MDB_txn *txn, unsigned database)
{
    MDB_dbi *handle = &map->databases[database];
    const char *name = map_databases[database].name;

    int error = mdb_dbi_open(txn, name, 0, handle);
    if (error == MDB_NOTFOUND && map->writable) {
        map->has_new_databases = true;
        error = mdb_dbi_open(txn, name, MDB_CREATE, handle);
    }
    if (error != 0)
        return map_error(map, "dbi_open", error);
    map->seeds[database] = hash_crc32c(0, name, strlen(name));
    CHECK(*handle < MAP_HANDLES);
    map->numbers[*handle] = (uint8_t)database;
    return 0;
}

/* Opens the databases. The writer creates those that a map of an earlier release lacks. */
static int map_open_databases(struct map *map, MDB_txn *txn)
{
    int error = 0;

    for (unsigned i = MAP_META + 1; i < MAP_DATABASE_COUNT && error == 0; i++) {
        if (map_has(map, i))
            error = map_open_database(map, txn, i);
    }
    return error;
}

static int map_note_leftovers(struct map *map, MDB_txn *txn)
{
    MDB_stat stat = {0};

    int error = map_error(map, "stat", mdb_stat(txn, map->databases[MAP_BEFORE], &stat));
    map->has_leftovers = stat.ms_entries > 0;
    return error;
}

/* An opening that changes nothing must not write, because the tmpfs may be full. */
static int map_open_checksum(struct map *map, MDB_txn *txn)
{
    int error = map_checksum_load(&map->checksum, txn, map->databases[MAP_META]);
    if (error != 0)
        return map_error(map, "checksum", error);
    map->checksum.is_known |= map->is_fresh;
    error = map->has_new_databases ? map_store_checksum(map, txn) : 0;
    map->checksum = map_current_checksum(map);
    return error;
}

/* A new map gets its format and kind in the transaction that makes its databases, so a reader finds
 * everything or nothing. */
static int map_prepare(struct map *map, MDB_txn *txn)
{
    MDB_stat stat;

    int error = map_open_database(map, txn, MAP_META);
    if (error == 0)
        error = map_error(map, "stat", mdb_stat(txn, map->databases[MAP_META], &stat));
    if (error == 0 && stat.ms_entries == 0 && map->writable) {
        map->is_fresh = true;
        error = map_meta_put(map, txn, map_meta_format, map_formats[map->kind]);
        if (error == 0)
            error = map_meta_put(map, txn, map_meta_kind, (uint64_t)map->kind);
    }
    if (error == 0)
        error = map_meta_check(map, txn);
    if (error == 0)
        error = map_open_databases(map, txn);
    if (error == 0 && map->writable)
        error = map_open_checksum(map, txn);
    return error == 0 && map->writable ? map_note_leftovers(map, txn) : error;
}

/* LMDB's lock file is sparse, so a reader's slot in a new page would be a SIGBUS on a full tmpfs.
 * This precedes the opening, because closing the file would end this process's locks on it. */
static void map_allocate_lock(const char *path)
{
    char lock[MAP_FILE_BYTES + 8];

    snprintf(lock, sizeof(lock), "%s-lock", path);
    int fd = open(lock, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0)
        return; /* LMDB reports it */
    (void)fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, MAP_LOCK_BYTES);
    close(fd);
}

static int map_open_env(struct map *map)
{
    char path[MAP_FILE_BYTES];
    unsigned flags = MDB_NOSUBDIR | MDB_NORDAHEAD | MDB_NOTLS;

    CHECK(map_file(path, sizeof(path), map->folder, map->kind) == 0);
    flags |= map->writable ? MDB_NOSYNC | MDB_WRITEMAP : MDB_RDONLY;
    struct stat status;
    const uint64_t file_bytes = stat(path, &status) == 0 ? (uint64_t)status.st_size : 0;
    if (!map->writable && file_bytes == 0)
        return E_NOT_FOUND; /* a reader's open would leave a lock file behind */
    if (map->writable)
        map_allocate_lock(path);
    int error = mdb_env_create(&map->env);
    if (error == 0)
        error = mdb_env_set_mapsize(map->env, memory_map_bytes());
    if (error == 0)
        error = mdb_env_set_maxreaders(map->env, MAP_READERS);
    if (error == 0)
        error = mdb_env_set_maxdbs(map->env, MAP_HANDLES - 2);
    if (error == 0)
        error = mdb_env_set_userctx(map->env, map); /* map_write.c */
    if (error == 0)
        error = mdb_env_open(map->env, path, flags, 0600);
    map->was_truncated = error == 0 && file_bytes > 0 && file_bytes < map_end(map);
    return map_error(map, "env_open", error);
}

static int map_open_all(struct map *map)
{
    MDB_txn *txn = NULL;

    int error = map_open_env(map);
    if (error == 0 && map->writable)
        error = map_check_written(map);
    if (error != 0)
        return error;
    error = map_error(map, "txn_begin",
                      mdb_txn_begin(map->env, NULL, map->writable ? 0 : MDB_RDONLY, &txn));
    if (error != 0)
        return error;
    error = map_prepare(map, txn);
    if (error != 0) {
        mdb_txn_abort(txn);
        return error;
    }
    error = map_error(map, "txn_commit", mdb_txn_commit(txn));
    if (error != 0 || map->writable)
        return error;
    /* The reader's transaction, begun once and renewed ever after. */
    error = map_error(map, "txn_begin", mdb_txn_begin(map->env, NULL, MDB_RDONLY, &map->txn));
    if (error == 0)
        mdb_txn_reset(map->txn);
    return error;
}

static int map_open(struct map **out, const char *folder, enum map_kind kind, bool writable)
{
    *out = NULL;
    if (strlen(folder) >= PATH_BYTES) {
        map_error_log(folder, "make_folder", ENAMETOOLONG);
        return E_IO;
    }
    if (writable && path_make_folder(folder) != 0) {
        map_error_log(folder, "make_folder", errno);
        return E_IO;
    }
    struct map *map = mem_alloc(sizeof(*map));
    map->kind = kind;
    map->writable = writable;
    snprintf(map->folder, sizeof(map->folder), "%s", folder);
    int error = map_open_all(map);
    if (error != 0)
        map_close(&map);
    *out = map;
    return error;
}

int map_open_writer(struct map **out, const char *folder, enum map_kind kind)
{
    return map_open(out, folder, kind, true);
}

int map_open_reader(struct map **out, const char *folder, enum map_kind kind)
{
    const struct flock lock = {.l_type = F_RDLCK};

    int error = map_open(out, folder, kind, false);
    if (error == 0) /* unlike a slot of LMDB, this lock lasts until the file is unmapped */
        (void)fcntl(map_fd(*out), F_OFD_SETLK, &lock);
    return error;
}

bool map_has_readers(const struct map *map)
{
    struct flock lock = {.l_type = F_WRLCK};

    return fcntl(map_fd(map), F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

void map_close(struct map **map)
{
    if (*map == NULL)
        return;
    if ((*map)->txn != NULL)
        mdb_txn_abort((*map)->txn);
    if ((*map)->env != NULL)
        mdb_env_close((*map)->env);
    free(*map);
    *map = NULL;
}

const char *map_folder(const struct map *map)
{
    return map->folder;
}

enum map_kind map_kind(const struct map *map)
{
    return map->kind;
}

bool map_is_fresh(const struct map *map)
{
    return map->is_fresh;
}

bool map_was_truncated(const struct map *map)
{
    return map->was_truncated;
}

bool map_has_checksum(const struct map *map)
{
    return map->checksum.is_known;
}

MDB_dbi map_database(const struct map *map, enum map_database database)
{
    CHECK((unsigned)database < MAP_DATABASE_COUNT && map_has(map, database));
    return map->databases[database];
}

/* ---- readers ---- */

/* A reader takes the transaction number first, and then copies the roots. If it is stopped in
 * between, it can copy roots that the writer is overwriting two commits later. That cannot have
 * happened if the newest number is still the reader's afterwards. If the writer was killed between
 * its meta page and the number for readers, readers stay one behind until the next writer repairs
 * that. Nobody writes meanwhile, so the last try accepts it. */
int map_renew(const struct map *map, MDB_txn *txn)
{
    MDB_envinfo info;

    for (unsigned i = 0; i < MAP_RENEW_TRIES; i++) {
        int error = mdb_txn_renew(txn);
        if (error != 0)
            return map_error(map, "txn_renew", error);
        atomic_thread_fence(memory_order_acquire);
        mdb_env_info(map->env, &info);
        size_t behind = info.me_last_txnid - mdb_txn_id(txn);
        if (behind == 0 || (behind == 1 && i == MAP_RENEW_TRIES - 1))
            return 0;
        mdb_txn_reset(txn);
    }
    LOG_ERROR("map_renew_failed", LOG_STR("folder", map->folder));
    return E_IO;
}

int map_read_begin(struct map *map, MDB_txn **out)
{
    CHECK(!map->writable && !map->in_use);
    int error = map_renew(map, map->txn);
    if (error != 0)
        return error;
    map->in_use = true;
    *out = map->txn;
    return 0;
}

void map_read_end(struct map *map)
{
    CHECK(!map->writable && map->in_use);
    mdb_txn_reset(map->txn);
    map->in_use = false;
}

int map_read_applied(const struct map *map, MDB_txn *txn, uint64_t *out)
{
    return map_meta_get(map, txn, map_meta_applied, out);
}

/* ---- the writer ---- */

int map_write_begin(struct map *map, MDB_txn **out)
{
    CHECK(map->writable && !map->in_use);
    int error = mdb_txn_begin(map->env, NULL, 0, &map->txn);
    if (error != 0) {
        map->txn = NULL;
        return map_error(map, "txn_begin", error);
    }
    memset(map->cursors, 0, sizeof(map->cursors));
    map->sum_change = 0;
    map->reserved.data.mv_data = NULL;
    map->in_use = true;
    *out = map->txn;
    return 0;
}

static int map_prepare_commit(struct map *map, uint64_t applied_index)
{
    int error = map_meta_put(map, map->txn, map_meta_applied, applied_index);
    if (error == 0)
        error = map_store_checksum(map, map->txn);
    if (error == 0 && map->has_leftovers && map->observers[MAP_COPY] == NULL)
        error = map_error(map, "drop", mdb_drop(map->txn, map->databases[MAP_BEFORE], 0));
    for (unsigned i = 0; i < MAP_OBSERVERS && error == 0; i++) {
        if (map->observers[i] != NULL)
            error = map->observers[i]->on_commit(map->observers[i], map->txn, applied_index);
    }
    return error;
}

/* LMDB has freed the transaction. */
static void map_write_end(struct map *map, bool is_committed)
{
    map->txn = NULL;
    map->in_use = false;
    for (unsigned i = 0; i < MAP_OBSERVERS; i++) {
        if (map->observers[i] != NULL)
            map->observers[i]->on_end(map->observers[i], is_committed);
    }
}

int map_write_commit(struct map *map, uint64_t applied_index)
{
    CHECK(map->writable && map->in_use);
    CHECK(applied_index >= map->applied_index);
    int error = map_prepare_commit(map, applied_index);
    if (error != 0) {
        map_write_abort(map);
        return error;
    }
    error = map_error(map, "txn_commit", mdb_txn_commit(map->txn));
    map_write_end(map, error == 0);
    if (error != 0)
        return error;
    map->applied_index = applied_index;
    map->checksum = map_current_checksum(map);
    map->has_leftovers = false;
    map->work.commits++;
    return 0;
}

void map_write_abort(struct map *map)
{
    CHECK(map->writable && map->in_use);
    mdb_txn_abort(map->txn);
    map_write_end(map, false);
}

int map_sync(struct map *map)
{
    return map_error(map, "env_sync", mdb_env_sync(map->env, 1));
}

uint64_t map_end(const struct map *map)
{
    MDB_envinfo info;
    MDB_stat stat;

    CHECK(mdb_env_info(map->env, &info) == 0 && mdb_env_stat(map->env, &stat) == 0);
    return (info.me_last_pgno + 1) * stat.ms_psize;
}

int map_fd(const struct map *map)
{
    int fd;

    CHECK(mdb_env_get_fd(map->env, &fd) == 0);
    return fd;
}

/* Waits for the two meta pages alone, but reports errors anywhere in the file. */
int map_check_written(const struct map *map)
{
    const int fd = map_fd(map);
    MDB_stat stat;

    CHECK(mdb_env_stat(map->env, &stat) == 0);
    const off_t bytes = (off_t)MAP_META_PAGES * stat.ms_psize;
    if (sync_file_range(fd, 0, bytes, SYNC_FILE_RANGE_WAIT_BEFORE) == 0)
        return 0;
    const int failed = errno;
    if (!spool_has_ranges(fd))
        return 0;
    map_error_log(map->folder, "writeback", failed);
    return E_CORRUPT;
}

uint64_t map_applied_index(const struct map *map)
{
    return map->applied_index;
}

int map_sweep(struct map *map)
{
    int dead = 0;

    int error = mdb_reader_check(map->env, &dead);
    return error != 0 ? -1 : dead;
}
