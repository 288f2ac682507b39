/* rewriting.h - copies and compactions of a map, in small steps between the commands that a test
 * applies to it. A map that is rewritten must end up like one that never was. */
#ifndef INSI_TESTS_UNIT_WORKER_REWRITING_H
#define INSI_TESTS_UNIT_WORKER_REWRITING_H

#include "base/buf.h"
#include "shm/map/map.h"

#define REWRITING_STATE_BYTES (256u << 20)

/* Enables rewriting_step. The seed decides what it does. */
void rewriting_begin(uint64_t seed);
/* Begins, continues, abandons or finishes a copy and a compaction; only reads while a transaction
 * is open. Fails the test if a copy is not the state of its beginning. */
void rewriting_step(struct map *map);
void rewriting_stop(void); /* before the map is closed: both end where they are */
/* How many copies were complete, and how often the map changed over, since rewriting_begin. */
extern unsigned rewriting_copies, rewriting_compactions;
void rewriting_end(void); /* rewriting_step does nothing again */

/* All records of the state, in the order of databases and keys, and the changes that the map
 * retains. No transaction may be open. */
void rewriting_read(struct map *map, struct buf *state);

/* For seeds from 1 on: the same run ends in the same state with copies and compactions as without.
 * The run begins with an empty map, and ends with rewriting_read. */
typedef void rewriting_run_fn(uint64_t seed, struct buf *state);
void rewriting_compare(rewriting_run_fn *run, uint64_t seeds);

#endif
