/* The argument of insid --before. */
#include <criterion/criterion.h>

#include "base/backup/rescue.h"
#include "base/error.h"

Test(rescue_point, it_is_an_index_or_a_time_with_its_zone)
{
    static const struct {
        const char *text;
        struct rescue_point point;
    } good[] = {{"4711", {4711, 0}},
                {"18446744073709551615", {UINT64_MAX, 0}},
                {"2024-02-29T00:00:00Z", {0, 1709164800000}},
                {"2024-02-29 01:30:00.5+01:30", {0, 1709164800500}},
                {"2024-02-28t19:00:00.123999999-05:00", {0, 1709164800123}}};
    static const char *const bad[] = {"",
                                      "0",
                                      "-1",
                                      "+1",
                                      " 1",
                                      "1e3",
                                      "18446744073709551616",
                                      "2024-02-29",
                                      "2024-02-29T00:00:00",
                                      "2024-02-29T00:00Z",
                                      "2023-02-29T00:00:00Z",
                                      "2024-13-01T00:00:00Z",
                                      "2024-02-29T24:00:00Z",
                                      "2024-02-29T00:00:61Z",
                                      "2024-2-29T00:00:00Z",
                                      "2024-02-29T00:00:00.Z",
                                      "2024-02-29T00:00:00Z ",
                                      "2024-02-29T00:00:00+01",
                                      "2024-02-29T00:00:00+24:00",
                                      "1970-01-01T00:00:00+01:00"};
    struct rescue_point point;
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        cr_assert_eq(rescue_point_parse(&point, good[i].text), 0, "%s", good[i].text);
        cr_assert(point.index == good[i].point.index && point.wall_ms == good[i].point.wall_ms,
                  "%s", good[i].text);
    }
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        cr_assert_eq(rescue_point_parse(&point, bad[i]), E_INVALID, "%s", bad[i]);
}
