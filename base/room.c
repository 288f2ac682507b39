/* room.c - computes the parts of a node's space on tmpfs. */
#include "base/room.h"

#include <stdio.h>

#include "base/clock.h"

static uint64_t room_less(uint64_t bytes, uint64_t by)
{
    return bytes > by ? bytes - by : 0;
}

static uint64_t room_least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- available space --------------------------------------------------------------------------
 */

uint64_t room_work_bytes(uint64_t memory_bytes)
{
    return room_least(memory_bytes / ROOM_WORK_PART, ROOM_WORK_MAX);
}

void room_judge(struct room *out, uint64_t tmpfs_bytes, uint64_t tmpfs_free_bytes,
                const struct memory *memory, unsigned nodes)
{
    uint64_t work = room_work_bytes(memory->limit_bytes);
    uint64_t taken = work + (uint64_t)nodes * ROOM_PROCESSES_BYTES;

    out->tmpfs_bytes = tmpfs_bytes;
    out->memory_bytes = memory->limit_bytes;
    out->total_bytes = room_least(tmpfs_bytes, room_less(memory->limit_bytes, taken)) / nodes;
    uint64_t left = room_less(memory->free_bytes, work);

    out->lacks_memory = left < tmpfs_free_bytes;
    out->free_bytes = (out->lacks_memory ? left : tmpfs_free_bytes) / nodes;
}

void room_open(struct room_place *place, const char *folder)
{
    snprintf(place->folder, sizeof(place->folder), "%s", folder);
    memory_find(&place->memory, "");
    place->nodes = memory_nodes();
}

int room_look(const struct room_place *place, struct room *out)
{
    uint64_t free_bytes, total_bytes;
    struct memory memory;

    int error = path_space(place->folder, &free_bytes, &total_bytes);
    if (error != 0)
        return error;
    memory_look(&place->memory, &memory);
    room_judge(out, total_bytes, free_bytes, &memory, place->nodes);
    return 0;
}

const struct room *room_gauge_read(struct room_gauge *gauge)
{
    const uint64_t now_ms = clock_boot_ms();

    if (now_ms >= gauge->next_ms) {
        gauge->next_ms = now_ms + ROOM_GAUGE_MS;
        gauge->is_known |= room_look(&gauge->place, &gauge->room) == 0;
    }
    return gauge->is_known ? &gauge->room : NULL;
}

/* ---- parts of the space -----------------------------------------------------------------------
 */

uint64_t room_reserve_bytes(const struct room *room)
{
    uint64_t bytes = room->total_bytes / ROOM_RESERVE_PART;

    if (bytes < ROOM_RESERVE_MIN)
        return ROOM_RESERVE_MIN;
    return room_least(bytes, ROOM_RESERVE_MAX);
}

uint64_t room_events_bytes(const struct room *room, uint64_t retention_bytes)
{
    return room_least(retention_bytes * ROOM_EVENTS_COST + ROOM_EVENTS_LEAST,
                      room->total_bytes / ROOM_EVENTS_PART);
}

uint64_t room_ring_bytes(const struct room *room, uint64_t retention_bytes, uint64_t ring_bytes,
                         uint64_t map_bytes)
{
    const uint64_t part = room_events_bytes(room, retention_bytes);

    if (map_bytes <= part)
        return retention_bytes;
    return room_least(retention_bytes,
                      (uint64_t)((double)ring_bytes * (double)part / (double)map_bytes));
}

uint64_t room_changes_bytes(const struct room *room, uint64_t retention_bytes)
{
    return room_least(retention_bytes / ROOM_CHANGES_PART, room->total_bytes / ROOM_CHANGES_LEAST);
}

uint64_t room_cache_bytes(const struct room *room, const struct room_retention *retention)
{
    uint64_t kept = room_reserve_bytes(room) + room_events_bytes(room, retention->events_bytes) +
                    room_changes_bytes(room, retention->watch_bytes);

    return room_less(room->total_bytes, kept) / 100 * ROOM_FILL_PERCENT;
}

uint64_t room_fitting_retention_bytes(const struct room *room)
{
    return room->total_bytes / ROOM_EVENTS_PART / ROOM_EVENTS_COST;
}
