/* map_prefetch.h - has the disk read the pages of many keys at the same time.
 *
 * LMDB touches one page after the other, and waits for each that is not in the page cache. A
 * prefetch goes first, in *rounds*. Each round follows every key as far as its pages are cached,
 * and asks the kernel for the next one. The following round waits for those:
 *
 *     for (unsigned level = 0; ; ) {
 *         map_prefetch_begin(&prefetch, map, level);
 *         ... map_prefetch_key(&prefetch, ...) for each key
 *         if ((level = prefetch.missing_level) == 0)
 *             break;
 *     }
 *
 * A prefetch is only advice, and needs no transaction. It reads the file, never the mapping, so a
 * damaged page or a read error cannot cause a signal. It does nothing on a file system without
 * RWF_NOWAIT, such as overlayfs.
 */
#ifndef INSI_SHM_MAP_PREFETCH_H
#define INSI_SHM_MAP_PREFETCH_H

#include "shm/map/map.h"
#include "shm/map/map_pages.h"

struct map_prefetch {       /* one round */
    unsigned keys;          /* so far */
    unsigned missing_level; /* for the next round; 0: none is needed */
    /* May be set after map_prefetch_begin. Called before each page, which may take a while. */
    void (*on_page)(void *arg);
    void *arg;
    /* private to map_prefetch.c */
    struct map *map;
    struct map_pages pages;
    unsigned level;
    enum map_database database; /* the database that `tree` belongs to */
    struct map_tree tree;
    bool has_failed;
};

/* Whether this thread has lately read enough from the disk to make a prefetch worth its system
 * calls. For a cached map, this costs a reading of the clock, and one system call a millisecond. */
bool map_prefetch_is_due(struct map *map);

/* level: 0, or the missing_level of the round before. That grows with each round. */
void map_prefetch_begin(struct map_prefetch *prefetch, struct map *map, unsigned level);
/* For a database whose keys are a scope and a name. Ignores a name that is too long. */
void map_prefetch_key(struct map_prefetch *prefetch, enum map_database database,
                      const struct scope *scope, struct slice name);
/* For the writer: the free pages that it will take to change this round's keys. It overwrites them
 * through memory, so the kernel reads their old content first. */
void map_prefetch_free_pages(struct map_prefetch *prefetch);

#endif
