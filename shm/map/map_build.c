/* map_build.c - see map_build.h. LMDB without locks: nobody else knows the file yet. */
#include "shm/map/map_build.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/memory.h"
#include "shm/map/map_private.h"

struct map_build {
    MDB_env *env;
    MDB_txn *txn;
    MDB_cursor *cursor; /* NULL: not in this transaction yet */
    MDB_dbi databases[MAP_DATABASE_COUNT];
    enum map_database database; /* the cursor's */
};

static int build_error(int lmdb_error)
{
    if (lmdb_error == 0)
        return 0;
    errno = lmdb_error > 0 ? lmdb_error : EINVAL;
    return errno == ENOSPC || errno == EDQUOT ? E_STORAGE_FULL : E_IO;
}

static int build_open(struct map_build *build, const char *path)
{
    const unsigned flags = MDB_NOSUBDIR | MDB_NOLOCK | MDB_NOSYNC | MDB_NORDAHEAD;

    int error = mdb_env_create(&build->env);
    if (error == 0)
        error = mdb_env_set_mapsize(build->env, memory_map_bytes());
    if (error == 0)
        error = mdb_env_set_maxdbs(build->env, MAP_DATABASE_COUNT);
    if (error == 0)
        error = mdb_env_open(build->env, path, flags, 0600);
    if (error == 0)
        error = mdb_txn_begin(build->env, NULL, 0, &build->txn);
    return build_error(error);
}

int map_build_begin(struct map_build **out, const char *path, enum map_kind kind)
{
    struct map_build *build = mem_alloc(sizeof(*build));

    int error = build_open(build, path);
    for (unsigned i = 0; i < MAP_DATABASE_COUNT && error == 0; i++) {
        if (map_is_state(kind, i))
            error = build_error(
                mdb_dbi_open(build->txn, map_database_name(i), MDB_CREATE, &build->databases[i]));
    }
    if (error != 0)
        map_build_close(&build);
    *out = build;
    return error;
}

static void build_leave(struct map_build *build)
{
    if (build->cursor != NULL)
        mdb_cursor_close(build->cursor);
    build->cursor = NULL;
}

int map_build_add(struct map_build *build, enum map_database database, const MDB_val *key,
                  const MDB_val *data)
{
    MDB_val where = *key, what = *data;

    if (build->cursor != NULL && build->database != database)
        build_leave(build);
    if (build->cursor == NULL) {
        build->database = database;
        int error =
            build_error(mdb_cursor_open(build->txn, build->databases[database], &build->cursor));
        if (error != 0)
            return error;
    }
    return build_error(mdb_cursor_put(build->cursor, &where, &what, MDB_APPEND));
}

static int build_commit(struct map_build *build, uint64_t *end)
{
    MDB_envinfo info;
    MDB_stat stat;

    build_leave(build);
    int error = build_error(mdb_txn_commit(build->txn));
    build->txn = NULL; /* freed by LMDB in either case */
    if (error != 0)
        return error;
    mdb_env_info(build->env, &info);
    mdb_env_stat(build->env, &stat);
    *end = (info.me_last_pgno + 1) * stat.ms_psize;
    return 0;
}

int map_build_flush(struct map_build *build, uint64_t *end)
{
    int error = build_commit(build, end);
    return error != 0 ? error : build_error(mdb_txn_begin(build->env, NULL, 0, &build->txn));
}

/* LMDB does not write a last page that is free, so this extends the file to its declared length. */
int map_build_finish(struct map_build *build, uint64_t sum, uint64_t *bytes)
{
    const struct map_checksum checksum = {.sum = sum, .is_known = true};
    int fd;

    int error = build_error(map_checksum_store(&checksum, build->txn, build->databases[MAP_META]));
    if (error == 0)
        error = build_commit(build, bytes);
    if (error != 0)
        return error;
    CHECK(mdb_env_get_fd(build->env, &fd) == 0);
    return ftruncate(fd, (off_t)*bytes) == 0 ? 0 : build_error(errno);
}

void map_build_close(struct map_build **build_pointer)
{
    struct map_build *build = *build_pointer;

    *build_pointer = NULL;
    if (build == NULL)
        return;
    build_leave(build);
    if (build->txn != NULL)
        mdb_txn_abort(build->txn);
    if (build->env != NULL)
        mdb_env_close(build->env);
    free(build);
}
