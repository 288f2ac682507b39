/* Dates of events: real time in the order of the log, also when clocks are set. */
#include <criterion/criterion.h>

#include "base/rng.h"
#include "shm/records/event_dates.h"

#define T 1800000000000ull
#define HOUR (3600ull * 1000)

static struct event_dates dates;

/* The next event, after_ms after T in cluster time, with the date of this moment. */
static uint64_t next(uint64_t index, uint64_t after_ms, uint64_t date_ms)
{
    return event_dates_next(&dates, index, T + after_ms, date_ms);
}

Test(event_dates, without_a_date_it_is_the_stamp)
{
    cr_assert_eq(next(1, 0, 0), T);
    cr_assert_eq(next(2, 5, 0), T + 5);
    cr_assert_eq(dates.stamp_ms, 0, "nothing to remember: as release 0.1.0 has it");
}

Test(event_dates, a_clock_that_was_behind_is_right_at_once)
{
    cr_assert_eq(next(1, 0, 0), T);
    cr_assert_eq(next(2, 10, T + 2 * HOUR), T + 2 * HOUR);
    cr_assert_eq(next(3, 20, 0), T + 2 * HOUR + 10, "without a date it continues");
    cr_assert_eq(event_dates_show(&dates, 1, T), T);
}

Test(event_dates, one_that_was_a_little_ahead_is_waited_for)
{
    cr_assert_eq(next(1, 0, T + 10000), T + 10000);
    cr_assert_eq(next(2, 4000, T + 4000), T + 12000);
    cr_assert_eq(next(3, 16000, T + 16000), T + 18000);
    cr_assert_eq(next(4, 20000, T + 20000), T + 20000, "right after twice the difference");
    cr_assert_eq(event_dates_show(&dates, 1, T + 10000), T + 10000);
}

Test(event_dates, one_that_was_far_ahead_is_right_at_once_and_nothing_lies_in_the_future)
{
    cr_assert_eq(next(1, 0, T - 5 * HOUR + 2 * HOUR), T - 3 * HOUR);
    cr_assert_eq(next(2, 10, T), T);
    cr_assert_eq(next(3, 20, T - 2 * HOUR), T - 2 * HOUR);
    cr_assert_eq(event_dates_show(&dates, 2, T), T - 2 * HOUR);
    cr_assert_eq(event_dates_show(&dates, 1, T - 3 * HOUR), T - 3 * HOUR, "was never wrong");
    cr_assert_eq(event_dates_show(&dates, 3, T - 2 * HOUR), T - 2 * HOUR);
    cr_assert_eq(event_dates_show(&dates, 4, T - HOUR), T - HOUR);
}

/* Nodes whose dates differ a little, and clocks that are set by hours now and then: whoever reads
 * what is retained reads it in order, and the last one is right. */
Test(event_dates, what_is_read_is_always_in_order)
{
    static uint64_t given[200];
    struct rng rng;
    rng_init(&rng, 11);
    for (unsigned round = 0; round < 200; round++) {
        uint64_t now_ms = T, ahead_ms = 0;
        dates = (struct event_dates){0};
        for (uint64_t index = 1; index < 200; index++) {
            uint64_t last_ms = 0, blur_ms = rng_below(&rng, 10);
            now_ms += rng_below(&rng, 3000);
            if (rng_below(&rng, 30) == 0)
                ahead_ms = rng_below(&rng, 3) * 10 * HOUR;
            uint64_t date_ms = now_ms + ahead_ms + blur_ms;
            bool has_date = rng_below(&rng, 10) != 0;
            given[index] = event_dates_next(&dates, index, now_ms, has_date ? date_ms : 0);
            cr_assert(!has_date || given[index] < date_ms + EVENT_DATES_STEP_MS);
            for (uint64_t i = 1; i <= index; i++) {
                uint64_t shown_ms = event_dates_show(&dates, i, given[i]);
                cr_assert_geq(shown_ms, last_ms, "round %u: event %lu of %lu", round, i, index);
                last_ms = shown_ms;
            }
        }
    }
}
