/* When an operator learns that a certificate expires. */
#include <criterion/criterion.h>

#include "insid-supervisor/certificates.h"

#define DAY_MS (24ull * 3600 * 1000)

Test(certificates, an_expiry_is_reported_once_its_warning_is_due)
{
    char text[CLOCK_RFC3339_BYTES] = "", expected[CLOCK_RFC3339_BYTES];
    uint64_t now_ms = clock_wall_ms();
    const struct certificates_end none = {0}, far = {now_ms + DAY_MS, now_ms + 2 * DAY_MS},
                                  near = {now_ms - DAY_MS, now_ms + DAY_MS},
                                  over = {now_ms - 2 * DAY_MS, now_ms - DAY_MS};
    cr_assert_not(certificates_expire(&none, text));
    cr_assert_not(certificates_expire(&far, text));
    cr_assert_str_eq(text, "");
    cr_assert(certificates_expire(&near, text));
    clock_format_rfc3339(near.end_ms, expected);
    cr_assert_str_eq(text, expected);
    cr_assert(certificates_expire(&over, text), "it is told as long as nobody renews it");
}
