/* metrics.c - the shared file of metrics, with a part for each process. */
#include "shm/pages/metrics.h"

#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "shm/pages/sequence.h"

#define METRICS_MAGIC 0x5254454d49534e49ull /* "INSIMETR" as bytes */

#define METRICS_US 1000ull
#define METRICS_MS 1000000ull

const unsigned metric_statuses[METRICS_STATUSES] = {200, 101, 201, 204, 206, 304, 400,
                                                    401, 403, 404, 405, 409, 412, 413,
                                                    416, 422, 426, 429, 500, 503, 507};
const uint64_t metric_seconds_bounds[METRICS_BUCKETS - 1] = {
    50 * METRICS_US,   100 * METRICS_US, 250 * METRICS_US, 500 * METRICS_US, METRICS_MS,
    2500 * METRICS_US, 5 * METRICS_MS,   10 * METRICS_MS,  25 * METRICS_MS,  50 * METRICS_MS,
    100 * METRICS_MS,  250 * METRICS_MS, 500 * METRICS_MS, NS_PER_S,         2500 * METRICS_MS,
    5 * NS_PER_S,      10 * NS_PER_S};
const uint64_t metric_sizes_bounds[METRICS_BUCKETS - 1] = {
    1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 4096, 8192, 16384, 32768, 65536};

/* For a process that has joined no file: a page with one gateway. */
static alignas(64) uint8_t
    metrics_memory[sizeof(struct metrics_page) + sizeof(struct metrics_gateway)];

static struct metrics_page *metrics_joined = (struct metrics_page *)metrics_memory;
static struct metrics_gateway *metrics_own_gateway =
    (struct metrics_gateway *)(metrics_memory + sizeof(struct metrics_page));
struct metrics *metrics =
    &((struct metrics_gateway *)(metrics_memory + sizeof(struct metrics_page)))->common;

/* ---- counting ---- */

static void metric_observe(struct metric_histogram *histogram, const uint64_t *bounds,
                           uint64_t value)
{
    unsigned i = 0;
    while (i < METRICS_BUCKETS - 1 && value > bounds[i])
        i++;
    metric_put(&histogram->buckets[i], metric_get(&histogram->buckets[i]) + 1);
    metric_put(&histogram->sum, metric_get(&histogram->sum) + value);
}

void metric_time(struct metric_seconds *histogram, uint64_t ns)
{
    metric_observe(&histogram->ns, metric_seconds_bounds, ns);
}

void metric_size(struct metric_sizes *histogram, uint64_t amount)
{
    metric_observe(&histogram->amounts, metric_sizes_bounds, amount);
}

void metrics_count_request(unsigned route, unsigned status, uint64_t ns)
{
    CHECK(route <= METRICS_ROUTES);
    struct metrics_route *row = &metrics_own_gateway->routes[route];
    unsigned i = 0;
    while (metric_statuses[i] != status && metric_statuses[i] != 0)
        i++;
    metric_add(&row->requests[i], 1);
    metric_time(&row->duration, ns);
}

void metrics_count_refusal(enum metrics_bound bound)
{
    metric_add(&metrics_own_gateway->refusals[bound], 1);
}

void metrics_count_recent(enum recent_kind kind, uint64_t now_ns, uint64_t took_ns)
{
    recent_count(&metrics_own_gateway->recent, kind, now_ns, took_ns);
}

void metrics_count_service(enum recent_service service, uint64_t now_ns)
{
    recent_count_service(&metrics_own_gateway->recent, service, now_ns);
}

/* ---- scopes ---- */

/* Takes a free slot for a scope, unless METRICS_SCOPES have one. Returns the first word of the
 * slot's owner, or 0 if it stays free. */
static uint64_t metrics_claim(struct metrics_page *page, metric_word *slot, uint64_t first)
{
    uint64_t owner = 0;
    if (metric_get(&page->scope_count) >= METRICS_SCOPES)
        return 0;
    if (atomic_fetch_add(&page->scope_count, 1) < METRICS_SCOPES &&
        atomic_compare_exchange_strong(slot, &owner, first))
        return first;
    atomic_fetch_sub(&page->scope_count, 1);
    return owner;
}

/* A process that is killed after it has taken a slot may leave the second word empty. The next
 * caller with the same first word completes it. */
static bool metrics_is_of(struct metrics_scope_id *id, const uint64_t words[2])
{
    uint64_t second = 0;
    return atomic_compare_exchange_strong(&id->second, &second, words[1]) || second == words[1];
}

/* Ids are random, so they need no hash. */
static unsigned metrics_find_scope(struct metrics_page *page, const struct scope *scope)
{
    const unsigned others = METRICS_SCOPE_SLOTS - 1;
    uint64_t words[2];
    static_assert(sizeof(words) == SCOPE_BYTES, "a scope is two words");
    memcpy(words, scope->id, sizeof(words));
    if (words[0] == 0 || words[1] == 0)
        return others;
    for (unsigned i = (unsigned)(words[0] % others);; i = (i + 1) % others) {
        struct metrics_scope_id *id = &page->scope_ids[i];
        uint64_t owner = metric_get(&id->first);
        if (owner == 0)
            owner = metrics_claim(page, &id->first, words[0]);
        if (owner == 0)
            return others;
        if (owner == words[0] && (metric_get(&id->second) == words[1] || metrics_is_of(id, words)))
            return i;
    }
}

void metrics_count_scope(const struct scope *scope, uint64_t request_bytes, uint64_t response_bytes)
{
    unsigned slot = metrics_find_scope(metrics_joined, scope);
    struct metrics_scope *counters = &metrics_own_gateway->scopes[slot];
    metric_add(&counters->requests, 1);
    metric_add(&counters->request_bytes, request_bytes);
    metric_add(&counters->response_bytes, response_bytes);
}

/* ---- peers ---- */

void metrics_show_peers(const struct metrics_peer *peers, unsigned count)
{
    struct metrics_page *page = metrics_joined;
    uint64_t words[METRICS_PEER_WORDS];
    CHECK(count <= LIMIT_NODES);
    uint64_t sequence = sequence_lock(&page->peers_sequence);
    metric_put(&page->peer_count, count);
    for (unsigned i = 0; i < count; i++) {
        memcpy(words, &peers[i], sizeof(words));
        for (unsigned word = 0; word < METRICS_PEER_WORDS; word++)
            metric_put(&page->peers[i * METRICS_PEER_WORDS + word], words[word]);
    }
    sequence_unlock(&page->peers_sequence, sequence);
}

unsigned metrics_peers(const struct metrics_page *page, struct metrics_peer out[LIMIT_NODES])
{
    uint64_t words[METRICS_PEER_WORDS];
    for (unsigned tries = 0; tries < SEQUENCE_TRIES; tries++) {
        uint64_t before = sequence_begin_read(&page->peers_sequence);
        uint64_t count = metric_get(&page->peer_count);
        for (unsigned i = 0; i < count && i < LIMIT_NODES; i++) {
            for (unsigned word = 0; word < METRICS_PEER_WORDS; word++)
                words[word] = metric_get(&page->peers[i * METRICS_PEER_WORDS + word]);
            memcpy(&out[i], words, sizeof(words));
        }
        if (sequence_holds(&page->peers_sequence, before))
            return (unsigned)count;
    }
    return 0;
}

/* ---- the file ---- */

/* The version changes with the list, so nobody has to raise it. */
static struct shared_file_head metrics_head(void)
{
    static const char list[] =
#define X(kind, of, name, help) #kind " " #name "\n"
        METRICS_LIST(X)
#undef X
        ;
    const size_t sizes[] = {sizeof(struct metrics_page), sizeof(struct metrics_gateway)};
    return (struct shared_file_head){
        .magic = METRICS_MAGIC,
        .version = hash_crc32c(hash_crc32c(0, list, sizeof(list)), sizes, sizeof(sizes))};
}

int metrics_create(const char *path, unsigned gateway_count)
{
    struct shared_file_head head = metrics_head();
    CHECK(gateway_count <= LIMIT_GATEWAYS);
    head.bytes =
        (uint32_t)(sizeof(struct metrics_page) + gateway_count * sizeof(struct metrics_gateway));
    return shared_file_create(path, &head);
}

static void metrics_clear_gauges(void)
{
#define CLEAR_COUNTER(name)
#define CLEAR_GAUGE(name) metric_set(&metrics->name, 0);
#define CLEAR_SECONDS(name)
#define CLEAR_SIZES(name)
#define X(kind, of, name, help) CLEAR_##kind(name)
    METRICS_LIST(X)
#undef X
}

int metrics_join(const char *path, enum proc proc, unsigned index)
{
    const struct shared_file_head head = metrics_head();
    void *page;
    int error = shared_file_open(&page, path, &head, true);
    if (error != 0)
        return error;
    struct metrics *own = proc != PROC_SUPERVISOR ? metrics_of(page, proc, index) : metrics;
    if (own == NULL) {
        shared_file_close(page);
        return E_VERSION;
    }
    if (metrics_joined != (struct metrics_page *)metrics_memory)
        shared_file_close(metrics_joined);
    metrics_joined = page;
    metrics = own;
    metrics_clear_gauges();
    metric_put(&metrics->pid, (uint64_t)getpid());
    if (proc == PROC_GATEWAY)
        metrics_own_gateway = &metrics_joined->gateways[index];
    return 0;
}

/* ---- reading ---- */

struct metrics_page *metrics_page(void)
{
    return metrics_joined;
}

unsigned metrics_gateways(const struct metrics_page *page)
{
    if (page == (const struct metrics_page *)metrics_memory)
        return 1;
    return (unsigned)((page->head.bytes - sizeof(*page)) / sizeof(struct metrics_gateway));
}

struct metrics *metrics_of(struct metrics_page *page, enum proc proc, unsigned index)
{
    CHECK(proc != PROC_SUPERVISOR);
    if (proc != PROC_GATEWAY)
        return &page->workers[proc - PROC_RAFT];
    return index < metrics_gateways(page) ? &page->gateways[index].common : NULL;
}

static void metrics_add_words(const void *part, size_t offset, unsigned words, uint64_t *out)
{
    const metric_word *from = (const metric_word *)((const char *)part + offset);
    for (unsigned i = 0; i < words; i++)
        out[i] += metric_get(&from[i]);
}

void metrics_sum_gateways(const struct metrics_page *page, size_t offset, unsigned words,
                          uint64_t *out)
{
    memset(out, 0, words * sizeof(*out));
    for (unsigned i = 0; i < metrics_gateways(page); i++)
        metrics_add_words(&page->gateways[i], offset, words, out);
}

void metrics_sum(const struct metrics_page *page, size_t offset, unsigned words, uint64_t *out)
{
    metrics_sum_gateways(page, offsetof(struct metrics_gateway, common) + offset, words, out);
    for (unsigned i = 0; i < METRICS_WORKERS; i++)
        metrics_add_words(&page->workers[i], offset, words, out);
}

uint64_t metrics_latest(const struct metrics_page *page, size_t offset)
{
    uint64_t latest = 0;
    for (unsigned i = 0; i < METRICS_WORKERS + metrics_gateways(page); i++) {
        const void *part =
            i < METRICS_WORKERS ? &page->workers[i] : &page->gateways[i - METRICS_WORKERS].common;
        uint64_t value = 0;
        metrics_add_words(part, offset, 1, &value);
        latest = value > latest ? value : latest;
    }
    return latest;
}
