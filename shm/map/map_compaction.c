/* map_compaction.c - copies a map into a new one, and repeats changes of copied records there. */
#include "shm/map/map_compaction.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "shm/map/map_ahead.h"
#include "shm/map/map_private.h"
#include "shm/map/map_walk.h"
#include "shm/map/map_write.h"

#define COMPACTION_STEP_BYTES (256u << 10)
#define COMPACTION_NOTED_BYTES (1u << 30)    /* more keys than any transaction changes */
#define COMPACTION_KEEP_BYTES (64u << 10)    /* memory kept for those keys between transactions */
#define COMPACTION_AT_ONCE_BYTES (16u << 20) /* of large values, in each commit */
#define COMPACTION_LEAVES_BYTES (8u << 20)   /* must stay free for the other pages of both maps */

/* How LMDB fills the leaf pages of a database whose records are appended. */
struct leaf {
    size_t page_bytes, capacity, node_max;
    size_t used; /* bytes used in the last page */
};

struct map_compaction {
    struct map_observer super;
    struct map *map, *to;
    struct map_place place;
    struct leaf leaf;
    uint64_t pages;         /* pages that the records so far would fill */
    struct buf noted;       /* changed by the open transaction: database(1) len(2) key */
    struct map_gaps gaps;   /* large values that the new map does not have yet */
    uint64_t at_once_bytes; /* of large values that the open transaction has brought there */
    struct map_ahead ahead;
};

/* ---- pages ---- */

#define LEAF_PAGE_HEAD 16
#define LEAF_NODE_HEAD 8
#define LEAF_POINTER 2 /* from the head of the page to the node */

static void leaf_init(struct leaf *leaf, const struct map *map)
{
    MDB_stat stat;

    CHECK(mdb_env_stat(map->env, &stat) == 0);
    leaf->page_bytes = stat.ms_psize;
    leaf->capacity = leaf->page_bytes - LEAF_PAGE_HEAD;
    leaf->node_max = (leaf->capacity / 2 & ~(size_t)1) - LEAF_POINTER;
    leaf->used = leaf->capacity;
}

/* A long value lies in pages of its own. */
static bool leaf_keeps_apart(const struct leaf *leaf, const MDB_val *key, const MDB_val *data)
{
    return LEAF_NODE_HEAD + key->mv_size + data->mv_size > leaf->node_max;
}

static size_t leaf_node_bytes(const struct leaf *leaf, const MDB_val *key, const MDB_val *data)
{
    size_t bytes = LEAF_NODE_HEAD + key->mv_size + LEAF_POINTER;

    bytes += leaf_keeps_apart(leaf, key, data) ? sizeof(size_t) : data->mv_size;
    return (bytes + 1) & ~(size_t)1;
}

/* How many pages the record adds. */
static uint64_t leaf_add(struct leaf *leaf, const MDB_val *key, const MDB_val *data)
{
    size_t bytes = leaf_node_bytes(leaf, key, data);
    uint64_t pages = 0;

    if (leaf->used + bytes > leaf->capacity) {
        leaf->used = 0;
        pages++;
    }
    leaf->used += bytes;
    if (leaf_keeps_apart(leaf, key, data))
        pages += (LEAF_PAGE_HEAD + data->mv_size + leaf->page_bytes - 1) / leaf->page_bytes;
    return pages;
}

/* ---- usage ---- */

int map_usage(struct map *map, struct map_usage *out)
{
    uint64_t free_bytes;
    MDB_stat stat = {0};
    MDB_txn *txn;

    *out = (struct map_usage){.changed = map->changed};
    int error = map_space(map, &out->file_bytes, &free_bytes);
    if (error == 0)
        error = map_write_begin(map, &txn); /* only to read */
    if (error != 0)
        return error;
    error = map_data_size(map, txn, &out->page_bytes, &out->records);
    if (error == 0 && map_persists(map->kind, MAP_CHANGES))
        error = map_error(map, "stat", mdb_stat(txn, map->databases[MAP_CHANGES], &stat));
    out->changes_bytes = map_stat_bytes(&stat);
    if (error == 0)
        error = map_error(map, "stat", mdb_stat(txn, map->databases[MAP_BEFORE], &stat));
    const uint64_t taken_bytes = map_used_bytes(out) + map_stat_bytes(&stat);
    out->free_bytes = map_end(map) - MIN(map_end(map), taken_bytes);
    map_write_abort(map);
    return error;
}

uint64_t map_used_bytes(const struct map_usage *usage)
{
    return usage->page_bytes + usage->changes_bytes;
}

/* ---- the new map ---- */

uint64_t map_compaction_new_bytes(const struct map_usage *usage)
{
    return map_used_bytes(usage) / 2 * 3;
}

/* Puts a record into the new map. A large value only gets its pages; the next steps copy it. */
static int map_compaction_put(struct map_compaction *compaction, MDB_txn *into, unsigned database,
                              MDB_val *key, const MDB_val *data, unsigned flags)
{
    MDB_dbi handle = compaction->to->databases[database];
    MDB_val stored = *data;

    if (data->mv_size <= MAP_GAP_BYTES)
        return map_put(into, handle, key, &stored, flags);
    int error =
        map_error(compaction->to, "put", mdb_put(into, handle, key, &stored, flags | MDB_RESERVE));
    if (error == 0)
        map_gaps_add(&compaction->gaps, database, key, data->mv_size);
    return error;
}

/* The new map takes over the checksum. One of its own would hide damage that was copied. */
static int map_compaction_commit(struct map_compaction *compaction, uint64_t applied_index)
{
    compaction->to->checksum = map_current_checksum(compaction->map);
    return map_write_commit(compaction->to, applied_index);
}

static int map_compaction_get(const struct map *map, MDB_txn *txn, const struct map_gap *gap,
                              MDB_val *value)
{
    MDB_val key = {gap->key_len, (void *)gap->key};

    return map_error(map, "get", mdb_get(txn, map->databases[gap->database], &key, value));
}

static int map_compaction_fill(struct map_compaction *compaction, MDB_txn *from, MDB_txn *into)
{
    const struct map_gap *gap = &compaction->gaps.list[0];
    MDB_val value, reserved;

    int error = map_compaction_get(compaction->map, from, gap, &value);
    if (error == 0)
        error = map_compaction_get(compaction->to, into, gap, &reserved);
    return error != 0 ? error : map_gaps_fill(&compaction->gaps, &value, &reserved);
}

/* ---- the writer ---- */

static int map_compaction_on_change(struct map_observer *super, MDB_txn *, unsigned number,
                                    const MDB_val *key)
{
    struct map_compaction *compaction = (struct map_compaction *)super;
    const uint8_t head[] = {(uint8_t)number, (uint8_t)key->mv_size, (uint8_t)(key->mv_size >> 8)};
    struct buf *noted = &compaction->noted;

    if (compaction->to == NULL || !map_place_has_passed(&compaction->place, number, key))
        return 0;
    CHECK(buf_append(noted, head, sizeof(head)) == 0);
    CHECK(buf_append(noted, key->mv_data, key->mv_size) == 0);
    return 0;
}

static void map_compaction_on_end(struct map_observer *super, bool)
{
    struct map_compaction *compaction = (struct map_compaction *)super;

    compaction->at_once_bytes = 0;
    buf_clear(&compaction->noted);
    buf_shrink(&compaction->noted, COMPACTION_KEEP_BYTES);
}

/* A gap begins again with each change of its value. So the steps would never catch up with values
 * that change all the time, as jobs do at each of their steps. */
static bool map_compaction_brings_at_once(const struct map_compaction *compaction, size_t bytes)
{
    const uint64_t needed_bytes = COMPACTION_LEAVES_BYTES + compaction->gaps.missing_bytes + bytes;

    return bytes > MAP_GAP_BYTES && compaction->at_once_bytes + bytes <= COMPACTION_AT_ONCE_BYTES &&
           map_has_space(compaction->to, needed_bytes);
}

static int map_compaction_bring(struct map_compaction *compaction, MDB_txn *from, MDB_txn *into,
                                unsigned database, MDB_val *key)
{
    const struct map *map = compaction->map;
    MDB_val data;

    map_gaps_remove(&compaction->gaps, database, key);
    int found = mdb_get(from, map->databases[database], key, &data);
    if (found == MDB_NOTFOUND)
        return map_delete_any(into, compaction->to->databases[database], key);
    if (found != 0)
        return map_error(map, "get", found);
    if (!map_compaction_brings_at_once(compaction, data.mv_size))
        return map_compaction_put(compaction, into, database, key, &data, 0);
    compaction->at_once_bytes += data.mv_size;
    return map_put(into, compaction->to->databases[database], key, &data, 0);
}

static int map_compaction_on_commit(struct map_observer *super, MDB_txn *from,
                                    uint64_t applied_index)
{
    struct map_compaction *compaction = (struct map_compaction *)super;
    const struct buf *noted = &compaction->noted;
    MDB_txn *into;

    if (noted->len == 0)
        return 0;
    int error = map_write_begin(compaction->to, &into);
    if (error != 0)
        return error;
    for (size_t at = 0; at < noted->len && error == 0;) {
        const uint8_t *head = noted->data + at;
        MDB_val key = {head[1] | (size_t)head[2] << 8, noted->data + at + 3};
        error = map_compaction_bring(compaction, from, into, head[0], &key);
        at += 3 + key.mv_size;
    }
    if (error == 0)
        return map_compaction_commit(compaction, applied_index);
    map_write_abort(compaction->to);
    return error;
}

/* ---- begin and end ---- */

void map_compaction_begin(struct map_compaction **out, struct map *map, struct map *to)
{
    struct map_compaction *compaction = mem_alloc(sizeof(*compaction));

    CHECK(map->observers[MAP_COMPACTION] == NULL && !map->in_use);
    compaction->super = (struct map_observer){map_compaction_on_change, map_compaction_on_commit,
                                              map_compaction_on_end};
    compaction->map = map;
    compaction->to = to;
    map_place_enter(&compaction->place, 0);
    leaf_init(&compaction->leaf, map);
    buf_init(&compaction->noted, COMPACTION_NOTED_BYTES);
    if (to != NULL) {
        map_ahead_init(&compaction->ahead);
        to->is_mirror = true;
    }
    map->observers[MAP_COMPACTION] = &compaction->super;
    map->changed = 0;
    *out = compaction;
}

void map_compaction_end(struct map_compaction **compaction_pointer)
{
    struct map_compaction *compaction = *compaction_pointer;

    *compaction_pointer = NULL;
    if (compaction == NULL)
        return;
    CHECK(!compaction->map->in_use);
    compaction->map->observers[MAP_COMPACTION] = NULL;
    buf_fini(&compaction->noted);
    map_gaps_free(&compaction->gaps);
    map_ahead_free(&compaction->ahead);
    free(compaction);
}

bool map_compaction_is_over(const struct map_compaction *compaction)
{
    return compaction->place.database == MAP_DATABASE_COUNT && compaction->gaps.count == 0;
}

uint64_t map_compaction_missing_bytes(const struct map_compaction *compaction)
{
    return compaction->gaps.missing_bytes;
}

uint64_t map_compaction_data_bytes(const struct map_compaction *compaction)
{
    return compaction->pages * compaction->leaf.page_bytes;
}

/* ---- the walk ---- */

struct compaction_step {
    struct map_compaction *compaction;
    MDB_txn *from, *into; /* into: NULL when it only measures */
    uint64_t bytes;
    uint64_t end_ns;
};

/* Makes LMDB begin a new page, by appending a filler that does not fit the current one. The caller
 * then overwrites the filler with the record. */
static int map_compaction_begin_page(const struct compaction_step *step, MDB_dbi database,
                                     MDB_val *key)
{
    const struct leaf *leaf = &step->compaction->leaf;
    MDB_val filler = {leaf->capacity - leaf->used, NULL};

    int error = map_put(step->into, database, key, &filler, MDB_APPEND | MDB_RESERVE);
    if (error == 0)
        memset(filler.mv_data, 0, filler.mv_size);
    return error;
}

static int map_compaction_append(struct compaction_step *step, MDB_val *key, MDB_val *data)
{
    struct map_compaction *compaction = step->compaction;
    struct leaf *leaf = &compaction->leaf;
    MDB_dbi database = compaction->to->databases[compaction->place.database];
    unsigned flags = MDB_APPEND;
    int error = 0;

    map_ahead_read(&compaction->ahead, key);
    if (data->mv_size <= MAP_GAP_BYTES)
        map_ahead_read(&compaction->ahead, data);
    if (compaction->place.database == MAP_META)
        flags = 0; /* the new map has some of these records already */
    else if (compaction->place.database != MAP_CHANGES && leaf->used >= leaf->capacity / 4 * 3 &&
             leaf->used < leaf->capacity) {
        error = map_compaction_begin_page(step, database, key);
        leaf->used = leaf->capacity;
        flags = 0;
    }
    return error != 0 ? error
                      : map_compaction_put(compaction, step->into, compaction->place.database, key,
                                           data, flags);
}

static int map_compaction_visit(struct compaction_step *step, MDB_val *key, MDB_val *data)
{
    struct map_compaction *compaction = step->compaction;

    if (key->mv_size >= MAP_KEY_BYTES)
        return E_CORRUPT;
    int error = step->into != NULL ? map_compaction_append(step, key, data) : 0;
    compaction->pages += leaf_add(&compaction->leaf, key, data);
    map_place_follow(&compaction->place, key);
    step->bytes += key->mv_size + (step->into != NULL ? data->mv_size : 0);
    return error;
}

static bool map_compaction_has_time(const struct compaction_step *step)
{
    return step->bytes < COMPACTION_STEP_BYTES && clock_boot_ns() < step->end_ns;
}

/* Walks the current database from compaction->place on, until the step is over. */
static int map_compaction_walk_database(struct compaction_step *step)
{
    struct map_compaction *compaction = step->compaction;
    const struct map *map = compaction->map;
    MDB_val key = {compaction->place.len, compaction->place.key}, data;
    MDB_cursor *cursor;

    MDB_dbi database = map->databases[compaction->place.database];
    int error = map_error(map, "cursor", mdb_cursor_open(step->from, database, &cursor));
    if (error != 0)
        return error;
    int found = mdb_cursor_get(cursor, &key, &data, MDB_SET_RANGE);
    while (found == 0 && error == 0) {
        error = map_compaction_visit(step, &key, &data);
        if (error != 0 || !map_compaction_has_time(step))
            break;
        found = mdb_cursor_get(cursor, &key, &data, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    if (error != 0 || found == 0)
        return error;
    map_place_enter(&compaction->place, compaction->place.database + 1);
    compaction->leaf.used = compaction->leaf.capacity;
    return found == MDB_NOTFOUND ? 0 : map_error(map, "cursor", found);
}

static bool map_compaction_takes(const struct map_compaction *compaction, unsigned database)
{
    const enum map_kind kind = compaction->map->kind;

    return compaction->to != NULL ? map_persists(kind, database) : map_is_state(kind, database);
}

/* Passes at least one record or database, so that the walk also ends on a machine so busy that the
 * time is over before it begins. */
static int map_compaction_walk(struct compaction_step *step)
{
    struct map_compaction *compaction = step->compaction;
    int error = 0;

    do {
        if (map_compaction_takes(compaction, compaction->place.database))
            error = map_compaction_walk_database(step);
        else
            map_place_enter(&compaction->place, compaction->place.database + 1);
    } while (error == 0 && compaction->place.database < MAP_DATABASE_COUNT &&
             map_compaction_has_time(step));
    return error;
}

int map_compaction_step(struct map_compaction *compaction, uint64_t limit_ns, bool *is_over)
{
    struct compaction_step step = {.compaction = compaction, .end_ns = clock_boot_ns() + limit_ns};
    struct map *map = compaction->map, *to = compaction->to;

    int error = map_write_begin(map, &step.from); /* only to read */
    if (error != 0)
        return error;
    if (to != NULL)
        error = map_write_begin(to, &step.into);
    if (error == 0 && compaction->gaps.count > 0)
        error = map_compaction_fill(compaction, step.from, step.into);
    else if (error == 0)
        error = map_compaction_walk(&step);
    map_write_abort(map);
    if (step.into != NULL && error == 0)
        error = map_compaction_commit(compaction, map->applied_index);
    else if (step.into != NULL)
        map_write_abort(to);
    *is_over = map_compaction_is_over(compaction);
    return error;
}

/* ---- switching to the new map ---- */

void map_exchange(struct map *map, struct map *to)
{
    const struct map old = *map;

    CHECK(map->observers[MAP_COPY] == NULL && map->observers[MAP_COMPACTION] == NULL &&
          !map->in_use && !to->in_use);
    CHECK(memcmp(map->databases, to->databases, sizeof(map->databases)) == 0);
    *map = *to;
    *to = old;
    map->is_fresh = old.is_fresh;
    map->meter = old.meter;
    map->checksum = old.checksum;
    map->is_mirror = false;
    map->applied_index = old.applied_index;
    map->changed = 0;
    mdb_env_set_userctx(map->env, map);
    mdb_env_set_userctx(to->env, to);
}
