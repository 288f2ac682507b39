/* map_ahead.h - reads a map's pages from the disk before they are needed.
 *
 * Maps are mapped without read-ahead, because most records are small. A process that needs many
 * pages would wait for the disk at each one that is not in memory, and on a busy machine also for
 * the processor.
 *
 * A walk needs nearly every page. So when it first comes to a piece of the file, the kernel reads
 * the whole piece.
 */
#ifndef INSI_SHM_MAP_AHEAD_H
#define INSI_SHM_MAP_AHEAD_H

#include <stddef.h>
#include <stdint.h>

#include <lmdb.h>

#define MAP_AHEAD_BYTES (256u << 10)      /* size of a piece */
#define MAP_AHEAD_SHORT_BYTES (32u << 10) /* shorter values are not read ahead */

struct map_ahead {
    size_t pieces;
    uint8_t *begun; /* a bit for each piece */
};

void map_ahead_init(struct map_ahead *ahead);
void map_ahead_free(struct map_ahead *ahead);

/* Begins to read the pieces where these bytes of the map lie, unless that was done before. */
void map_ahead_read(struct map_ahead *ahead, const MDB_val *bytes);

/* To be called before all bytes of a value are read or written. Begins to read their pages, which a
 * write needs, too. Does nothing if the value is short. */
void map_ahead_value(const void *data, size_t bytes);

#endif
