/* test_log_limit.c - limits how often a line is logged. */
#include <criterion/criterion.h>

#include "base/log_limit.h"

Test(log_limit, allows_the_first_at_once_and_the_next_after_the_wait)
{
    struct log_limit log_limit = {0};
    cr_assert(log_limit_allows(&log_limit, 1000, 100));
    cr_assert_not(log_limit_allows(&log_limit, 1000, 100));
    cr_assert_not(log_limit_allows(&log_limit, 1099, 100));
    cr_assert(log_limit_allows(&log_limit, 1100, 100));
}

Test(log_limit, the_wait_counts_from_the_last_line_that_was_allowed)
{
    struct log_limit log_limit = {0};
    cr_assert(log_limit_allows(&log_limit, 1000, 100));
    cr_assert_not(log_limit_allows(&log_limit, 1090, 100));
    cr_assert(log_limit_allows(&log_limit, 1150, 100));
    cr_assert_not(log_limit_allows(&log_limit, 1249, 100));
}

Test(log_limit, zeroed_it_lets_the_next_one_through)
{
    struct log_limit log_limit = {0};
    cr_assert(log_limit_allows(&log_limit, 1000, 100));
    log_limit = (struct log_limit){0};
    cr_assert(log_limit_allows(&log_limit, 1001, 100));
}
