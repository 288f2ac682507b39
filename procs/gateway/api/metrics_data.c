/* metrics_data.c - see metrics_print.h. All of it is read in bounded time: LMDB counts the entries
 * of each database, and file systems know their room. */
#include <stdio.h>
#include <sys/stat.h>

#include "base/memory.h"
#include "procs/gateway/api/metrics_print.h"
#include "procs/gateway/api/metrics_text.h"
#include "procs/gateway/request/write.h"

#define METRICS_QUOTAS_READ 20000 /* scopes of a map, with or without limits */

/* ---- items ------------------------------------------------------------------------------------
 */

/* The kinds of items, and the databases that have one entry for each. */
static const struct metrics_items {
    enum proc worker;
    enum map_database database;
    const char *kind;
} metrics_items[] = {
    /* clang-format off */
    {PROC_STORAGE, MAP_VALUES_DB, "values"},
    {PROC_STORAGE, MAP_ATOMICS, "counters"},
    {PROC_STORAGE, MAP_APIKEYS, "api_keys"},
    {PROC_STORAGE, MAP_LOCKS, "locks"},
    {PROC_STORAGE, MAP_WAITERS, "lock_waiters"},
    {PROC_STORAGE, MAP_BLOBS, "blobs"},
    {PROC_STORAGE, MAP_BLOB_PIECES, "blob_pieces"},
    {PROC_STORAGE, MAP_BLOB_LOOSE, "loose_blobs"},
    {PROC_CACHEQ, MAP_CACHE, "cache_entries"},
    {PROC_CACHEQ, MAP_QUEUES, "queues"},
    {PROC_CACHEQ, MAP_ITEMS, "queue_items"},
    {PROC_CACHEQ, MAP_WAITERS, "waiting_pops"},
    {PROC_EVENTS, MAP_RING, "events"},
    /* clang-format on */
};

struct metrics_look {
    struct buf *out;
    enum proc worker;
};

static int metrics_print_items(struct map *map, MDB_txn *txn, void *arg)
{
    const struct metrics_look *look = arg;
    for (unsigned i = 0; i < sizeof(metrics_items) / sizeof(metrics_items[0]); i++) {
        const struct metrics_items *items = &metrics_items[i];
        char labels[METRICS_LABELS_BYTES];
        MDB_stat stat;
        if (items->worker != look->worker ||
            mdb_stat(txn, map_database(map, items->database), &stat) != 0)
            continue;
        snprintf(labels, sizeof(labels), "kind=\"%s\"", items->kind);
        metrics_text_line(look->out, "stored_items", labels, stat.ms_entries);
    }
    return 0;
}

/* ---- scopes with limits ---------------------------------------------------------------------- */

struct metrics_quotas {
    struct buf *out;
    const char *name;
    bool shows_use;
    enum map_kind map_kind;
    unsigned read, shown; /* scopes of this map */
};

static bool metrics_print_quota(const struct scope *scope, const struct quota *quota, void *arg)
{
    static const enum map_kind homes[] = {[QUOTA_VALUES] = MAP_VALUES,
                                          [QUOTA_CACHE] = MAP_VOLATILE,
                                          [QUOTA_QUEUES] = MAP_VOLATILE,
                                          [QUOTA_BLOBS] = MAP_VALUES,
                                          [QUOTA_EVENTS] = MAP_EVENTS};
    struct metrics_quotas *walk = arg;
    const size_t before = walk->out->len;
    for (enum quota_kind kind = 0; kind <= QUOTA_EVENTS; kind++) {
        char hex[2 * SCOPE_BYTES + 1], labels[METRICS_LABELS_BYTES];
        if (homes[kind] != walk->map_kind || quota->limit[kind] == QUOTA_NONE)
            continue;
        hash_hex(scope->id, SCOPE_BYTES, hex);
        snprintf(labels, sizeof(labels), "scope=\"%s\",limit=\"%s\"", hex, quota_name(kind));
        metrics_text_line(walk->out, walk->name, labels,
                          walk->shows_use ? quota->used[kind] : quota->limit[kind]);
    }
    walk->shown += walk->out->len > before;
    return ++walk->read < METRICS_QUOTAS_READ && walk->shown < METRICS_SCOPES;
}

static int metrics_scan_quotas(struct map *map, MDB_txn *txn, void *arg)
{
    struct metrics_quotas *walk = arg;
    walk->map_kind = map_kind(map);
    return quota_scan(map, txn, metrics_print_quota, walk);
}

static void metrics_print_quotas(struct buf *out, const struct request_shared *shared,
                                 bool shows_use)
{
    const char *name = shows_use ? "scope_used_bytes" : "scope_limit_bytes";
    metrics_text_family(out, name, "gauge",
                        shows_use ? "How much of a limit a scope uses." : "A limit of a scope.");
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        struct metrics_quotas walk = {.out = out, .name = name, .shows_use = shows_use};
        (void)read_now(request_reads(shared, worker), READ_STALE, 0, metrics_scan_quotas, &walk);
    }
}

/* ---- sizes ------------------------------------------------------------------------------------
 */

static void metrics_print_maps(struct buf *out, const struct node_paths *paths)
{
    const struct {
        const char *folder, *labels;
        enum map_kind kind;
    } maps[] = {{paths->values, "worker=\"storage\"", MAP_VALUES},
                {paths->volatile_map, "worker=\"cacheq\"", MAP_VOLATILE},
                {paths->events_map, "worker=\"events\"", MAP_EVENTS}};
    uint64_t file_bytes, free_bytes;
    metrics_text_family(out, "map_bytes", "gauge",
                        "Size of a worker's map: on the disk for storage, otherwise on tmpfs.");
    for (unsigned i = 0; i < sizeof(maps) / sizeof(maps[0]); i++)
        if (map_space_in(maps[i].folder, maps[i].kind, &file_bytes, &free_bytes) == 0)
            metrics_text_line(out, "map_bytes", maps[i].labels, file_bytes);
}

static void metrics_print_room(struct buf *out, const struct node_paths *paths)
{
    uint64_t free_bytes, total_bytes;
    if (path_space(paths->data, &free_bytes, &total_bytes) == 0) {
        metrics_text_gauge(out, "disk_free_bytes", "Free room on the disk of dataDir.", free_bytes);
        metrics_text_gauge(out, "disk_size_bytes", "Size of the disk of dataDir.", total_bytes);
    }
    if (path_space(paths->shm, &free_bytes, &total_bytes) == 0) {
        metrics_text_gauge(out, "tmpfs_free_bytes", "Free room on the tmpfs of shmDir.",
                           free_bytes);
        metrics_text_gauge(out, "tmpfs_size_bytes", "Size of the tmpfs of shmDir.", total_bytes);
    }
}

static void metrics_print_memory(struct buf *out, struct metrics_page *page)
{
    const unsigned count = METRICS_WORKERS + metrics_gateways(page);
    char labels[METRICS_LABELS_BYTES];
    metrics_text_family(out, "process_memory_bytes", "gauge",
                        "Memory of a process, without the files that it maps.");
    for (unsigned i = 0; i < count; i++) {
        enum proc proc = i < METRICS_WORKERS ? (enum proc)(PROC_RAFT + i) : PROC_GATEWAY;
        unsigned index = i < METRICS_WORKERS ? 0 : i - METRICS_WORKERS;
        uint64_t pid = metric_get(&metrics_of(page, proc, index)->pid);
        uint64_t bytes = pid != 0 ? memory_of_process(pid) : 0;
        metrics_text_process(labels, proc, index);
        if (bytes > 0)
            metrics_text_line(out, "process_memory_bytes", labels, bytes);
    }
}

void metrics_print_data(struct buf *out, const struct request_shared *shared)
{
    const struct node_paths *paths = &shared->process->paths;
    struct stat backup;
    metrics_print_maps(out, paths);
    metrics_print_room(out, paths);
    metrics_print_quotas(out, shared, false);
    metrics_print_quotas(out, shared, true);
    metrics_print_memory(out, metrics_page());
    metrics_text_gauge(out, "cache_limit_bytes",
                       "What cache and queues may take: cache.maxBytes, or less if a member has "
                       "no room for it.",
                       write_cache_limit(shared));
    metrics_text_gauge(out, "subscribers_limit", "sessions.maxConnections.",
                       shared->process->config.sessions.max_connections);
    if (stat(paths->backup, &backup) == 0)
        metrics_text_gauge(out, "backup_timestamp_seconds",
                           "When this node sent its last complete backup.",
                           (uint64_t)backup.st_mtime);
    metrics_text_family(out, "stored_items", "gauge", "Items in this node's data.");
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        struct metrics_look look = {out, worker};
        (void)read_now(request_reads(shared, worker), READ_STALE, 0, metrics_print_items, &look);
    }
}
