/* recent.h - how many requests a gateway has answered in the last seconds, and how fast.
 *
 * Counters (metrics.h) only show this to somebody who reads them again and again. These numbers can
 * be read at once. Each gateway process counts its answers by second, in memory that it shares. A
 * reader adds up the last RECENT_SECONDS complete seconds of all gateways.
 *
 * One thread writes. It reuses the memory of a second that nobody reads any more. A reader that is
 * stopped for seconds in the middle of its work skips what has changed meanwhile.
 */
#ifndef INSI_SHM_RECENT_H
#define INSI_SHM_RECENT_H

#include <stdatomic.h>
#include <stdint.h>

#define RECENT_SECONDS 5
#define RECENT_SLOTS 8
#define RECENT_BUCKETS 100 /* four for each power of two of us; the last one begins at 58 s */

enum recent_kind { RECENT_READS, RECENT_WRITES };
#define RECENT_KINDS 2

/* Requests are also counted by the service that they use, without their latency. */
enum recent_service {
    RECENT_VALUES,
    RECENT_CACHE,
    RECENT_EVENTS,
    RECENT_SUBSCRIPTIONS,
    RECENT_BLOBS,
    RECENT_SYSTEM
};
#define RECENT_SERVICES 6

struct recent_second {
    _Atomic uint64_t second; /* seconds since boot; 0: nothing was counted */
    _Atomic uint32_t answers[RECENT_KINDS][RECENT_BUCKETS];
    _Atomic uint32_t requests[RECENT_SERVICES];
};

struct recent { /* recent counts of one gateway process; zeroed before first use */
    struct recent_second seconds[RECENT_SLOTS];
};

void recent_count(struct recent *recent, enum recent_kind kind, uint64_t now_ns, uint64_t took_ns);
void recent_count_service(struct recent *recent, enum recent_service service, uint64_t now_ns);

struct recent_sum { /* zeroed before recent_add */
    uint64_t answers[RECENT_KINDS][RECENT_BUCKETS];
    uint64_t requests[RECENT_SERVICES];
};
void recent_add(struct recent_sum *sum, const struct recent *recent, uint64_t now_ns);
uint64_t recent_rate(const struct recent_sum *sum, enum recent_kind kind); /* per second, rounded */
/* The time in us within which this part of the requests was answered, too high by at most a
 * quarter. UINT64_MAX: there was no request. */
uint64_t recent_latency(const struct recent_sum *sum, enum recent_kind kind, unsigned percent);

#endif
