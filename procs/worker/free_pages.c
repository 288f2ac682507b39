/* free_pages.c - the prices and bounds of both remedies. */
#include "procs/worker/free_pages.h"

#include <sys/param.h>

#include "base/clock.h"

#define DIRT_PEAKS 4                 /* a writeback has at most this many seconds' worth of pages */
#define DIRT_DATA_BYTES (512u << 10) /* allowance for data pages that change again and again */

#define COST_MIN_BYTES (2u << 20)     /* a new map soon has this many again */
#define COST_COMMIT_BYTES (40u << 10) /* the pages that even the smallest commit replaces */
#define COST_NS_PER_BYTE 2            /* the processor time of a compaction */
#define BACKOFF_BITS 2                /* each compaction multiplies the price by four, ... */
#define BACKOFF_STEPS 5u              /* ... up to 1024 */
#define BACKOFF_FORGET_NS (600 * NS_PER_S)

bool free_pages_delay_writeback(struct free_pages_dirt *dirt, uint64_t new_bytes,
                                uint64_t free_bytes)
{
    dirt->bytes += new_bytes;
    dirt->peak_bytes = MAX(dirt->peak_bytes, new_bytes);
    const uint64_t burst_bytes = MIN(DIRT_PEAKS * dirt->peak_bytes, 2 * FREE_PAGES_FEW_BYTES);
    if (MAX(dirt->bytes, free_bytes) >= burst_bytes)
        return false;
    /* Pages with data gain little from waiting, and a larger writeback delays the log's syncs. */
    return dirt->bytes < free_bytes + free_bytes / 4 + DIRT_DATA_BYTES;
}

/* A few are searched quickly. On the disk, commits must also reuse them while they are dirty. */
static bool free_pages_are_harmless(const struct free_pages_second *second)
{
    const uint64_t reused_bytes = DIRT_PEAKS / 2 * second->disk_commits * COST_COMMIT_BYTES;

    return second->free_bytes <= FREE_PAGES_FEW_BYTES &&
           (second->disk_commits == 0 || second->free_bytes <= MAX(reused_bytes, COST_MIN_BYTES));
}

void free_pages_count(struct free_pages *pages, const struct free_pages_second *second,
                      uint64_t now_ns)
{
    if (now_ns >= pages->forget_ns)
        *pages = (struct free_pages){.cost_bytes = pages->cost_bytes};
    if (second->free_bytes > pages->removed_bytes / 2)
        pages->forget_ns = now_ns + BACKOFF_FORGET_NS;
    if (free_pages_are_harmless(second)) {
        pages->cost_bytes = 0;
        return;
    }
    pages->cost_bytes += MIN(second->disk_commits * COST_COMMIT_BYTES, second->free_bytes / 2);
    pages->cost_bytes += second->search_ns / COST_NS_PER_BYTE;
}

bool free_pages_are_costly(const struct free_pages *pages, uint64_t free_bytes, uint64_t used_bytes)
{
    const unsigned steps = free_bytes > 2 * pages->removed_bytes ? 0 : pages->compactions;

    return free_bytes > COST_MIN_BYTES &&
           pages->cost_bytes >> (BACKOFF_BITS * steps) > used_bytes + FREE_PAGES_FEW_BYTES;
}

void free_pages_on_compaction(struct free_pages *pages, uint64_t free_bytes, uint64_t now_ns)
{
    *pages = (struct free_pages){.removed_bytes = MAX(pages->removed_bytes, free_bytes),
                                 .compactions = MIN(pages->compactions + 1, BACKOFF_STEPS),
                                 .forget_ns = now_ns + BACKOFF_FORGET_NS};
}
