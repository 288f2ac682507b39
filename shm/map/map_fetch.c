/* map_fetch.c - decides whether to fetch, and reads the pages that map_pages.c finds. */
#include "shm/map/map_fetch.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <sys/uio.h>

#include "base/check.h"
#include "base/clock.h"
#include "shm/keys.h"
#include "shm/map/map_ahead.h"
#include "shm/map/map_private.h"

/* A fast disk reads a page in the time that it takes to follow this many cached keys. */
#define FETCH_KEYS_PER_READ 16
#define FETCH_CREDIT_MAX 4096   /* keys */
#define FETCH_BLOCKS_PER_READ 8 /* getrusage counts blocks of 512 bytes */
#define FETCH_POLL_NS NS_PER_MS
#define FETCH_PAGES_PER_KEY 2 /* a write copies the key's leaf, and the branch above it */
#define FETCH_COMMIT_PAGES 32 /* for the rest of a commit */

/* Major faults would be the wrong measure: each new page at the end of the file causes one, and a
 * fetch that works causes none. */
bool map_fetch_is_due(struct map *map)
{
    struct map_fetch_credit *credit = &map->fetch_credit;
    const uint64_t now_ns = clock_boot_ns();
    struct rusage usage;

    if (now_ns >= credit->polled_ns + FETCH_POLL_NS && getrusage(RUSAGE_THREAD, &usage) == 0) {
        const uint64_t reads = (uint64_t)usage.ru_inblock / FETCH_BLOCKS_PER_READ;
        credit->keys =
            MIN(credit->keys + (reads - credit->reads) * FETCH_KEYS_PER_READ, FETCH_CREDIT_MAX);
        credit->reads = reads;
        credit->polled_ns = now_ns;
    }
    return credit->keys > 0;
}

/* This precedes each read. A read alone would begin the kernel's read-ahead, with large folios. */
static void fetch_announce(void *arg, uint64_t first, uint64_t count)
{
    const struct map_fetch *fetch = arg;
    const size_t page_bytes = fetch->pages.page_bytes;

    if (fetch->on_page != NULL)
        fetch->on_page(fetch->arg);
    (void)posix_fadvise(map_fd(fetch->map), (off_t)(first * page_bytes),
                        (off_t)(count * page_bytes), POSIX_FADV_WILLNEED);
}

static bool fetch_read(void *arg, uint64_t number, unsigned level, uint8_t *out)
{
    struct map_fetch *fetch = arg;
    const struct iovec page = {out, fetch->pages.page_bytes};
    const bool waits = level <= fetch->level;

    const ssize_t got = preadv2(map_fd(fetch->map), &page, 1, (off_t)(number * page.iov_len),
                                waits ? 0 : RWF_NOWAIT);
    if (got == (ssize_t)page.iov_len)
        return true;
    if (waits || (got < 0 && errno != EAGAIN))
        fetch->has_failed = true; /* a disk may take long for each error */
    else if (fetch->missing_level == 0 || level < fetch->missing_level)
        fetch->missing_level = level;
    return false;
}

void map_fetch_begin(struct map_fetch *fetch, struct map *map, unsigned level)
{
    MDB_envinfo info;
    MDB_stat stat;

    CHECK(mdb_env_info(map->env, &info) == 0 && mdb_env_stat(map->env, &stat) == 0);
    *fetch = (struct map_fetch){.map = map,
                                .pages = {.page_bytes = stat.ms_psize,
                                          .count = info.me_last_pgno + 1,
                                          .commit = info.me_last_txnid,
                                          .announce = fetch_announce,
                                          .read = fetch_read,
                                          .arg = fetch},
                                .level = level,
                                .database = MAP_DATABASE_COUNT,
                                .has_failed = !map_pages_knows_size(stat.ms_psize)};
}

void map_fetch_key(struct map_fetch *fetch, enum map_database database, const struct scope *scope,
                   struct slice name)
{
    struct map_fetch_credit *credit = &fetch->map->fetch_credit;
    uint8_t key[KEY_SCOPED_BYTES];

    fetch->keys++;
    if (fetch->level == 0 && credit->keys > 0)
        credit->keys--;
    if (fetch->has_failed || name.len == 0 || name.len > LIMIT_KEY_BYTES)
        return;
    if (database != fetch->database)
        fetch->tree = map_pages_find_tree(&fetch->pages, map_database_name(database));
    fetch->database = database;
    map_pages_follow_key(&fetch->pages, fetch->tree, slice_of(key, key_scoped(key, scope, name)),
                         MAP_AHEAD_SHORT_BYTES);
}

void map_fetch_free_pages(struct map_fetch *fetch)
{
    if (fetch->keys > 0 && !fetch->has_failed)
        map_pages_announce_free(&fetch->pages,
                                FETCH_COMMIT_PAGES + FETCH_PAGES_PER_KEY * fetch->keys);
}
