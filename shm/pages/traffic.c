/* traffic.c - the tables of requests and subscribers by scope and by visitor. */
#include "shm/pages/traffic.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "shm/pages/rate.h"
#include "shm/pages/shared_file.h"
#include "shm/pages/visitors.h"

#define TRAFFIC_LIMITERS 8192
#define TRAFFIC_COUNTS 16384
#define TRAFFIC_COUNT_MASK 0xffffffull

struct traffic_limiter {
    _Atomic uint64_t tag, arrival_ns;
};

struct traffic_count {
    _Atomic uint64_t word; /* the high bits of a tag, and a count; free if that is 0 */
};

struct traffic_file { /* sparse: only the tables of existing gateways are allocated */
    struct traffic_limiter limiters[TRAFFIC_LIMITERS];
    struct traffic_count counts[LIMIT_GATEWAYS][TRAFFIC_COUNTS];
    struct visitors visitor_counts[LIMIT_GATEWAYS]; /* allocated for a gateway's first visitor */
    struct traffic_shared {
        struct visitors visitor_limiters;
        atomic_bool has_visitor_counts[LIMIT_GATEWAYS];
    } shared;
};

struct traffic {
    struct traffic_file *file;
    const struct subscriber_count *counts;
    unsigned index;
    int fd;
};

/* Scopes are random, so one half chooses the cells, and the other half is the tag. */
static size_t traffic_cell(const struct scope *scope, unsigned probe, size_t cells)
{
    return (bytes_get_u64(scope->id) + probe) % cells;
}

static uint64_t traffic_tag(const struct scope *scope)
{
    return bytes_get_u64(scope->id + 8) & ~TRAFFIC_COUNT_MASK;
}

/* ---- the file ---- */

/* To touch a page that is not allocated, even to read it, is a SIGBUS on a full tmpfs. */
static int traffic_allocate(const struct traffic *traffic, const void *part, size_t bytes)
{
    const off_t offset = (const char *)part - (const char *)traffic->file;
    errno = posix_fallocate(traffic->fd, offset, (off_t)bytes);
    return errno == 0 ? 0 : E_IO;
}

int traffic_open(struct traffic **out, const char *path, const struct subscriber_count *counts,
                 unsigned index)
{
    CHECK(index < LIMIT_GATEWAYS);
    const size_t used_bytes = offsetof(struct traffic_file, counts) +
                              sizeof(struct traffic_count) * TRAFFIC_COUNTS * (index + 1);
    void *memory;
    int fd;
    *out = NULL;
    int error =
        shared_file_open_counters(&memory, &fd, path, sizeof(struct traffic_file), used_bytes);
    if (error != 0)
        return error;
    struct traffic_file *file = memory;
    *out = mem_alloc(sizeof(**out));
    **out = (struct traffic){file, counts, index, fd};
    if (traffic_allocate(*out, &file->shared, sizeof(file->shared)) != 0) {
        const int saved = errno;
        traffic_close(out);
        errno = saved;
        return E_IO;
    }
    memset(file->counts[index], 0, sizeof(file->counts[index])); /* not in use, so not read */
    atomic_store(&file->shared.has_visitor_counts[index], false);
    return 0;
}

void traffic_close(struct traffic **traffic)
{
    if (*traffic == NULL)
        return;
    munmap((*traffic)->file, sizeof(struct traffic_file));
    close((*traffic)->fd);
    free(*traffic);
    *traffic = NULL;
}

/* ---- requests ---- */

/* If two gateways give a scope two cells at once, both use the first one from then on. */
static struct traffic_limiter *traffic_find_limiter(struct traffic_limiter *all,
                                                    const struct scope *scope, uint64_t now_ns)
{
    const uint64_t tag = traffic_tag(scope);

    for (unsigned i = 0; i < TRAFFIC_PROBES; i++) {
        struct traffic_limiter *limiter = &all[traffic_cell(scope, i, TRAFFIC_LIMITERS)];
        if (atomic_load(&limiter->tag) == tag)
            return limiter;
    }
    for (unsigned i = 0; i < TRAFFIC_PROBES; i++) {
        struct traffic_limiter *limiter = &all[traffic_cell(scope, i, TRAFFIC_LIMITERS)];
        uint64_t seen = atomic_load(&limiter->tag);
        bool is_free = atomic_load(&limiter->arrival_ns) <= now_ns;
        if ((is_free && atomic_compare_exchange_strong(&limiter->tag, &seen, tag)) || seen == tag)
            return limiter;
    }
    return &all[traffic_cell(scope, 0, TRAFFIC_LIMITERS)];
}

bool traffic_allow(struct traffic *traffic, const struct scope *scope, uint64_t per_second,
                   unsigned count, uint64_t now_ns, uint64_t *wait_ns)
{
    struct traffic_limiter *limiter = traffic_find_limiter(traffic->file->limiters, scope, now_ns);
    const struct rate_limit limit = {per_second, per_second};

    return rate_advance(&limiter->arrival_ns, &limit, count, now_ns, wait_ns);
}

void traffic_give_back(struct traffic *traffic, const struct scope *scope, uint64_t per_second,
                       unsigned count, uint64_t now_ns)
{
    struct traffic_limiter *limiter = traffic_find_limiter(traffic->file->limiters, scope, now_ns);
    rate_give_back(&limiter->arrival_ns, &(struct rate_limit){per_second, per_second}, count);
}

/* ---- subscribers ---- */

/* The scope's cell in a gateway's table, or NULL. */
static struct traffic_count *traffic_find_count(struct traffic_count *all,
                                                const struct scope *scope)
{
    for (unsigned i = 0; i < TRAFFIC_PROBES; i++) {
        struct traffic_count *cell = &all[traffic_cell(scope, i, TRAFFIC_COUNTS)];
        if ((atomic_load(&cell->word) & ~TRAFFIC_COUNT_MASK) == traffic_tag(scope))
            return cell;
    }
    return NULL;
}

static struct traffic_count *traffic_claim_count(struct traffic_count *all,
                                                 const struct scope *scope, bool has_limit)
{
    for (unsigned i = 0; i < TRAFFIC_PROBES; i++) {
        const size_t cell = traffic_cell(scope, i, TRAFFIC_COUNTS);
        if ((has_limit || cell % 2 == 0) &&
            (atomic_load(&all[cell].word) & TRAFFIC_COUNT_MASK) == 0) {
            atomic_store(&all[cell].word, traffic_tag(scope));
            return &all[cell];
        }
    }
    return NULL;
}

uint64_t traffic_subscribers(const struct traffic *traffic, const struct scope *scope)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++) {
        if (!subscriber_count_is_in_use(traffic->counts, i))
            continue;
        struct traffic_count *cell = traffic_find_count(traffic->file->counts[i], scope);
        sum += cell != NULL ? atomic_load(&cell->word) & TRAFFIC_COUNT_MASK : 0;
    }
    return sum;
}

bool traffic_add_subscriber(struct traffic *traffic, const struct scope *scope, uint64_t most,
                            struct traffic_count **out)
{
    struct traffic_count *own = traffic->file->counts[traffic->index];
    const bool has_limit = most != UINT64_MAX;

    *out = traffic_find_count(own, scope);
    if (*out == NULL)
        *out = traffic_claim_count(own, scope, has_limit);
    if (*out == NULL)
        return !has_limit;
    atomic_fetch_add(&(*out)->word, 1);
    if (!has_limit || traffic_subscribers(traffic, scope) <= most)
        return true;
    traffic_remove_subscriber(*out);
    *out = NULL;
    return false;
}

void traffic_remove_subscriber(struct traffic_count *cell)
{
    if (cell != NULL)
        CHECK((atomic_fetch_sub(&cell->word, 1) & TRAFFIC_COUNT_MASK) > 0);
}

/* ---- visitors ---- */

enum traffic_verdict traffic_allow_visitor(struct traffic *traffic, const struct scope *scope,
                                           uint64_t id, uint64_t per_second, unsigned count,
                                           uint64_t now_ns, uint64_t *wait_ns)
{
    _Atomic uint64_t *arrival_ns =
        visitors_claim(&traffic->file->shared.visitor_limiters, scope, id, now_ns);
    const struct rate_limit limit = {per_second, per_second};

    if (arrival_ns == NULL)
        return TRAFFIC_UNCOUNTED;
    return rate_advance(arrival_ns, &limit, count, now_ns, wait_ns) ? TRAFFIC_COUNTED
                                                                    : TRAFFIC_REFUSED;
}

static uint64_t traffic_visitor_subscribers(const struct traffic *traffic,
                                            const struct scope *scope, uint64_t id)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++) {
        if (!subscriber_count_is_in_use(traffic->counts, i) ||
            !atomic_load(&traffic->file->shared.has_visitor_counts[i]))
            continue;
        _Atomic uint64_t *count = visitors_find(&traffic->file->visitor_counts[i], scope, id);
        sum += count != NULL ? atomic_load(count) : 0;
    }
    return sum;
}

/* Returns this gateway's table, or NULL if there is no space for it. The tables of many gateways
 * would take much of a small tmpfs, so a node without visitors has none. */
static struct visitors *traffic_need_visitor_counts(struct traffic *traffic)
{
    struct visitors *own = &traffic->file->visitor_counts[traffic->index];
    atomic_bool *exists = &traffic->file->shared.has_visitor_counts[traffic->index];

    if (!atomic_load(exists)) {
        if (traffic_allocate(traffic, own, sizeof(*own)) != 0)
            return NULL;
        memset(own, 0, sizeof(*own)); /* an earlier process may have used it */
        atomic_store(exists, true);
    }
    return own;
}

enum traffic_verdict traffic_add_visitor_subscriber(struct traffic *traffic,
                                                    const struct scope *scope, uint64_t id,
                                                    uint64_t most)
{
    struct visitors *own = traffic_need_visitor_counts(traffic);
    _Atomic uint64_t *count = own != NULL ? visitors_claim(own, scope, id, 0) : NULL;

    if (count == NULL)
        return TRAFFIC_UNCOUNTED;
    atomic_fetch_add(count, 1);
    if (most == UINT64_MAX || traffic_visitor_subscribers(traffic, scope, id) <= most)
        return TRAFFIC_COUNTED;
    atomic_fetch_sub(count, 1);
    return TRAFFIC_REFUSED;
}

/* A visitor that has lost its cell may have more subscribers than its count, but never fewer. */
void traffic_remove_visitor_subscriber(struct traffic *traffic, const struct scope *scope,
                                       uint64_t id)
{
    struct visitors *own = &traffic->file->visitor_counts[traffic->index];
    _Atomic uint64_t *count = visitors_find(own, scope, id);

    if (count != NULL && atomic_load(count) > 0)
        atomic_fetch_sub(count, 1);
}
