/* map_fetch.h - has the disk read the pages of many keys at the same time.
 *
 * LMDB touches one page after the other, and waits for each that is not in the page cache. A fetch
 * goes first, in *rounds*. Each round follows every key as far as its pages are cached, and asks
 * the kernel for the next one. The following round waits for those:
 *
 *     for (unsigned level = 0; ; ) {
 *         map_fetch_begin(&fetch, map, level);
 *         ... map_fetch_key(&fetch, ...) for each key
 *         if ((level = fetch.missing_level) == 0)
 *             break;
 *     }
 *
 * A fetch is only advice, and needs no transaction. It reads the file, never the mapping, so a
 * damaged page or a read error cannot cause a signal. It does nothing on a file system without
 * RWF_NOWAIT, such as overlayfs.
 */
#ifndef INSI_SHM_MAP_FETCH_H
#define INSI_SHM_MAP_FETCH_H

#include "shm/map/map.h"
#include "shm/map/map_pages.h"

struct map_fetch {          /* one round */
    unsigned keys;          /* so far */
    unsigned missing_level; /* for the next round; 0: none is needed */
    /* May be set after map_fetch_begin. Called before each page, which may take a while. */
    void (*on_page)(void *arg);
    void *arg;
    /* private to map_fetch.c */
    struct map *map;
    struct map_pages pages;
    unsigned level;
    enum map_database database; /* of the tree */
    struct map_tree tree;
    bool has_failed;
};

/* Whether this thread has lately read enough from the disk to make a fetch worth its system calls.
 * For a cached map, this costs a reading of the clock, and one system call a millisecond. */
bool map_fetch_is_due(struct map *map);

/* level: 0, or the missing_level of the round before. That grows with each round. */
void map_fetch_begin(struct map_fetch *fetch, struct map *map, unsigned level);
/* For a database whose keys are a scope and a name. Ignores a name that is too long. */
void map_fetch_key(struct map_fetch *fetch, enum map_database database, const struct scope *scope,
                   struct slice name);
/* For the writer: the free pages that it will take to change this round's keys. It overwrites them
 * through memory, so the kernel reads their old content first. */
void map_fetch_free_pages(struct map_fetch *fetch);

#endif
