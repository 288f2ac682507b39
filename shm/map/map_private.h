/* map_private.h - what the files of the map share. map_write.c (records) is at the bottom, then
 * come map.c (opening, transactions) and map_file.c (sizes, moves). map_build.c, map_copy.c and
 * map_compaction.c use these. The last two learn of writes as observers. */
#ifndef INSI_SHM_MAP_PRIVATE_H
#define INSI_SHM_MAP_PRIVATE_H

#include "base/os/path.h"
#include "shm/map/map.h"
#include "shm/map/map_checksum.h"
#include "shm/map/map_write.h"

#define MAP_META_APPLIED "applied_index"
#define MAP_FILE_BYTES (PATH_BYTES + 16)
#define MAP_HANDLES (MAP_DATABASE_COUNT + 10) /* LMDB counts two databases of its own */

/* Follows the writer's transactions. It is the first member of its owner's struct. */
struct map_observer {
    /* A record of the open transaction is about to change. An error stops the write. */
    int (*on_change)(struct map_observer *observer, MDB_txn *txn, unsigned number,
                     const MDB_val *key);
    /* The transaction is about to be committed. An error aborts it. */
    int (*on_commit)(struct map_observer *observer, MDB_txn *txn, uint64_t applied_index);
    void (*on_end)(struct map_observer *observer, bool is_committed);
};

enum { MAP_COPY, MAP_COMPACTION, MAP_OBSERVERS };

struct map_prefetch_credit { /* map_prefetch.c */
    uint64_t keys;           /* keys that may still be prefetched */
    uint64_t reads;          /* the thread's reads from the disk, at polled_ns */
    uint64_t polled_ns;
};

struct map {
    MDB_env *env;
    MDB_txn *txn; /* reader: kept and renewed; writer: the open one */
    MDB_dbi databases[MAP_DATABASE_COUNT];
    MDB_cursor *cursors[MAP_DATABASE_COUNT]; /* of the writer's open transaction, or nullptr */
    uint8_t numbers[MAP_HANDLES];            /* database numbers, indexed by handle */
    uint64_t applied_index;
    enum map_kind kind;
    bool writable;
    bool is_fresh;
    bool was_truncated;
    bool has_new_databases;                        /* the opening has created some */
    bool in_use;                                   /* a transaction is open */
    struct map_observer *observers[MAP_OBSERVERS]; /* NULL: none is active */
    bool has_leftovers; /* an ended copy has left records: the next commit removes them */
    uint64_t changed;   /* records of the state, without "meta" */
    struct map_work work;
    struct map_meter meter;
    struct map_prefetch_credit prefetch_credit;
    struct map_checksum checksum;       /* as of the last commit */
    uint64_t sum_change;                /* what the open transaction changes in the sum */
    uint32_t seeds[MAP_DATABASE_COUNT]; /* for map_checksum_of */
    bool is_mirror;                     /* a compaction fills it, and supplies the checksum */
    struct {                            /* the last put, if its caller fills in the value */
        uint32_t key_crc;
        MDB_val data; /* NULL: there is none */
    } reserved;
    char folder[PATH_BYTES];
};

static inline bool map_key_is(const MDB_val *key, const char *name)
{
    return slice_equal(slice_of(key->mv_data, key->mv_size), slice_text(name));
}

/* Whether this record of "meta" is a part of the state. */
static inline bool map_meta_is_state(const MDB_val *key)
{
    return !map_key_is(key, MAP_META_CHANGES) && !map_key_is(key, MAP_META_CHECKSUM);
}

/* The checksum with the writes of the open transaction. */
struct map_checksum map_current_checksum(struct map *map);

const char *map_database_name(unsigned database);
/* Whether the database is a part of the state in maps of this kind. */
bool map_is_state(enum map_kind kind, unsigned database);
/* Whether maps of this kind keep it from one opening to the next: the state and "changes". */
bool map_persists(enum map_kind kind, unsigned database);
uint64_t map_stat_bytes(const MDB_stat *stat); /* size of a database's pages */
/* Logs E_CORRUPT and E_IO; the others are for the caller to judge. */
[[nodiscard]] int map_error(const struct map *map, const char *what, int lmdb_error);
/* Renews a read transaction, and repeats that until its number and its roots belong together. LMDB
 * reads them one after the other. E_IO, E_CORRUPT. */
[[nodiscard]] int map_renew(const struct map *map, MDB_txn *txn);

#endif
