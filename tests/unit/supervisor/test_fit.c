/* Which settings are too large for a machine, and what would fit. */
#include <criterion/criterion.h>

#include "insid-supervisor/fit.h"

#define MIB (1ull << 20)

static struct fit_setting settings[FIT_SETTINGS];

static unsigned judge(uint64_t tmpfs_mib, uint64_t memory_mib)
{
    const struct config defaults = {.cache.max_bytes = 256 * MIB,
                                    .events.retention_bytes = 64 * MIB,
                                    .limits.max_body_bytes = 2 * MIB};
    const struct memory memory = {.limit_bytes = memory_mib * MIB, .free_bytes = memory_mib * MIB};
    struct tmpfs_budget budget;

    tmpfs_budget_derive(&budget, tmpfs_mib * MIB, tmpfs_mib * MIB, &memory, 1);
    return fit_judge(&defaults, &budget, settings);
}

Test(fit, the_defaults_are_right_for_a_machine_of_two_gigabytes)
{
    cr_assert_eq(judge(1000, 2000), 0);
}

Test(fit, a_setting_that_is_too_large_is_named_with_what_would_fit)
{
    cr_assert_eq(judge(64, 2000), 2); /* a container's /dev/shm */
    cr_assert_str_eq(settings[0].name, "cache.maxBytes");
    cr_assert_eq(settings[0].configured_bytes, 256 * MIB);
    cr_assert_eq(settings[0].fitting_bytes, 23 * MIB);
    cr_assert_str_eq(settings[1].name, "events.retention");
    cr_assert_eq(settings[1].fitting_bytes, 8 * MIB);
    cr_assert_eq(judge(10000, 256), 2); /* a container's memory */
    cr_assert_lt(settings[0].fitting_bytes, 128 * MIB);
    cr_assert_eq(judge(10000, 100), 3);
    cr_assert_str_eq(settings[2].name, "limits.maxBody");
}

Test(fit, sizes_are_formatted_as_in_a_configuration)
{
    char text[FIT_SIZE_BYTES];
    fit_size(64 * MIB, text);
    cr_assert_str_eq(text, "64MiB");
    fit_size(3 << 10, text);
    cr_assert_str_eq(text, "3KiB");
    fit_size(1000, text);
    cr_assert_str_eq(text, "1000");
    fit_size(2048 * MIB, text);
    cr_assert_str_eq(text, "2GiB");
    fit_size(0, text);
    cr_assert_str_eq(text, "0");
}
