/* allowance.c - measures tmpfs and memory, and reports when they are short. */
#include "procs/cacheq/allowance.h"

#include "base/clock.h"
#include "base/log.h"
#include "procs/cacheq/items.h"
#include "procs/worker/commit.h"
#include "procs/worker/worker_state.h"
#include "shm/map/map_compaction.h"

/* Measures what the items may still take, and the free pages that they would take first. */
static void allowance_measure_pages(const struct allowance *allowance, struct room_use *use)
{
    struct worker *worker = allowance->worker;
    struct map_usage usage;

    int error = items_growth(allowance->cacheq, worker_read_begin(worker), &use->growth_bytes);
    worker_read_end(worker);
    if (error == 0)
        error = map_usage(worker->map, &usage);
    if (error == E_CORRUPT)
        worker_fail(worker, "usage", error);
    if (error != 0)
        return; /* the file was removed */
    const uint64_t used_bytes = usage.page_bytes + usage.changes_bytes;
    use->free_page_bytes = usage.file_bytes > used_bytes ? usage.file_bytes - used_bytes : 0;
}

/* Measures the map files; a missing file counts as 0. */
static void allowance_measure(const struct allowance *allowance, struct room_use *use)
{
    const struct node_paths *paths = worker_paths(allowance->worker);
    uint64_t free_bytes;

    *use = (struct room_use){.counted_bytes = allowance->cacheq->used_bytes,
                             .changes_bytes = worker_retained_bytes(allowance->worker)};
    if (map_space_in(paths->volatile_map, MAP_VOLATILE, &use->volatile_file_bytes, &free_bytes) !=
        0)
        use->volatile_file_bytes = 0;
    if (map_space_in(paths->events_map, MAP_EVENTS, &use->events_file_bytes, &free_bytes) != 0)
        use->events_file_bytes = 0;
    allowance_measure_pages(allowance, use);
}

static void allowance_show_short(const struct allowance *allowance, const struct room *room)
{
    const char *folder = allowance->place.folder;
    bool is_short = room_is_short(room);

    if (!worker_show_short(allowance->worker, is_short))
        return;
    if (is_short)
        LOG_WARN("writes_refused",
                 LOG_STR("reason", room->lacks_memory ? "memory is nearly exhausted"
                                                      : "tmpfs is nearly full"),
                 LOG_STR("refused", "growing"), LOG_STR("folder", folder),
                 LOG_U64("free_bytes", room->free_bytes));
    else
        LOG_INFO("writes_taken_again", LOG_STR("folder", folder),
                 LOG_U64("free_bytes", room->free_bytes));
}

static void allowance_look(struct allowance *allowance)
{
    struct worker *worker = allowance->worker;
    struct room_use use;
    struct room room;

    if (allowance->looked_ns == 0)
        room_open(&allowance->place, worker_paths(worker)->shm);
    allowance->looked_ns = loop_now_ns(worker_loop(worker));
    allowance->looked_bytes = allowance->cacheq->used_bytes;
    if (room_look(&allowance->place, &room) != 0)
        return; /* the last limit stays in force */
    allowance_measure(allowance, &use);
    uint64_t limit_bytes = room_cache_bytes(&room, &use, &allowance->retention);
    worker_set_retention(worker, room_changes_bytes(&room, allowance->retention.watch_bytes));
    board_write_node_limit(worker_board(worker), limit_bytes);
    allowance_show_short(allowance, &room);
    if (limit_bytes - use.counted_bytes < room_reserve_bytes(&room))
        loop_timer_set(worker_loop(worker), &allowance->timer,
                       allowance->looked_ns + ALLOWANCE_AGAIN_MS * NS_PER_MS);
}

static void allowance_on_timer(void *arg)
{
    struct allowance *allowance = arg;

    worker_commit(allowance->worker);
    allowance_look(allowance);
}

void allowance_init(struct allowance *allowance, const struct cacheq *cacheq)
{
    *allowance = (struct allowance){.cacheq = cacheq,
                                    .timer = {.fire = allowance_on_timer, .arg = allowance}};
}

void allowance_configured(struct allowance *allowance, const struct config *config)
{
    allowance->retention =
        (struct room_retention){config->events.retention_bytes, config->watch.retention_bytes};
}

void allowance_on_committed(struct allowance *allowance, struct worker *worker)
{
    uint64_t now_ns = loop_now_ns(worker_loop(worker));

    allowance->worker = worker;
    if (allowance->looked_ns == 0 ||
        now_ns >= allowance->looked_ns + ALLOWANCE_LOOK_MS * NS_PER_MS ||
        allowance->cacheq->used_bytes >= allowance->looked_bytes + ALLOWANCE_LOOK_BYTES)
        allowance_look(allowance);
}
