/* map_ahead.c - asks the kernel to read pages ahead. */
#include "shm/map/map_ahead.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/os/memory.h"

void map_ahead_init(struct map_ahead *ahead)
{
    ahead->pieces = memory_map_bytes() / MAP_AHEAD_BYTES + 1;
    ahead->begun = mem_alloc(ahead->pieces / 8 + 1);
}

void map_ahead_free(struct map_ahead *ahead)
{
    free(ahead->begun);
    ahead->begun = NULL;
}

/* The kernel reads a limited number of pages for each call. */
void map_ahead_value(const void *data, size_t bytes)
{
    if (bytes < MAP_AHEAD_SHORT_BYTES)
        return;
    uintptr_t end = (uintptr_t)data + bytes;
    uintptr_t piece = (uintptr_t)data & ~((uintptr_t)sysconf(_SC_PAGESIZE) - 1);
    for (; piece < end; piece += MAP_AHEAD_BYTES)
        (void)madvise((void *)piece, end - piece < MAP_AHEAD_BYTES ? end - piece : MAP_AHEAD_BYTES,
                      MADV_WILLNEED);
}

/* A map has no more pieces than there are bits. So the remainder of its address identifies a piece,
 * wherever LMDB has put the map. */
void map_ahead_read(struct map_ahead *ahead, const MDB_val *bytes)
{
    uintptr_t first = (uintptr_t)bytes->mv_data / MAP_AHEAD_BYTES;
    uintptr_t end = ((uintptr_t)bytes->mv_data + bytes->mv_size) / MAP_AHEAD_BYTES + 1;

    for (uintptr_t piece = first; piece < end; piece++) {
        size_t number = piece % ahead->pieces;
        uint8_t bit = (uint8_t)(1u << number % 8);
        if ((ahead->begun[number / 8] & bit) != 0)
            continue;
        ahead->begun[number / 8] |= bit;
        (void)madvise((void *)(piece * MAP_AHEAD_BYTES), MAP_AHEAD_BYTES, MADV_WILLNEED);
    }
}
