/* random_map.h - a map in a folder of its own that random writes fill, and what it holds. */
#ifndef INSI_TESTS_RANDOM_MAP_H
#define INSI_TESTS_RANDOM_MAP_H

#include "base/buf.h"
#include "shm/map/map.h"

#define RANDOM_STATE_BYTES (128u << 20)

extern char random_folder[64];
extern struct map *random_map; /* opened by the test */

void random_map_init(void); /* before and after each test */
void random_map_fini(void);

/* Opens the map again, after removing its file from memory. */
void random_map_forget(void);

void random_seed(uint64_t seed);
unsigned random_below(unsigned limit);

void random_write(MDB_txn *txn); /* changes, or tries to change, one record of any database */
void random_write_some(unsigned count); /* in a transaction */

/* Writes a value with a commit of its own, and copies nothing. */
void random_put_large(const char *name, size_t bytes, char content);
/* How much the map's file has grown since the last call. Pages take space when they are written. */
uint64_t random_growth(const struct map *map);

/* All records of the state, in the order of databases and keys. */
void random_map_read(struct map *map, struct buf *state);
int random_map_note(enum map_database database, const MDB_val *key, const MDB_val *data, void *arg);
/* Whether random_map passes the check of a copy. It must have a checksum. */
bool random_map_is_intact(void);

#endif
