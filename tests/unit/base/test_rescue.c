/* The argument of insid --before. */
#include <criterion/criterion.h>
#include <string.h>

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
                                      "2024-02-29T00Z",
                                      "2023-02-29T00:00:00Z",
                                      "2024-13-01T00:00:00Z",
                                      "2024-02-29T24:00:00Z",
                                      "2024-02-29T00:00:61Z",
                                      "2024-2-29T00:00:00Z",
                                      "2024-02-29T00:00:00.Z",
                                      "2024-02-29T00:00:00Z x",
                                      "2024-02-29T00:00:00+1",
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

/* 2024-02-09T00:00:00Z, as real programs print it. */
Test(rescue_point, a_time_may_be_copied_from_other_programs)
{
    static const char *const texts[] = {
        "2024-02-09 00:00 UTC",
        "2024-02-09 00:00:00.000 UTC", /* the console */
        "2024-02-09T01:00:00+0100",
        "2024-02-09T01:00:00.000123+01:00", /* journalctl */
        "Fri 2024-02-09 00:00:00 UTC",
        "Fri 2024-02-09 01:00:00 CET", /* systemctl */
        " 2024-02-08 19:00:00-05 ",
        "2024-02-09 05:30:00.000456+05:30", /* psql */
        "Thu Feb 8 16:00:00 2024 -0800",
        "2024-02-09 05:30:00 +0530", /* git */
        "Fri, 9 Feb 2024 01:00:00 +0100",
        "Fri, 09 Feb 2024 00:00:00 GMT", /* git, HTTP */
        "Thu Feb  8 19:00:00 EST 2024",
        "2024-02-09T00:00:00,000000001+00:00", /* date */
        "Fri Feb  9 12:00:00 AM UTC 2024",
        "Thu 08 Feb 2024 07:00:00 PM EST", /* en_US */
        "2024-02-09 12:00pm NZST",
        "2024-02-09 01:00 am +01",
        "2024-02-08T20:30:00-03:30",
        "Thu Feb 8 23:30:00 2024 -0030",
    };
    struct rescue_point point;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        cr_assert_eq(rescue_point_parse(&point, texts[i]), 0, "%s", texts[i]);
        cr_assert(point.index == 0 && point.wall_ms == 1707436800000, "%s", texts[i]);
    }
}

Test(rescue_point, a_refusal_names_what_is_missing)
{
    static const char *const cases[][2] = {{"2024-02-09 00:00", "add UTC"},
                                           {"Feb 09 00:00:00", "add UTC"},
                                           {"Fri Feb 9 00:00:00 2024", "add UTC"},
                                           {"2024-02-09 00:00:00 CST", "ambiguous"},
                                           {"2024-02-09 00:00:00 IST", "ambiguous"},
                                           {"Feb 09 00:00:00 UTC", "such as 2027"},
                                           {"2024-02-09 00:00:00 UTC+1", "such as 2027"},
                                           {"2024-02-09 00:00:00 +01000", "such as 2027"},
                                           {"Fri Feb 30 00:00:00 2024 +0000", "such as 2027"},
                                           {"2024-02-09 02:05:00 PM", "add UTC"},
                                           {"Fri Feb 9 02:05:00 PM CST 2024", "ambiguous"},
                                           {"2024-02-09 02:05:00 AMT", "ambiguous"},
                                           {"2024-02-09 02:05:00 p.m. UTC", "such as 2027"},
                                           {"2024-02-09 02:05:00 nachm UTC", "such as 2027"},
                                           {"2024-02-09 14:05:00 AM UTC", "such as 2027"},
                                           {"2024-02-09 00:05:00 PM UTC", "such as 2027"},
                                           {"yesterday", "such as 2027"}};
    struct rescue_point point;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        cr_assert_eq(rescue_point_parse(&point, cases[i][0]), E_INVALID, "%s", cases[i][0]);
        cr_assert(strstr(rescue_point_explain(cases[i][0]), cases[i][1]), "%s", cases[i][0]);
    }
}
