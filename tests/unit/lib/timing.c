/* timing.c - chooses the tests with the mark TIMING, or those without it. */
#include "tests/unit/lib/timing.h"

#include <criterion/hooks.h>
#include <criterion/internal/ordered-set.h>
#include <stdlib.h>
#include <string.h>

#define TIMING_VARIABLE "INSI_TEST_TIMING"

static bool timing_marks(const struct criterion_test *test)
{
    return test->data->description != NULL && strcmp(test->data->description, TIMING_MARK) == 0;
}

bool timing_is_crowded(void)
{
    const char *choice = getenv(TIMING_VARIABLE);
    return choice != NULL && strcmp(choice, "none") == 0;
}

static void timing_choose(struct criterion_suite_set *suite, bool wants_marked)
{
    struct criterion_test *test;
    FOREACH_SET(test, suite->tests)
    {
        if (timing_marks(test) != wants_marked)
            test->data->disabled = true;
    }
}

/* Criterion's --filter disables tests in the same way. */
ReportHook(PRE_ALL)(struct criterion_test_set *tests)
{
    const char *choice = getenv(TIMING_VARIABLE);
    struct criterion_suite_set *suite;
    if (choice == NULL)
        return;
    FOREACH_SET(suite, tests->suites)
    {
        if (suite->tests != NULL)
            timing_choose(suite, strcmp(choice, "only") == 0);
    }
}
