/* map_pages.h - finds the pages of a map's file that a lookup or a commit will need.
 *
 * LMDB has no call for that, so this file alone knows the format of its pages (data version 1, on a
 * little-endian machine of 64 bits). It works on copies of pages, and trusts none of them: a page
 * may be damaged, or reused by the writer meanwhile. Whatever does not fit ends the search, and a
 * search reads a bounded number of pages.
 */
#ifndef INSI_SHM_MAP_PAGES_H
#define INSI_SHM_MAP_PAGES_H

#include <stdint.h>

#include "base/slice.h"

#define MAP_PAGES_BYTES_MAX (32u << 10) /* LMDB's largest page */
#define MAP_PAGES_DEPTH_MAX 32          /* LMDB's deepest tree */

struct map_pages { /* a file, as of one commit */
    size_t page_bytes;
    uint64_t count;
    uint64_t commit; /* LMDB's number of that transaction */
    /* These pages are about to be needed. They lie within the file. */
    void (*announce)(void *arg, uint64_t first, uint64_t count);
    /* Copies an announced page. False ends the search. A tree's root has the level 1, and a large
     * value comes one level after its leaf. LMDB's own pages have the level 0. */
    bool (*read)(void *arg, uint64_t number, unsigned level, uint8_t *out);
    void *arg;
};

struct map_tree { /* zeros: it is empty, or was not found */
    uint64_t root;
    unsigned depth;
};

/* The other functions need a page_bytes that passes this. */
bool map_pages_knows_size(size_t page_bytes);

struct map_tree map_pages_find_tree(const struct map_pages *pages, const char *database);
/* Reads the pages from the root to the key's leaf. If the value has pages of its own, it announces
 * those of the first value_bytes, and reads the last of them. */
void map_pages_follow_key(const struct map_pages *pages, struct map_tree tree, struct slice key,
                          size_t value_bytes);
/* Announces up to `count` free pages, in the order in which LMDB will reuse them. */
void map_pages_announce_free(const struct map_pages *pages, unsigned count);

#endif
