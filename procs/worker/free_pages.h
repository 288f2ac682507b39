/* free_pages.h - what the free pages of a map cost its writes, and when that is worth a remedy.
 * The functions are pure.
 *
 * LMDB copies each page that a transaction changes to the oldest free page. So even writes of a
 * single key make all free pages dirty in turn. And for each value of more than a page, LMDB
 * searches them for adjacent ones, in a time that grows with the square of their number.
 *
 * Every batch leaves a few free pages. While commits reuse those quickly, the writeback lets them
 * stay dirty, so that changing them again costs nothing. Otherwise a compaction removes free pages,
 * once they have cost as much as it will. An idle map keeps them.
 */
#ifndef INSI_PROCS_WORKER_FREE_PAGES_H
#define INSI_PROCS_WORKER_FREE_PAGES_H

#include <stdint.h>

#define FREE_PAGES_FEW_BYTES (16ull << 20)

/* ---- the writeback ---- */

struct free_pages_dirt { /* the pages that have become dirty since the last writeback */
    uint64_t bytes;
    uint64_t peak_bytes; /* the most in one second */
};

/* Counts a second in which new_bytes became dirty. Returns whether the writeback should wait, which
 * it does only while commits keep reusing the free pages. The kernel may write all dirty pages at
 * once, so there are never more than a few seconds' worth. */
bool free_pages_delay_writeback(struct free_pages_dirt *dirt, uint64_t new_bytes,
                                uint64_t free_bytes);

/* ---- the compaction ---- */

/* Zero it. Costs are in the bytes that a compaction copies in the same time. */
struct free_pages {
    uint64_t cost_bytes;    /* cost of the free pages since they were last harmless */
    uint64_t removed_bytes; /* the most that one of the recent compactions has removed */
    unsigned compactions;   /* the recent ones, for the backoff */
    uint64_t forget_ns;     /* when those compactions are no longer recent */
};

struct free_pages_second { /* a second in which the map has changed */
    uint64_t free_bytes;
    uint64_t disk_commits; /* 0 in memory */
    uint64_t search_ns;    /* as in struct map_work */
};

void free_pages_count(struct free_pages *pages, const struct free_pages_second *second,
                      uint64_t now_ns);
/* Whether they have cost more than a compaction of used_bytes will. A steady load may bring them
 * back each time, so the price rises with exponential backoff until they stay away for ten minutes.
 * That does not apply to twice as many as before. */
bool free_pages_are_costly(const struct free_pages *pages, uint64_t free_bytes,
                           uint64_t used_bytes);
/* Call when a compaction begins because of their cost. One that fails counts too. */
void free_pages_on_compaction(struct free_pages *pages, uint64_t free_bytes, uint64_t now_ns);

#endif
