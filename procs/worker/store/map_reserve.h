/* map_reserve.h - ensures that the disk has a block for each page that a worker writes.
 *
 * A map is written through memory. If the file system has no block for a page, the write ends in a
 * SIGBUS. So the worker begins no transaction unless the node's ballast (base/os/ballast.h)
 * has space for it. Other free space does not count: others may take it at the same time, and it
 * does not reflect a quota. If a page finds no block, the handler of SIGBUS (store.c) takes one
 * from the ballast, and the transaction continues.
 *
 * All workers that have a map on the disk share the one ballast.
 */
#ifndef INSI_PROCS_WORKER_STORE_MAP_RESERVE_H
#define INSI_PROCS_WORKER_STORE_MAP_RESERVE_H

#include <stdint.h>

#define MAP_RESERVE_MIN_BYTES (8u << 20) /* the ballast that a transaction needs to begin */

/* Opens and refills the ballast at this path; the string must outlive the process. Later calls
 * do nothing, because they would take the space of a map that was just discarded. */
void map_reserve_open(const char *path);

/* Whether there is space to begin a transaction. Tries to refill the ballast. */
bool map_reserve_has_space(void);
/* Frees what the disk lacks for a new map of this size, but keeps MAP_RESERVE_MIN_BYTES. Frees
 * nothing if that would not be enough. */
void map_reserve_make_space(uint64_t bytes);
/* Whether the open transaction took blocks from the ballast. Then it should end soon. */
bool map_reserve_was_used(void);
/* Refills the ballast if there is space again. Call it periodically. */
void map_reserve_refill(void);

/* For the handler of SIGBUS: frees blocks of the ballast. True: try to write the page again. */
bool map_reserve_give(void);
/* For the handler of SIGBUS: if the disk is full, the fault does not mean a damaged map. */
bool map_reserve_disk_is_full(void);

#endif
