/* Tests with planted faults, for tests/test_suite.py. Built with sanitizers. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "tests/unit/lib/timing.h"

static void *volatile planted;

static bool is_first_try(void)
{
    return mkdir("tried", 0700) == 0;
}

Test(planted, nothing)
{
    cr_assert_null(planted);
}

Test(planted, leak)
{
    planted = mem_alloc(77);
    planted = NULL;
    cr_assert_null(planted);
}

Test(planted, crash_in_teardown, .fini = abort)
{
    cr_assert_null(planted);
}

Test(planted, hang)
{
    pause();
}

Test(planted, wrong_once)
{
    cr_assert(!is_first_try());
}

Test(planted, slow_once, TIMING)
{
    timing_expect_below(is_first_try() ? 2 : 0, 1);
}

Test(planted, bound_without_the_mark)
{
    timing_expect_below(0, 1);
}
