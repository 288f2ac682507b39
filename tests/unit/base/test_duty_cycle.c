/* Work that is not urgent: how long it pauses, and when it does not. */
#include <criterion/criterion.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/os/duty_cycle.h"

#define STEP_NS (3 * NS_PER_MS)

/* <linux/ioprio.h>, which older headers lack */
enum { OF_THREAD = 1, IDLE = 3, CLASS_SHIFT = 13 };

static bool stands_back(void)
{
    return syscall(SYS_ioprio_get, OF_THREAD, 0) >> CLASS_SHIFT == IDLE;
}

/* Returns how long it paused. */
static uint64_t work(struct duty_cycle *cycle, uint64_t bytes)
{
    usleep(STEP_NS / 1000);
    uint64_t start_ns = clock_boot_ns();
    duty_cycle_end_step(cycle, bytes);
    return clock_boot_ns() - start_ns;
}

/* Only the lower bound is checked: a busy machine takes longer. */
Test(duty_cycle, the_pause_is_three_times_as_long_as_the_step)
{
    struct duty_cycle cycle;
    duty_cycle_init(&cycle, 0);
    for (unsigned i = 0; i < 5; i++)
        cr_assert_geq(work(&cycle, 1), 3 * STEP_NS);
    cr_assert(stands_back());
}

Test(duty_cycle, the_pause_has_an_end)
{
    struct duty_cycle cycle;
    duty_cycle_init(&cycle, 0);
    cycle.step_ns = 0; /* without a bound, the pause would now exceed the machine's uptime */
    cr_assert_geq(work(&cycle, 1), DUTY_CYCLE_SLEEP_NS);
}

Test(duty_cycle, the_pause_is_left_out_until_work_that_fell_behind_has_caught_up)
{
    struct duty_cycle cycle;
    duty_cycle_init(&cycle, 1u << 20);
    for (unsigned i = 0; i < 3; i++) {
        work(&cycle, 1);
        cr_assert(cycle.is_behind);
        cr_assert_not(stands_back());
    }
    cr_assert_geq(work(&cycle, 1ull << 40), STEP_NS);
    cr_assert_not(cycle.is_behind);
    cr_assert(stands_back());
}
