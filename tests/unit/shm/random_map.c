#include "random_map.h"

#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/error.h"
#include "base/os/path.h"
#include "base/rng.h"
#include "shm/map/map_copy.h"
#include "shm/map/map_private.h"
#include "shm/map/map_walk.h"
#include "shm/map/map_write.h"

#define VALUE_BYTES 9000 /* some pages */
#define LARGE_BYTES (3 * MAP_GAP_BYTES)

char random_folder[64];
struct map *random_map;
static struct rng rng;
static uint8_t value[LARGE_BYTES];

void random_map_init(void)
{
    strcpy(random_folder, "/tmp/insi-map-XXXXXX");
    cr_assert_not_null(mkdtemp(random_folder));
}

void random_map_fini(void)
{
    map_close(&random_map);
    path_remove_tree(random_folder);
}

void random_map_forget(void)
{
    enum map_kind kind = map_kind(random_map);
    char path[128];

    cr_assert_eq(map_file(path, sizeof(path), random_folder, kind), 0);
    cr_assert_eq(map_sync(random_map), 0);
    map_close(&random_map);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    cr_assert_geq(fd, 0);
    cr_assert_eq(posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED), 0);
    close(fd);
    cr_assert_eq(map_open_writer(&random_map, random_folder, kind), 0);
}

void random_seed(uint64_t seed)
{
    rng_init(&rng, seed);
}

#define DATABASES_MAX 18
static const struct {
    unsigned count;
    enum map_database all[DATABASES_MAX];
} databases[] = {
    [MAP_VALUES] = {8,
                    {MAP_META, MAP_SESSIONS, MAP_PIECES, MAP_IDEMPOTENCY, MAP_VALUES_DB,
                     MAP_APIKEYS, MAP_DELETED_SCOPES, MAP_ATOMICS}},
    [MAP_VOLATILE] = {18,
                      {MAP_META, MAP_SESSIONS, MAP_PIECES, MAP_IDEMPOTENCY, MAP_DELETED_SCOPES,
                       MAP_CACHE, MAP_DEADLINES, MAP_QUEUES, MAP_ITEMS, MAP_WAITERS, MAP_WAITING,
                       MAP_DELETED, MAP_LEASED, MAP_QUEUE_TIMERS, MAP_WAKES, MAP_ACKED, MAP_TAKEN,
                       MAP_JOBS}},
    [MAP_EVENTS] = {6,
                    {MAP_META, MAP_SESSIONS, MAP_PIECES, MAP_IDEMPOTENCY, MAP_DELETED_SCOPES,
                     MAP_RING}},
};

unsigned random_below(unsigned limit)
{
    return (unsigned)rng_below(&rng, limit);
}

/* A few hundred keys, short and long, with common beginnings. */
static MDB_val random_key(uint8_t bytes[512])
{
    int len = snprintf((char *)bytes, 512, "%u", random_below(400));
    if (random_below(4) == 0) {
        memset(bytes + len, random_below(2) == 0 ? 0 : 'x', 480);
        len += (int)random_below(480);
    }
    return (MDB_val){(size_t)len, bytes};
}

/* What the map itself keeps in "meta". */
static bool is_own(const MDB_val *key)
{
    return *(const char *)key->mv_data >= 'a' && *(const char *)key->mv_data < 'x';
}

static size_t random_value_bytes(void)
{
    unsigned kind = random_below(400);

    return random_below(kind == 0 ? LARGE_BYTES : kind < 50 ? VALUE_BYTES : 100);
}

void random_write(MDB_txn *txn)
{
    enum map_kind kind = map_kind(random_map);
    MDB_dbi database =
        map_database(random_map, databases[kind].all[random_below(databases[kind].count)]);
    uint8_t bytes[512];
    MDB_val key = random_key(bytes), data = {random_value_bytes(), value};
    MDB_cursor *cursor;

    memset(value, (int)random_below(256), data.mv_size);
    switch (random_below(5)) {
    case 0:
        cr_assert_eq(map_delete_any(txn, database, &key), 0);
        break;
    case 1:
        cr_assert_eq(mdb_cursor_open(txn, database, &cursor), 0);
        if (mdb_cursor_get(cursor, &key, &data, MDB_SET_RANGE) == 0 && !is_own(&key))
            cr_assert_eq(map_delete_at(cursor), 0);
        mdb_cursor_close(cursor);
        break;
    case 2: {
        int error = map_put(txn, database, &key, &data, MDB_NOOVERWRITE);
        cr_assert(error == 0 || error == E_EXISTS);
        break;
    }
    default:
        cr_assert_eq(map_put(txn, database, &key, &data, 0), 0);
    }
}

void random_write_some(unsigned count)
{
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    for (unsigned i = 0; i < count; i++)
        random_write(txn);
    cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
}

void random_put_large(const char *name, size_t bytes, char content)
{
    MDB_val key = {strlen(name), (void *)name}, data = {bytes, NULL};
    MDB_dbi database = map_database(random_map, MAP_VALUES_DB);
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    cr_assert_eq(map_put(txn, database, &key, &data, MDB_RESERVE), 0);
    memset(data.mv_data, content, bytes);
    cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
}

uint64_t random_growth(const struct map *map)
{
    static uint64_t last_bytes;
    uint64_t file_bytes, free_bytes;
    cr_assert_eq(map_space(map, &file_bytes, &free_bytes), 0);
    uint64_t growth = file_bytes - last_bytes;
    last_bytes = file_bytes;
    return growth;
}

int random_map_note(enum map_database database, const MDB_val *key, const MDB_val *data, void *arg)
{
    struct buf *state = arg;
    const uint64_t head[] = {database, key->mv_size, data->mv_size};
    cr_assert_eq(buf_append(state, head, sizeof(head)), 0);
    cr_assert_eq(buf_append(state, key->mv_data, key->mv_size), 0);
    cr_assert_eq(buf_append(state, data->mv_data, data->mv_size), 0);
    return 0;
}

/* Read at once, by LMDB alone. */
void random_map_read(struct map *map, struct buf *state)
{
    enum map_kind kind = map_kind(map);
    MDB_txn *txn;
    buf_clear(state);
    cr_assert_eq(map_write_begin(map, &txn), 0);
    for (unsigned i = 0; i < databases[kind].count; i++) {
        enum map_database database = databases[kind].all[i];
        MDB_cursor *cursor;
        MDB_val key, data;
        cr_assert_eq(mdb_cursor_open(txn, map_database(map, database), &cursor), 0);
        while (mdb_cursor_get(cursor, &key, &data, MDB_NEXT) == 0)
            if (!map_key_is(&key, MAP_META_CHECKSUM))
                random_map_note(database, &key, &data, state);
        mdb_cursor_close(cursor);
    }
    map_write_abort(map);
}

bool random_map_is_intact(void)
{
    struct map_copy *copy;
    bool is_over;
    cr_assert(map_has_checksum(random_map));
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    bool is_intact =
        map_copy_read(copy, UINT64_MAX, NULL, NULL, &is_over) == 0 && !map_copy_differs(copy);
    map_copy_end(&copy);
    return is_intact;
}
