/* metrics.c - GET /metrics: what all processes of the node have counted (shm/pages/metrics.h), what
 * the board shows, and sizes that take a bounded time. It asks no other process, so it works
 * without a leader, and never waits. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/backup/archive/archive_mark.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/os/memory.h"
#include "base/version.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/metrics_tenants.h"
#include "procs/gateway/api/metrics_text.h"
#include "procs/gateway/request/write.h"
#include "shm/pages/metrics.h"

#define METRICS_TEXT_TYPE "text/plain; version=0.0.4; charset=utf-8"
#define METRICS_WORDS (METRICS_BUCKETS + 1) /* words per histogram */

/* ---- histograms ---- */

/* Prometheus wants cumulative buckets. scale: the divisor for bounds and sum. */
static void metrics_text_histogram(struct buf *out, const char *name, const char *labels,
                                   const uint64_t *words, const uint64_t *bounds, double scale)
{
    const char *comma = *labels ? "," : "";
    const char *open = *labels ? "{" : "", *close = *labels ? "}" : "";
    uint64_t count = 0;
    for (unsigned i = 0; i < METRICS_BUCKETS - 1; i++) {
        count += words[i];
        CHECK(buf_printf(out, "insi_%s_bucket{%s%sle=\"%g\"} %" PRIu64 "\n", name, labels, comma,
                         (double)bounds[i] / scale, count) == 0);
    }
    count += words[METRICS_BUCKETS - 1];
    CHECK(buf_printf(out, "insi_%s_bucket{%s%sle=\"+Inf\"} %" PRIu64 "\n", name, labels, comma,
                     count) == 0);
    CHECK(buf_printf(out, "insi_%s_sum%s%s%s %.15g\ninsi_%s_count%s%s%s %" PRIu64 "\n", name, open,
                     labels, close, (double)words[METRICS_BUCKETS] / scale, name, open, labels,
                     close, count) == 0);
}

/* words: as metrics_sum adds them up. */
static void metrics_text_seconds(struct buf *out, const char *name, const char *labels,
                                 const uint64_t words[METRICS_WORDS])
{
    metrics_text_histogram(out, name, labels, words, metric_seconds_bounds, (double)NS_PER_S);
}

static void metrics_text_sizes(struct buf *out, const char *name, const char *labels,
                               const uint64_t words[METRICS_WORDS])
{
    metrics_text_histogram(out, name, labels, words, metric_sizes_bounds, 1);
}

/* ---- the list ---- */

enum metric_kind { METRIC_COUNTER, METRIC_GAUGE, METRIC_SECONDS, METRIC_SIZES };
enum metric_of { METRIC_OF_NODE, METRIC_OF_LATEST, METRIC_OF_WORKER, METRIC_OF_PROCESS };

struct metric_row {
    enum metric_kind kind;
    enum metric_of of;
    const char *name, *help;
    size_t offset; /* offset in struct metrics */
};

static const struct metric_row metrics_rows[] = {
#define X(kind, of, name, help)                                                                    \
    {METRIC_##kind, METRIC_OF_##of, #name, help, offsetof(struct metrics, name)},
    METRICS_LIST(X)
#undef X
};

static unsigned metrics_words(const struct metric_row *row)
{
    return row->kind == METRIC_SECONDS || row->kind == METRIC_SIZES ? METRICS_WORDS : 1;
}

static void metrics_text_value(struct buf *out, const struct metric_row *row, const char *labels,
                               const uint64_t *words)
{
    if (row->kind == METRIC_SECONDS)
        metrics_text_seconds(out, row->name, labels, words);
    else if (row->kind == METRIC_SIZES)
        metrics_text_sizes(out, row->name, labels, words);
    else
        metrics_text_line(out, row->name, labels, words[0]);
}

/* The label of a process: `process="gateway0"`. */
static void metrics_text_process(char labels[METRICS_LABELS_BYTES], enum proc proc, unsigned index)
{
    if (proc == PROC_GATEWAY)
        snprintf(labels, METRICS_LABELS_BYTES, "process=\"%s%u\"", proc_name(proc), index);
    else
        snprintf(labels, METRICS_LABELS_BYTES, "process=\"%s\"", proc_name(proc));
}

static void metrics_text_part(struct buf *out, const struct metric_row *row,
                              struct metrics_page *page, enum proc proc, unsigned index)
{
    char labels[METRICS_LABELS_BYTES];
    uint64_t words[METRICS_WORDS] = {0};
    const char *part = (const char *)metrics_of(page, proc, index) + row->offset;
    for (unsigned i = 0; i < metrics_words(row); i++)
        words[i] = metric_get((const metric_word *)part + i);
    if (row->of == METRIC_OF_WORKER)
        snprintf(labels, sizeof(labels), "worker=\"%s\"", proc_name(proc));
    else
        metrics_text_process(labels, proc, index);
    metrics_text_value(out, row, labels, words);
}

static void metrics_text_row(struct buf *out, const struct metric_row *row,
                             struct metrics_page *page)
{
    static const char *const types[] = {"counter", "gauge", "histogram", "histogram"};
    uint64_t words[METRICS_WORDS] = {0};
    if (row->of == METRIC_OF_LATEST) {
        words[0] = metrics_latest(page, row->offset);
        if (words[0] == 0)
            return;
    }
    metrics_text_family(out, row->name, types[row->kind], row->help);
    if (row->of == METRIC_OF_NODE)
        metrics_sum(page, row->offset, metrics_words(row), words);
    if (row->of == METRIC_OF_NODE || row->of == METRIC_OF_LATEST) {
        metrics_text_value(out, row, "", words);
        return;
    }
    if (row->of == METRIC_OF_PROCESS)
        metrics_text_part(out, row, page, PROC_RAFT, 0);
    for (enum proc proc = PROC_FIRST_WORKER; proc <= PROC_LAST_WORKER; proc++)
        metrics_text_part(out, row, page, proc, 0);
    for (unsigned i = 0; row->of == METRIC_OF_PROCESS && i < metrics_gateways(page); i++)
        metrics_text_part(out, row, page, PROC_GATEWAY, i);
}

/* Prints all lines of METRICS_LIST. */
static void metrics_text_list(struct buf *out, struct metrics_page *page)
{
    for (unsigned i = 0; i < sizeof(metrics_rows) / sizeof(metrics_rows[0]); i++)
        metrics_text_row(out, &metrics_rows[i], page);
}

/* Every bound has a line from the start, so that increase() sees its first refusal. */
static void metrics_print_refusals(struct buf *out, const struct metrics_page *page)
{
    static const char *const labels[] = {
#define X(name, label) "bound=\"" label "\"",
        METRICS_BOUNDS(X)
#undef X
    };
    uint64_t counts[METRICS_BOUND_COUNT];
    metrics_sum_gateways(page, offsetof(struct metrics_gateway, refusals), METRICS_BOUND_COUNT,
                         counts);
    metrics_text_family(out, "shared_refusals_total", "counter",
                        "Requests refused by a bound that scopes share.");
    for (unsigned i = 0; i < METRICS_BOUND_COUNT; i++)
        metrics_text_line(out, "shared_refusals_total", labels[i], counts[i]);
}

/* ---- requests ---- */

static void metrics_route_labels(char out[METRICS_LABELS_BYTES], const struct routes *routes,
                                 unsigned route)
{
    if (route == METRICS_NO_ROUTE)
        snprintf(out, METRICS_LABELS_BYTES, "route=\"other\"");
    else
        snprintf(out, METRICS_LABELS_BYTES, "method=\"%s\",route=\"%s\"",
                 routes->table[route].method, routes->table[route].path);
}

static void metrics_print_statuses(struct buf *out, const struct metrics_page *page,
                                   const struct routes *routes, unsigned route)
{
    char labels[METRICS_LABELS_BYTES], status[16];
    uint64_t counts[METRICS_STATUSES];
    metrics_route_labels(labels, routes, route);
    size_t len = strlen(labels);
    metrics_sum_gateways(page, offsetof(struct metrics_gateway, routes[route].requests),
                         METRICS_STATUSES, counts);
    for (unsigned i = 0; i < METRICS_STATUSES; i++) {
        if (counts[i] == 0)
            continue;
        snprintf(status, sizeof(status), metric_statuses[i] != 0 ? "%u" : "other",
                 metric_statuses[i]);
        snprintf(labels + len, sizeof(labels) - len, ",status=\"%s\"", status);
        metrics_text_line(out, "http_requests_total", labels, counts[i]);
    }
}

static void metrics_print_duration(struct buf *out, const struct metrics_page *page,
                                   const struct routes *routes, unsigned route)
{
    char labels[METRICS_LABELS_BYTES];
    uint64_t words[METRICS_WORDS], sum = 0;
    metrics_sum_gateways(page, offsetof(struct metrics_gateway, routes[route].duration),
                         METRICS_WORDS, words);
    for (unsigned i = 0; i < METRICS_WORDS; i++)
        sum += words[i];
    if (sum == 0)
        return;
    metrics_route_labels(labels, routes, route);
    metrics_text_seconds(out, "http_request_duration_seconds", labels, words);
}

/* Calls that nobody has used have no lines. */
static void metrics_print_requests(struct buf *out, const struct metrics_page *page,
                                   const struct routes *routes)
{
    metrics_text_family(out, "http_requests_total", "counter",
                        "Requests by call and status of the response.");
    for (unsigned i = 0; i < routes->count; i++)
        metrics_print_statuses(out, page, routes, i);
    metrics_print_statuses(out, page, routes, METRICS_NO_ROUTE);
    metrics_text_family(out, "http_request_duration_seconds", "histogram",
                        "Time from a complete request to the beginning of its response.");
    for (unsigned i = 0; i < routes->count; i++)
        metrics_print_duration(out, page, routes, i);
    metrics_print_duration(out, page, routes, METRICS_NO_ROUTE);
}

/* ---- stored items ---- */

/* All sizes are read in bounded time: LMDB counts the entries of each database, and file systems
 * know their free space. */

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
    {PROC_CACHEQ, MAP_BLOCKED, "blocked_items"},
    {PROC_CACHEQ, MAP_WAITERS, "waiting_pops"},
    {PROC_CACHEQ, MAP_BATCHES, "batches"},
    {PROC_EVENTS, MAP_RING, "events"},
    /* clang-format on */
};

struct metrics_scan {
    struct buf *out;
    enum proc worker;
};

static int metrics_print_items(struct map *map, MDB_txn *txn, void *arg)
{
    const struct metrics_scan *scan = arg;
    for (unsigned i = 0; i < sizeof(metrics_items) / sizeof(metrics_items[0]); i++) {
        const struct metrics_items *items = &metrics_items[i];
        char labels[METRICS_LABELS_BYTES];
        MDB_stat stat;
        if (items->worker != scan->worker ||
            mdb_stat(txn, map_database(map, items->database), &stat) != 0)
            continue;
        snprintf(labels, sizeof(labels), "kind=\"%s\"", items->kind);
        metrics_text_line(scan->out, "stored_items", labels, stat.ms_entries);
    }
    return 0;
}

/* ---- sizes ---- */

static void metrics_print_maps(struct buf *out, const struct node_paths *paths,
                               const struct board *board)
{
    static const struct {
        const char *labels;
        enum proc worker;
        enum map_kind kind;
    } maps[PROC_WORKER_COUNT] = {{"worker=\"storage\"", PROC_STORAGE, MAP_VALUES},
                                 {"worker=\"cacheq\"", PROC_CACHEQ, MAP_VOLATILE},
                                 {"worker=\"events\"", PROC_EVENTS, MAP_EVENTS}};
    bool is_on_disk[PROC_WORKER_COUNT];
    uint64_t file_bytes, free_bytes;
    metrics_text_family(out, "map_on_disk", "gauge",
                        "1 if a worker's map is on the disk, 0 if it is on tmpfs.");
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        is_on_disk[i] = board_read_place(board, maps[i].worker) == BOARD_PLACE_DISK;
        metrics_text_line(out, "map_on_disk", maps[i].labels, is_on_disk[i]);
    }
    metrics_text_family(out, "map_bytes", "gauge", "Size of a worker's map, wherever it is.");
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        if (map_space_in(path_of_map(paths, maps[i].worker, is_on_disk[i]), maps[i].kind,
                         &file_bytes, &free_bytes) == 0)
            metrics_text_line(out, "map_bytes", maps[i].labels, file_bytes);
}

static void metrics_print_space(struct buf *out, const struct node_paths *paths)
{
    uint64_t free_bytes, total_bytes;
    if (path_space(paths->data, &free_bytes, &total_bytes) == 0 && total_bytes != PATH_UNLIMITED) {
        metrics_text_gauge(out, "disk_free_bytes", "Free room on the disk of dataDir.", free_bytes);
        metrics_text_gauge(out, "disk_size_bytes", "Size of the disk of dataDir.", total_bytes);
    }
    if (path_space(paths->shm, &free_bytes, &total_bytes) == 0 && total_bytes != PATH_UNLIMITED) {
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

static void metrics_print_data(struct buf *out, const struct request_shared *shared)
{
    const struct node_paths *paths = &shared->process->paths;
    const uint64_t archived_s = archive_mark_read_s(paths, board_date_ms(shared->board) / 1000);
    struct stat backup;
    metrics_print_maps(out, paths, shared->board);
    metrics_print_space(out, paths);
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
    if (archived_s != 0)
        metrics_text_gauge(out, "archive_timestamp_seconds",
                           "Up to when the archive is complete, as last reported to this node.",
                           archived_s);
    metrics_text_family(out, "stored_items", "gauge", "Items in this node's data.");
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        struct metrics_scan scan = {out, worker};
        (void)read_now(request_reads(shared, worker), READ_STALE, 0, metrics_print_items, &scan);
    }
}

/* ---- the board ---- */

static void metrics_print_info(struct buf *out, const struct request_shared *shared)
{
    char labels[METRICS_LABELS_BYTES];
    snprintf(labels, sizeof(labels), "node=\"%s\",version=\"%s\"", shared->process->node,
             INSI_VERSION);
    metrics_text_family(out, "node_info", "gauge", "Always 1. The labels describe the node.");
    metrics_text_line(out, "node_info", labels, 1);
    if (board_knows_level(shared->board))
        metrics_text_gauge(out, "cluster_level", "Level of the cluster's log.",
                           board_level(shared->board));
}

static void metrics_print_raft(struct buf *out, const struct board_lease *lease)
{
    metrics_text_gauge(out, "raft_term", "Current term.", lease->term);
    metrics_text_gauge(out, "raft_is_leader", "1 if this node leads the cluster.",
                       lease->role == BOARD_ROLE_LEADER);
    metrics_text_gauge(out, "raft_is_learner", "1 if this node follows a leader, but has no vote.",
                       lease->role == BOARD_ROLE_LEARNER);
    metrics_text_gauge(out, "raft_has_leader", "1 if this node knows a leader.",
                       lease->leader[0] != '\0');
}

static void metrics_worker_label(char out[METRICS_LABELS_BYTES], unsigned slot)
{
    snprintf(out, METRICS_LABELS_BYTES, "worker=\"%s\"",
             proc_name((enum proc)(PROC_FIRST_WORKER + slot)));
}

static void metrics_print_workers(struct buf *out, const struct board *board, uint64_t commit_index)
{
    uint64_t applied[PROC_WORKER_COUNT];
    char labels[METRICS_LABELS_BYTES];
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        applied[i] = board_read_applied(board, (enum proc)(PROC_FIRST_WORKER + i));
    metrics_text_family(out, "worker_applied_index", "gauge",
                        "Last log index that the worker's data includes.");
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        metrics_worker_label(labels, i);
        metrics_text_line(out, "worker_applied_index", labels, applied[i]);
    }
    metrics_text_family(out, "worker_lag_entries", "gauge",
                        "Committed log entries that the worker's data lacks.");
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        metrics_worker_label(labels, i);
        metrics_text_line(out, "worker_lag_entries", labels,
                          commit_index > applied[i] ? commit_index - applied[i] : 0);
    }
}

/* ---- peers ---- */

static void metrics_peer_label(char out[METRICS_LABELS_BYTES], const struct metrics_peer *peer)
{
    snprintf(out, METRICS_LABELS_BYTES, "peer=\"%.*s\"", LIMIT_NODE_ID_BYTES - 1, peer->name);
}

static void metrics_print_peers(struct buf *out, const struct metrics_page *page)
{
    struct metrics_peer peers[LIMIT_NODES];
    char labels[METRICS_LABELS_BYTES];
    unsigned count = metrics_peers(page, peers);
    metrics_text_family(out, "peer_is_up", "gauge", "1 if this other member answers the node.");
    for (unsigned i = 0; i < count; i++) {
        metrics_peer_label(labels, &peers[i]);
        metrics_text_line(out, "peer_is_up", labels, peers[i].is_up);
    }
    metrics_text_family(out, "peer_lag_entries", "gauge",
                        "Log entries that this other member lacks. Only the leader knows.");
    for (unsigned i = 0; i < count; i++) {
        metrics_peer_label(labels, &peers[i]);
        if (peers[i].lag_entries != UINT64_MAX)
            metrics_text_line(out, "peer_lag_entries", labels, peers[i].lag_entries);
    }
}

/* ---- the call ---- */

void call_metrics(struct request *request)
{
    const struct request_shared *shared = request->shared;
    struct metrics_page *page = metrics_page();
    const struct metrics *raft = metrics_of(page, PROC_RAFT, 0);
    struct buf *out = response_begin(request);
    struct board_lease lease = {0};
    metrics_print_info(out, shared);
    if (board_read_lease(shared->board, &lease) == 0)
        metrics_print_raft(out, &lease);
    metrics_print_workers(out, shared->board, metric_get(&raft->raft_commit_index.value));
    metrics_print_peers(out, page);
    metrics_text_list(out, page);
    metrics_print_data(out, shared);
    metrics_print_refusals(out, page);
    metrics_print_requests(out, page, shared->routes);
    metrics_tenants_print(out, shared);
    response_ok(request);
    request->reply.type = METRICS_TEXT_TYPE;
}
