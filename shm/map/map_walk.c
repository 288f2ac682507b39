/* map_walk.c - the place of a walk, and its list of gaps. */
#include "shm/map/map_walk.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_ahead.h"

/* ---- the place ---- */

int map_key_order(const MDB_val *a, const void *b, size_t b_len)
{
    size_t common = a->mv_size < b_len ? a->mv_size : b_len;
    int order = common > 0 ? memcmp(a->mv_data, b, common) : 0;

    return order != 0 ? order : (a->mv_size > b_len) - (a->mv_size < b_len);
}

/* A single zero byte is the lowest possible key. */
void map_place_enter(struct map_place *place, unsigned database)
{
    *place = (struct map_place){.database = database, .len = 1};
}

void map_place_follow(struct map_place *place, const MDB_val *key)
{
    memcpy(place->key, key->mv_data, key->mv_size);
    place->key[key->mv_size] = 0;
    place->len = key->mv_size + 1;
}

bool map_place_has_passed(const struct map_place *place, unsigned database, const MDB_val *key)
{
    return database != place->database ? database < place->database
                                       : map_key_order(key, place->key, place->len) < 0;
}

/* ---- gaps ---- */

#define MAP_GAPS_FIRST 4

void map_gaps_free(struct map_gaps *gaps)
{
    free(gaps->list);
    *gaps = (struct map_gaps){0};
}

void map_gaps_add(struct map_gaps *gaps, unsigned database, const MDB_val *key, size_t value_bytes)
{
    CHECK(key->mv_size <= MAP_KEY_BYTES);
    if (gaps->count == gaps->capacity)
        gaps->list = mem_grow(gaps->list, &gaps->capacity, sizeof(gaps->list[0]), MAP_GAPS_FIRST);
    struct map_gap *gap = &gaps->list[gaps->count++];
    gap->database = database;
    gap->key_len = key->mv_size;
    memcpy(gap->key, key->mv_data, key->mv_size);
    gap->value_bytes = value_bytes;
    gap->filled = 0;
    gaps->missing_bytes += value_bytes;
}

static void map_gaps_drop(struct map_gaps *gaps, unsigned at)
{
    const struct map_gap *gap = &gaps->list[at];

    gaps->missing_bytes -= gap->value_bytes - gap->filled;
    gaps->count--;
    memmove(&gaps->list[at], &gaps->list[at + 1], (gaps->count - at) * sizeof(*gap));
}

void map_gaps_remove(struct map_gaps *gaps, unsigned database, const MDB_val *key)
{
    for (unsigned i = 0; i < gaps->count; i++) {
        const struct map_gap *gap = &gaps->list[i];
        if (gap->database != database || map_key_order(key, gap->key, gap->key_len) != 0)
            continue;
        map_gaps_drop(gaps, i);
        return;
    }
}

int map_gaps_fill(struct map_gaps *gaps, const MDB_val *from, const MDB_val *into)
{
    struct map_gap *gap = &gaps->list[0];

    CHECK(gaps->count > 0);
    if (from->mv_size != gap->value_bytes || into->mv_size != gap->value_bytes)
        return E_CORRUPT;
    size_t left = gap->value_bytes - gap->filled;
    size_t bytes = left < MAP_GAP_BYTES ? left : MAP_GAP_BYTES;
    size_t ahead_bytes = left < 2 * bytes ? left : 2 * bytes; /* this piece and the next one */
    map_ahead_value((const uint8_t *)from->mv_data + gap->filled, ahead_bytes);
    memcpy((uint8_t *)into->mv_data + gap->filled, (const uint8_t *)from->mv_data + gap->filled,
           bytes);
    gap->filled += bytes;
    gaps->missing_bytes -= bytes;
    if (gap->filled == gap->value_bytes)
        map_gaps_drop(gaps, 0);
    return 0;
}
