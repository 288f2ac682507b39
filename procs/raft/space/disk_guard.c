/* disk_guard.c - compares the disk's free space with its floors. */
#include "procs/raft/space/disk_guard.h"

#include "base/clock.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/os/memory.h"
#include "base/os/path.h"

static int disk_guard_measure(const char *folder, struct disk_space *out)
{
    return path_space(folder, &out->free_bytes, &out->total_bytes);
}

void disk_guard_init(struct disk_guard *guard, const char *folder)
{
    const uint64_t map_bytes = memory_map_bytes();
    *guard = (struct disk_guard){.folder = folder,
                                 .measure = disk_guard_measure,
                                 .data_max_bytes = map_bytes - map_bytes / GUARD_MAP_PART};
}

static uint64_t disk_guard_threshold(uint64_t floor, bool was_passed)
{
    return was_passed ? LIMIT_DISK_RECOVERED(floor) : floor;
}

uint64_t disk_guard_reserve(const char *folder)
{
    struct disk_space space = {0};
    (void)disk_guard_measure(folder, &space); /* on an error, the smallest floor counts */
    return disk_guard_threshold(path_disk_floor(space.total_bytes), true);
}

static uint64_t disk_guard_without(uint64_t free_bytes, uint64_t bytes)
{
    return free_bytes > bytes ? free_bytes - bytes : 0;
}

static bool disk_guard_is_low(const struct disk_guard *guard, const struct disk_space *space,
                              const struct disk_needs *needs)
{
    bool was_low = guard->state != DISK_HAS_SPACE;
    return disk_guard_without(space->free_bytes, needs->next_bytes) <
           disk_guard_threshold(path_disk_floor(space->total_bytes), was_low);
}

static enum disk_state disk_guard_judge(const struct disk_guard *guard,
                                        const struct disk_space *space,
                                        const struct disk_needs *needs)
{
    if (disk_guard_without(space->free_bytes, needs->aside_bytes) <
        disk_guard_threshold(GUARD_LAST_BYTES, guard->state == DISK_FULL))
        return DISK_FULL;
    if (needs->lacks_snapshot || guard->data_bytes > guard->data_max_bytes)
        return DISK_NEARLY_FULL;
    return disk_guard_is_low(guard, space, needs) ? DISK_NEARLY_FULL : DISK_HAS_SPACE;
}

static void disk_guard_log(const struct disk_guard *guard, enum disk_state state,
                           const struct disk_space *space, const struct disk_needs *needs)
{
    const struct log_field folder = LOG_STR("folder", guard->folder),
                           bytes = LOG_U64("free_bytes", space->free_bytes);
    const char *reason = "the disk is nearly full";
    if (state == DISK_FULL)
        reason = "the disk is full";
    else if (needs->lacks_snapshot)
        reason = "the disk has no room for a snapshot";
    else if (guard->data_bytes > guard->data_max_bytes)
        reason = "the data nearly fills the largest map that this machine can address";
    if (state == DISK_HAS_SPACE)
        LOG_INFO("writes_taken_again", folder, bytes);
    else if (state < guard->state)
        LOG_INFO("deletes_taken_again", folder, bytes);
    else
        LOG_WARN("writes_refused", LOG_STR("reason", reason),
                 LOG_STR("refused", state == DISK_FULL ? "all" : "growing"), folder, bytes);
}

static void disk_guard_update(struct disk_guard *guard)
{
    struct disk_needs needs = {0};
    struct disk_space space;
    if (guard->measure(guard->folder, &space) != 0)
        return;
    if (guard->needs)
        needs = guard->needs(guard->arg);
    enum disk_state state = disk_guard_judge(guard, &space, &needs);
    const bool is_short =
        state == DISK_FULL || needs.lacks_snapshot || disk_guard_is_low(guard, &space, &needs);
    if (is_short && guard->free_space && guard->free_space(guard->arg))
        return;
    if (state != guard->state)
        disk_guard_log(guard, state, &space, &needs);
    guard->state = state;
    guard->free_bytes = disk_guard_without(space.free_bytes, needs.aside_bytes);
}

enum disk_state disk_guard_state(struct disk_guard *guard, uint64_t now_ns, size_t bytes)
{
    guard->bytes += bytes;
    guard->measured = guard->measured_ns == 0 ||
                      now_ns >= guard->measured_ns + GUARD_MEASURE_MS * NS_PER_MS ||
                      guard->bytes >= GUARD_MEASURE_BYTES;
    if (guard->measured) {
        disk_guard_update(guard);
        guard->measured_ns = now_ns;
        guard->bytes = 0;
    }
    return guard->state;
}
