/* rate.c - rate limiters in memory that all gateways share. */
#include "shm/pages/rate.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "base/check.h"
#include "base/clock.h"
#include "shm/pages/shared_file.h"

#define RATE_FILE_BYTES 4096
#define RATE_LINE_BYTES 64
#define RATE_LATE_NS NS_PER_S
#define RATE_BULK RATE_CLASS_COUNT          /* its cell follows those of the classes */
#define RATE_BULK_BURST_NS (20 * NS_PER_MS) /* so that late timers cost no speed */
#define RATE_BULK_AHEAD_NS (600 * NS_PER_S) /* a value beyond this is from an earlier boot */

/* Each class has its own cache line, so that busy classes do not slow each other down. */
struct rate_cell {
    alignas(RATE_LINE_BYTES) _Atomic uint64_t arrival_ns;
};

struct rate {
    struct rate_cell *cells;
};

static_assert(sizeof(struct rate_cell) * (RATE_BULK + 1) <= RATE_FILE_BYTES, "one page");
static_assert(ATOMIC_LLONG_LOCK_FREE == 2, "shared between processes");

int rate_open(struct rate **out, const char *path)
{
    void *cells;
    *out = NULL;
    int error = shared_file_open_counters(&cells, NULL, path, RATE_FILE_BYTES, RATE_FILE_BYTES);
    if (error != 0)
        return error;
    *out = mem_alloc(sizeof(**out));
    (*out)->cells = cells;
    return 0;
}

void rate_close(struct rate **rate)
{
    if (*rate == NULL)
        return;
    munmap((*rate)->cells, RATE_FILE_BYTES);
    free(*rate);
    *rate = NULL;
}

bool rate_allow(struct rate *rate, enum rate_class class, const struct rate_limit *limit,
                unsigned count, uint64_t now_ns, uint64_t *wait_ns)
{
    CHECK((unsigned)class < RATE_CLASS_COUNT);
    return rate_advance(&rate->cells[class].arrival_ns, limit, count, now_ns, wait_ns);
}

static uint64_t rate_step_ns(const struct rate_limit *limit)
{
    return limit->per_second < NS_PER_S ? NS_PER_S / limit->per_second : 1;
}

bool rate_advance(_Atomic uint64_t *cell, const struct rate_limit *limit, unsigned count,
                  uint64_t now_ns, uint64_t *wait_ns)
{
    *wait_ns = 0;
    if (limit->per_second == 0)
        return true;
    uint64_t step_ns = rate_step_ns(limit);
    uint64_t burst = limit->burst > 0 ? limit->burst : 1;
    uint64_t ahead_ns = burst > UINT64_MAX / 4 / step_ns ? UINT64_MAX / 4 : burst * step_ns;

    uint64_t seen = atomic_load_explicit(cell, memory_order_relaxed);
    for (;;) {
        uint64_t arrival = seen > now_ns ? seen : now_ns;
        /* A value far more than a burst ahead is from an earlier boot of the machine, or from
         * larger limits. A little more only means that another process read the clock later. */
        if (arrival - now_ns > ahead_ns + RATE_LATE_NS)
            arrival = now_ns;
        uint64_t next = arrival + count * step_ns;
        if (next - now_ns > ahead_ns) {
            *wait_ns = next - now_ns - ahead_ns;
            return false;
        }
        if (atomic_compare_exchange_weak_explicit(cell, &seen, next, memory_order_relaxed,
                                                  memory_order_relaxed))
            return true;
    }
}

void rate_give_back(_Atomic uint64_t *cell, const struct rate_limit *limit, unsigned count)
{
    const uint64_t back_ns = limit->per_second > 0 ? count * rate_step_ns(limit) : 0;
    uint64_t seen = atomic_load(cell);
    while (seen >= back_ns && !atomic_compare_exchange_weak(cell, &seen, seen - back_ns))
        continue;
}

uint64_t rate_count_bulk(struct rate *rate, uint64_t per_second, uint32_t bytes, uint64_t now_ns)
{
    if (per_second == 0)
        return 0;
    _Atomic uint64_t *cell = &rate->cells[RATE_BULK].arrival_ns;
    uint64_t seen = atomic_load_explicit(cell, memory_order_relaxed), next;
    do {
        const bool is_in_use = seen > now_ns && seen - now_ns < RATE_BULK_AHEAD_NS;
        next = (is_in_use ? seen : now_ns) + bytes * NS_PER_S / per_second;
    } while (!atomic_compare_exchange_weak_explicit(cell, &seen, next, memory_order_relaxed,
                                                    memory_order_relaxed));
    return next - now_ns > RATE_BULK_BURST_NS ? next - RATE_BULK_BURST_NS : now_ns;
}
