/* load.h - how busy a node is, for operators: what its gateways have answered in the last seconds
 * (recent.h), and the memory that it needs. */
#ifndef INSI_SHM_LOAD_H
#define INSI_SHM_LOAD_H

#include "base/config/node_paths.h"
#include "shm/pages/metrics.h"

#define LOAD_UNKNOWN UINT64_MAX

struct load {
    struct load_of {
        uint64_t per_second;
        /* The median and the 99th percentile of latency. LOAD_UNKNOWN: there was no request. */
        uint64_t p50_us, p99_us;
    } reads, writes;
    uint64_t memory_bytes; /* memory of its workers, including their files on tmpfs */
};

/* Reads shared memory and a few small files of the kernel, which takes about 0.1 ms. */
void load_measure(struct load *out, struct metrics_page *page, const struct node_paths *paths);

#endif
