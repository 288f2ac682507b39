/* map_room.c - gives the map blocks from the disk reserve when the disk is full. */
#include "procs/worker/map_room.h"

#include <errno.h>
#include <signal.h>
#include <stddef.h>

#include "base/disk_reserve.h"
#include "base/log.h"

static struct {
    const char *path;
    int fd; /* -1: there was no space for the file itself */
    volatile sig_atomic_t is_short;
} map_room = {.fd = -1};

void map_room_refill(void)
{
    if (map_room.fd < 0)
        map_room.fd = disk_reserve_open(map_room.path);
    if (map_room.fd < 0)
        LOG_DEBUG("ballast_not_opened", LOG_STR("path", map_room.path), LOG_ERRNO(errno));
    disk_reserve_fill(map_room.fd);
}

void map_room_open(const char *path)
{
    map_room.path = path;
    map_room_refill();
}

bool map_room_is_there(void)
{
    map_room.is_short = 0;
    if (disk_reserve_held(map_room.fd) < MAP_ROOM_LEAST_BYTES)
        map_room_refill();
    return disk_reserve_held(map_room.fd) >= MAP_ROOM_LEAST_BYTES;
}

bool map_room_is_short(void)
{
    return map_room.is_short;
}

bool map_room_is_gone(void)
{
    return disk_reserve_disk_is_full(map_room.fd);
}

bool map_room_give(void)
{
    if (!disk_reserve_give(map_room.fd, DISK_RESERVE_PIECE_BYTES))
        return false;
    map_room.is_short = 1;
    return true;
}
