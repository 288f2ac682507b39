/* map_place.h - how far a walk through the records of a map has come. The walk takes the databases
 * in the order of enum map_database, and each in the order of its keys. */
#ifndef INSI_SHM_MAP_PLACE_H
#define INSI_SHM_MAP_PLACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <lmdb.h>

#define MAP_KEY_BYTES 511 /* LMDB's longest; ours are shorter by two at least */

struct map_place { /* everything before this key of this database has been passed */
    unsigned database;
    size_t len;
    uint8_t key[MAP_KEY_BYTES];
};

int map_key_order(const MDB_val *a, const void *b, size_t b_len); /* LMDB's: below 0, 0, above */

void map_place_enter(struct map_place *place, unsigned database);   /* before its first key */
void map_place_follow(struct map_place *place, const MDB_val *key); /* right after this key */
bool map_place_has_passed(const struct map_place *place, unsigned database, const MDB_val *key);

#endif
