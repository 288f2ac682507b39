/* fake_time.c - the clock of the tests. */
#include "tests/unit/gateway/fake_time.h"

#include "base/clock.h"

uint64_t fake_now_ns;
struct timers fake_timers;

static uint64_t fake_time_now(void)
{
    return fake_now_ns;
}

void fake_time_start(void)
{
    fake_now_ns = 1000 * NS_PER_S;
    timers_init(&fake_timers, fake_time_now);
}

void fake_time_pass(uint64_t ns)
{
    fake_now_ns += ns;
    while (fake_time_next_ns() <= fake_now_ns)
        timers_run(&fake_timers);
}

uint64_t fake_time_next_ns(void)
{
    return timers_next_ns(&fake_timers);
}
