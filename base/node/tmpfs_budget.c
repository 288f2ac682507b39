/* tmpfs_budget.c - computes the parts of a node's space on tmpfs. */
#include "base/node/tmpfs_budget.h"

#include <stdio.h>

static uint64_t tmpfs_less(uint64_t bytes, uint64_t by)
{
    return bytes > by ? bytes - by : 0;
}

static uint64_t tmpfs_least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- available space ---- */

uint64_t tmpfs_work_bytes(uint64_t memory_bytes)
{
    return tmpfs_least(memory_bytes / TMPFS_WORK_PART, TMPFS_WORK_MAX);
}

void tmpfs_budget_derive(struct tmpfs_budget *out, uint64_t tmpfs_bytes, uint64_t tmpfs_free_bytes,
                         const struct memory *memory, unsigned nodes)
{
    uint64_t work = tmpfs_work_bytes(memory->limit_bytes);
    uint64_t taken = work + (uint64_t)nodes * TMPFS_PROCESSES_BYTES;

    out->tmpfs_bytes = tmpfs_bytes;
    out->memory_bytes = memory->limit_bytes;
    out->memory_total_bytes = tmpfs_less(memory->limit_bytes, taken) / nodes;
    out->total_bytes = tmpfs_least(tmpfs_bytes / nodes, out->memory_total_bytes);
    uint64_t left = tmpfs_less(memory->free_bytes, work);

    out->memory_free_bytes = left / nodes;
    out->lacks_memory = left < tmpfs_free_bytes;
    out->free_bytes = (out->lacks_memory ? left : tmpfs_free_bytes) / nodes;
}

void tmpfs_budget_open(struct tmpfs_place *place, const char *folder)
{
    snprintf(place->folder, sizeof(place->folder), "%s", folder);
    memory_find(&place->memory, "");
    place->nodes = memory_nodes();
}

int tmpfs_budget_measure(const struct tmpfs_place *place, struct tmpfs_budget *out)
{
    uint64_t free_bytes, total_bytes;
    struct memory memory;

    int error = path_space(place->folder, &free_bytes, &total_bytes);
    if (error != 0)
        return error;
    memory_measure(&place->memory, &memory);
    tmpfs_budget_derive(out, total_bytes, free_bytes, &memory, place->nodes);
    return 0;
}

/* ---- parts of the space ---- */

uint64_t tmpfs_reserve_bytes(const struct tmpfs_budget *budget)
{
    uint64_t bytes = budget->total_bytes / TMPFS_RESERVE_PART;

    if (bytes < TMPFS_RESERVE_MIN)
        return TMPFS_RESERVE_MIN;
    return tmpfs_least(bytes, TMPFS_RESERVE_MAX);
}

uint64_t tmpfs_events_bytes(const struct tmpfs_budget *budget, uint64_t retention_bytes)
{
    return tmpfs_least(retention_bytes * TMPFS_EVENTS_COST + TMPFS_EVENTS_LEAST,
                       budget->total_bytes / TMPFS_EVENTS_PART);
}

uint64_t tmpfs_ring_bytes(const struct tmpfs_budget *budget, uint64_t retention_bytes,
                          uint64_t ring_bytes, uint64_t map_bytes)
{
    const uint64_t part = tmpfs_events_bytes(budget, retention_bytes);

    if (map_bytes <= part)
        return retention_bytes;
    return tmpfs_least(retention_bytes,
                       (uint64_t)((double)ring_bytes * (double)part / (double)map_bytes));
}

uint64_t tmpfs_changes_bytes(const struct tmpfs_budget *budget, uint64_t retention_bytes)
{
    return tmpfs_least(retention_bytes / TMPFS_CHANGES_PART,
                       budget->total_bytes / TMPFS_CHANGES_LEAST);
}

/* All parts except that of cache and queues. */
static uint64_t tmpfs_kept_bytes(const struct tmpfs_budget *budget,
                                 const struct tmpfs_retention *retention)
{
    return tmpfs_reserve_bytes(budget) + tmpfs_events_bytes(budget, retention->events_bytes) +
           tmpfs_changes_bytes(budget, retention->watch_bytes);
}

uint64_t tmpfs_cache_bytes(const struct tmpfs_budget *budget,
                           const struct tmpfs_retention *retention)
{
    return tmpfs_less(budget->total_bytes, tmpfs_kept_bytes(budget, retention)) / 100 *
           TMPFS_FILL_PERCENT;
}

/* The space that the maps of cacheq and events may take under these settings. */
static uint64_t tmpfs_promised_bytes(const struct tmpfs_budget *budget, const struct config *config)
{
    const struct tmpfs_retention retention = {config->events.retention_bytes,
                                              config->watch.retention_bytes};

    return tmpfs_kept_bytes(budget, &retention) +
           config->cache.max_bytes / TMPFS_FILL_PERCENT * 100;
}

static uint64_t tmpfs_beside_bodies(uint64_t bytes, uint64_t memory_bytes,
                                    const struct config *config)
{
    const uint64_t body_bytes = config_gateway_count(config) * config_body_memory_bytes(config);

    return tmpfs_least(bytes, tmpfs_less(memory_bytes, body_bytes));
}

uint64_t tmpfs_storage_auto_bytes(const struct tmpfs_budget *budget, unsigned nodes)
{
    const uint64_t bytes = budget->memory_bytes / TMPFS_AUTO_PART / nodes;

    return budget->memory_bytes == UINT64_MAX || bytes < TMPFS_AUTO_MIN ? TMPFS_AUTO_MIN : bytes;
}

uint64_t tmpfs_storage_max_bytes(const struct tmpfs_budget *budget, const struct config *config)
{
    return tmpfs_less(tmpfs_beside_bodies(budget->total_bytes, budget->memory_total_bytes, config),
                      tmpfs_promised_bytes(budget, config));
}

uint64_t tmpfs_storage_bytes(const struct tmpfs_budget *budget, const struct config *config,
                             uint64_t own_bytes, uint64_t other_bytes)
{
    const uint64_t unused_bytes = tmpfs_less(tmpfs_promised_bytes(budget, config), other_bytes);
    const uint64_t usable_bytes = tmpfs_beside_bodies(
        own_bytes + budget->free_bytes, own_bytes + budget->memory_free_bytes, config);

    return tmpfs_least(tmpfs_storage_max_bytes(budget, config),
                       tmpfs_less(usable_bytes, unused_bytes));
}

uint64_t tmpfs_max_retention_bytes(const struct tmpfs_budget *budget)
{
    return budget->total_bytes / TMPFS_EVENTS_PART / TMPFS_EVENTS_COST;
}
