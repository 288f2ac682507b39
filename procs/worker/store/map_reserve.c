/* map_reserve.c - gives the map blocks from the ballast when the disk is full. */
#include "procs/worker/store/map_reserve.h"

#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <sys/param.h>

#include "base/log.h"
#include "base/os/ballast.h"

static struct {
    const char *path;
    int fd; /* -1: there was no space for the file itself */
    volatile sig_atomic_t was_used;
} map_reserve = {.fd = -1};

void map_reserve_refill(void)
{
    if (map_reserve.fd < 0)
        map_reserve.fd = ballast_open(map_reserve.path);
    if (map_reserve.fd < 0)
        LOG_DEBUG("ballast_not_opened", LOG_STR("path", map_reserve.path), LOG_ERRNO(errno));
    ballast_fill(map_reserve.fd);
}

void map_reserve_open(const char *path)
{
    if (map_reserve.path != NULL)
        return;
    map_reserve.path = path;
    map_reserve_refill();
}

bool map_reserve_has_space(void)
{
    map_reserve.was_used = 0;
    if (ballast_held(map_reserve.fd) < MAP_RESERVE_MIN_BYTES)
        map_reserve_refill();
    return ballast_held(map_reserve.fd) >= MAP_RESERVE_MIN_BYTES;
}

void map_reserve_make_space(uint64_t bytes)
{
    const uint64_t held_bytes = ballast_held(map_reserve.fd);
    const uint64_t spare_bytes = held_bytes - MIN(held_bytes, MAP_RESERVE_MIN_BYTES);
    const uint64_t free_bytes = ballast_free_bytes(map_reserve.fd);
    const uint64_t wanted_bytes = bytes + BALLAST_CRUMB_BYTES; /* for metadata and the mark */

    if (free_bytes < wanted_bytes && free_bytes + spare_bytes >= bytes)
        (void)ballast_give(map_reserve.fd, (unsigned)MIN(spare_bytes, wanted_bytes - free_bytes));
}

bool map_reserve_was_used(void)
{
    return map_reserve.was_used;
}

bool map_reserve_disk_is_full(void)
{
    return ballast_disk_is_full(map_reserve.fd);
}

bool map_reserve_give(void)
{
    if (!ballast_give(map_reserve.fd, BALLAST_CRUMB_BYTES))
        return false;
    map_reserve.was_used = 1;
    return true;
}
