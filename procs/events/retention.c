/* retention.c - works out how many bytes of events this node can retain. */
#include "procs/events/retention.h"

#include "base/clock.h"

static uint64_t retention_less(uint64_t bytes, uint64_t by)
{
    return bytes > by ? bytes - by : 0;
}

uint64_t retention_in(uint64_t wanted_bytes, const struct room *room, uint64_t ring_bytes,
                      uint64_t map_bytes)
{
    uint64_t lack = retention_less(room_reserve_bytes(room), room->free_bytes);
    uint64_t part =
        retention_less(room_events_bytes(room, wanted_bytes), lack * RETENTION_LACK_COST);

    if (map_bytes <= part)
        return wanted_bytes;
    uint64_t fitting = (uint64_t)((double)ring_bytes * (double)part / (double)map_bytes);
    return fitting < wanted_bytes ? fitting : wanted_bytes;
}

static void retention_look(struct retention *retention, const struct map *map)
{
    uint64_t now_ms = clock_boot_ms();

    if (!retention->is_open)
        room_open(&retention->place, map_folder(map));
    else if (now_ms < retention->looked_ms + RETENTION_LOOK_MS)
        return;
    retention->is_open = true;
    retention->looked_ms = now_ms;
    if (room_look(&retention->place, &retention->room) != 0)
        retention->room = (struct room){.total_bytes = UINT64_MAX, .free_bytes = UINT64_MAX};
}

int retention_of(struct retention *retention, const struct map *map, MDB_txn *txn,
                 const struct ring *ring, uint64_t wanted_bytes, uint64_t *out)
{
    uint64_t map_bytes;

    retention_look(retention, map);
    int error = ring_map_bytes(ring, txn, &map_bytes);
    *out = retention_in(wanted_bytes, &retention->room, ring->bytes, map_bytes);
    return error;
}
