/* map_prefetch.c - decides whether to prefetch, and reads the pages that map_pages.c finds. */
#include "shm/records/map_prefetch.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <sys/uio.h>

#include "base/check.h"
#include "base/clock.h"
#include "shm/map/map_ahead.h"
#include "shm/map/map_private.h"
#include "shm/records/keys.h"

/* A fast disk reads a page in the time that it takes to follow this many cached keys. */
#define PREFETCH_KEYS_PER_READ 16
#define PREFETCH_CREDIT_MAX 4096   /* keys */
#define PREFETCH_BLOCKS_PER_READ 8 /* getrusage counts blocks of 512 bytes */
#define PREFETCH_POLL_NS NS_PER_MS
#define PREFETCH_PAGES_PER_KEY 2 /* a write copies the key's leaf, and the branch above it */
#define PREFETCH_COMMIT_PAGES 32 /* for the rest of a commit */

/* Major faults would be the wrong measure: each new page at the end of the file causes one, and a
 * prefetch that works causes none. */
bool map_prefetch_is_due(struct map *map)
{
    struct map_prefetch_credit *credit = &map->prefetch_credit;
    const uint64_t now_ns = clock_boot_ns();
    struct rusage usage;

    if (now_ns >= credit->polled_ns + PREFETCH_POLL_NS && getrusage(RUSAGE_THREAD, &usage) == 0) {
        const uint64_t reads = (uint64_t)usage.ru_inblock / PREFETCH_BLOCKS_PER_READ;
        credit->keys = MIN(credit->keys + (reads - credit->reads) * PREFETCH_KEYS_PER_READ,
                           PREFETCH_CREDIT_MAX);
        credit->reads = reads;
        credit->polled_ns = now_ns;
    }
    return credit->keys > 0;
}

/* This precedes each read. A read alone would begin the kernel's read-ahead, with large folios. */
static void prefetch_announce(void *arg, uint64_t first, uint64_t count)
{
    const struct map_prefetch *prefetch = arg;
    const size_t page_bytes = prefetch->pages.page_bytes;

    if (prefetch->on_page != NULL)
        prefetch->on_page(prefetch->arg);
    (void)posix_fadvise(map_fd(prefetch->map), (off_t)(first * page_bytes),
                        (off_t)(count * page_bytes), POSIX_FADV_WILLNEED);
}

static bool prefetch_read(void *arg, uint64_t number, unsigned level, uint8_t *out)
{
    struct map_prefetch *prefetch = arg;
    const struct iovec page = {out, prefetch->pages.page_bytes};
    const bool waits = level <= prefetch->level;

    const ssize_t got = preadv2(map_fd(prefetch->map), &page, 1, (off_t)(number * page.iov_len),
                                waits ? 0 : RWF_NOWAIT);
    if (got == (ssize_t)page.iov_len)
        return true;
    if (waits || (got < 0 && errno != EAGAIN))
        prefetch->has_failed = true; /* a disk may take long for each error */
    else if (prefetch->missing_level == 0 || level < prefetch->missing_level)
        prefetch->missing_level = level;
    return false;
}

void map_prefetch_begin(struct map_prefetch *prefetch, struct map *map, unsigned level)
{
    MDB_envinfo info;
    MDB_stat stat;

    CHECK(mdb_env_info(map->env, &info) == 0 && mdb_env_stat(map->env, &stat) == 0);
    *prefetch = (struct map_prefetch){.map = map,
                                      .pages = {.page_bytes = stat.ms_psize,
                                                .count = info.me_last_pgno + 1,
                                                .commit = info.me_last_txnid,
                                                .announce = prefetch_announce,
                                                .read = prefetch_read,
                                                .arg = prefetch},
                                      .level = level,
                                      .database = MAP_DATABASE_COUNT,
                                      .has_failed = !map_pages_knows_size(stat.ms_psize)};
}

void map_prefetch_key(struct map_prefetch *prefetch, enum map_database database,
                      const struct scope *scope, struct slice name)
{
    struct map_prefetch_credit *credit = &prefetch->map->prefetch_credit;
    uint8_t key[KEY_SCOPED_BYTES];

    prefetch->keys++;
    if (prefetch->level == 0 && credit->keys > 0)
        credit->keys--;
    if (prefetch->has_failed || name.len == 0 || name.len > LIMIT_KEY_BYTES)
        return;
    if (database != prefetch->database)
        prefetch->tree = map_pages_find_tree(&prefetch->pages, map_database_name(database));
    prefetch->database = database;
    map_pages_follow_key(&prefetch->pages, prefetch->tree,
                         slice_of(key, key_scoped(key, scope, name)), MAP_AHEAD_SHORT_BYTES);
}

void map_prefetch_free_pages(struct map_prefetch *prefetch)
{
    if (prefetch->keys > 0 && !prefetch->has_failed)
        map_pages_announce_free(&prefetch->pages,
                                PREFETCH_COMMIT_PAGES + PREFETCH_PAGES_PER_KEY * prefetch->keys);
}
