/* test_recent.c - rates and latencies of the last seconds. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "shm/pages/recent.h"

#define US 1000ull

static struct recent gateways[2];

static struct recent_sum sum_at(uint64_t now_ns)
{
    struct recent_sum sum = {0};
    for (unsigned i = 0; i < 2; i++)
        recent_add(&sum, &gateways[i], now_ns);
    return sum;
}

Test(recent, the_last_complete_seconds_of_all_gateways_count)
{
    for (uint64_t second = 100; second < 120; second++)
        for (unsigned i = 0; i < 30; i++)
            recent_count(&gateways[i % 2], RECENT_READS, second * NS_PER_S + i, 10 * US);
    struct recent_sum sum = sum_at(119 * NS_PER_S);
    cr_assert_eq(recent_rate(&sum, RECENT_READS), 30);
    cr_assert_eq(recent_rate(&sum, RECENT_WRITES), 0);
    sum = sum_at(122 * NS_PER_S); /* two seconds without a request */
    cr_assert_eq(recent_rate(&sum, RECENT_READS), 18);
    sum = sum_at(125 * NS_PER_S);
    cr_assert_eq(recent_rate(&sum, RECENT_READS), 0);
    cr_assert_eq(recent_latency(&sum, RECENT_READS, 50), UINT64_MAX);
}

Test(recent, latencies_are_too_high_by_at_most_a_quarter)
{
    for (uint64_t us = 4; us < 30000000; us = us * 9 / 8 + 1) {
        gateways[0] = (struct recent){0};
        recent_count(&gateways[0], RECENT_WRITES, 50 * NS_PER_S, us * US);
        struct recent_sum sum = sum_at(51 * NS_PER_S);
        uint64_t shown = recent_latency(&sum, RECENT_WRITES, 99);
        cr_assert(shown > us && shown <= us + us / 4 + 1, "%lu: %lu", us, shown);
    }
}

Test(recent, one_slow_answer_in_a_hundred_is_not_within_the_99th_percentile)
{
    for (unsigned i = 0; i < 100; i++)
        recent_count(&gateways[0], RECENT_READS, 50 * NS_PER_S,
                     i < 50 ? 100 * US : (i < 99 ? 2000 * US : NS_PER_S));
    struct recent_sum sum = sum_at(51 * NS_PER_S);
    cr_assert_lt(recent_latency(&sum, RECENT_READS, 50), 130);
    cr_assert_lt(recent_latency(&sum, RECENT_READS, 99), 2600);
    cr_assert_gt(recent_latency(&sum, RECENT_READS, 100), 1000000);
    recent_count(&gateways[0], RECENT_READS, 50 * NS_PER_S, 3600 * NS_PER_S);
    sum = sum_at(51 * NS_PER_S);
    cr_assert_gt(recent_latency(&sum, RECENT_READS, 100), 58000000);
}
