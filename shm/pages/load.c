/* load.c - adds up what the gateways of a node have answered lately. */
#include "shm/pages/load.h"

#include "base/clock.h"
#include "base/os/memory.h"

static struct load_of load_of(const struct recent_sum *sum, enum recent_kind kind)
{
    return (struct load_of){.per_second = recent_rate(sum, kind),
                            .p50_us = recent_latency(sum, kind, 50),
                            .p99_us = recent_latency(sum, kind, 99)};
}

static uint64_t load_memory_of(const struct metrics *process)
{
    uint64_t pid = metric_get(&process->pid);
    return pid != 0 ? memory_of_process(pid) : 0;
}

void load_measure(struct load *out, struct metrics_page *page, const struct node_paths *paths)
{
    struct recent_sum sum = {0};
    uint64_t now_ns = clock_boot_ns();
    out->memory_bytes = 0;
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        out->memory_bytes += path_taken(path_of_map(paths, worker, false));
    for (unsigned i = 0; i < METRICS_WORKERS; i++)
        out->memory_bytes += load_memory_of(&page->workers[i]);
    for (unsigned i = 0; i < metrics_gateways(page); i++) {
        out->memory_bytes += load_memory_of(&page->gateways[i].common);
        recent_add(&sum, &page->gateways[i].recent, now_ns);
    }
    out->reads = load_of(&sum, RECENT_READS);
    out->writes = load_of(&sum, RECENT_WRITES);
}
