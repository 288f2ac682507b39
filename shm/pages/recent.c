/* recent.c - counts the answers of the last seconds, and their latency. */
#include "shm/pages/recent.h"

#include "base/clock.h"

/* ---- buckets ---- */

/* Below 4 us each bucket is 1 us wide. */
static unsigned recent_bucket(uint64_t us)
{
    if (us < 4)
        return (unsigned)us;
    unsigned power = 63 - (unsigned)__builtin_clzll(us);
    unsigned bucket = 4 * (power - 1) + (unsigned)((us >> (power - 2)) & 3);
    return bucket < RECENT_BUCKETS ? bucket : RECENT_BUCKETS - 1;
}

/* Where the next bucket begins. */
static uint64_t recent_end_us(unsigned bucket)
{
    if (bucket < 4)
        return bucket + 1;
    return (uint64_t)(4 + bucket % 4 + 1) << (bucket / 4 - 1);
}

/* ---- counting ---- */

static void recent_begin(struct recent_second *slot, uint64_t second)
{
    atomic_store_explicit(&slot->second, 0, memory_order_relaxed);
    atomic_thread_fence(memory_order_release);
    for (unsigned kind = 0; kind < RECENT_KINDS; kind++)
        for (unsigned i = 0; i < RECENT_BUCKETS; i++)
            atomic_store_explicit(&slot->answers[kind][i], 0, memory_order_relaxed);
    for (unsigned i = 0; i < RECENT_SERVICES; i++)
        atomic_store_explicit(&slot->requests[i], 0, memory_order_relaxed);
    atomic_store_explicit(&slot->second, second, memory_order_release);
}

static struct recent_second *recent_slot(struct recent *recent, uint64_t now_ns)
{
    uint64_t second = now_ns / NS_PER_S;
    struct recent_second *slot = &recent->seconds[second % RECENT_SLOTS];
    if (atomic_load_explicit(&slot->second, memory_order_relaxed) != second)
        recent_begin(slot, second);
    return slot;
}

static void recent_increment(_Atomic uint32_t *counter)
{
    uint32_t count = atomic_load_explicit(counter, memory_order_relaxed);
    atomic_store_explicit(counter, count + 1, memory_order_relaxed);
}

void recent_count(struct recent *recent, enum recent_kind kind, uint64_t now_ns, uint64_t took_ns)
{
    recent_increment(&recent_slot(recent, now_ns)->answers[kind][recent_bucket(took_ns / 1000)]);
}

void recent_count_service(struct recent *recent, enum recent_service service, uint64_t now_ns)
{
    recent_increment(&recent_slot(recent, now_ns)->requests[service]);
}

/* ---- reading ---- */

static void recent_add_second(struct recent_sum *sum, const struct recent_second *slot,
                              uint64_t second)
{
    struct recent_sum with = *sum;
    if (atomic_load_explicit(&slot->second, memory_order_acquire) != second)
        return;
    for (unsigned kind = 0; kind < RECENT_KINDS; kind++)
        for (unsigned i = 0; i < RECENT_BUCKETS; i++)
            with.answers[kind][i] +=
                atomic_load_explicit(&slot->answers[kind][i], memory_order_relaxed);
    for (unsigned i = 0; i < RECENT_SERVICES; i++)
        with.requests[i] += atomic_load_explicit(&slot->requests[i], memory_order_relaxed);
    atomic_thread_fence(memory_order_acquire);
    if (atomic_load_explicit(&slot->second, memory_order_relaxed) == second)
        *sum = with;
}

void recent_add(struct recent_sum *sum, const struct recent *recent, uint64_t now_ns)
{
    uint64_t now = now_ns / NS_PER_S;
    for (uint64_t ago = 1; ago <= RECENT_SECONDS && ago < now; ago++)
        recent_add_second(sum, &recent->seconds[(now - ago) % RECENT_SLOTS], now - ago);
}

static uint64_t recent_total(const struct recent_sum *sum, enum recent_kind kind)
{
    uint64_t total = 0;
    for (unsigned i = 0; i < RECENT_BUCKETS; i++)
        total += sum->answers[kind][i];
    return total;
}

uint64_t recent_rate(const struct recent_sum *sum, enum recent_kind kind)
{
    return (recent_total(sum, kind) + RECENT_SECONDS / 2) / RECENT_SECONDS;
}

uint64_t recent_latency(const struct recent_sum *sum, enum recent_kind kind, unsigned percent)
{
    uint64_t total = recent_total(sum, kind), seen = 0;
    for (unsigned i = 0; i < RECENT_BUCKETS; i++) {
        seen += sum->answers[kind][i];
        if (seen > 0 && seen * 100 >= total * percent)
            return recent_end_us(i);
    }
    return UINT64_MAX;
}
