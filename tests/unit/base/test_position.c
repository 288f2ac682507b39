/* Positions as text, and their order. */
#include <criterion/criterion.h>

#include "base/model/position.h"

Test(position, texts_keep_their_form_and_order)
{
    static const char *const texts[] = {"1-1",   "1",        "24", "25-2",
                                        "25-10", "25-65535", "25", "9223372036854775807"};
    struct position before = {0}, position;
    char text[POSITION_TEXT_BYTES];
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        cr_assert(position_parse(slice_text(texts[i]), &position), "%s", texts[i]);
        cr_assert_str_eq(position_format(position, text), texts[i]);
        cr_assert(position_is_before(before, position));
        cr_assert_not(position_is_before(position, position));
        before = position;
    }
}

Test(position, other_texts_are_refused)
{
    static const char *const texts[] = {
        "", "-1", "1-", "0-1", "1.1", "1-1-1", "1-65536", " 1", "9223372036854775808"};
    struct position position;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        cr_expect_not(position_parse(slice_text(texts[i]), &position), "%s", texts[i]);
}
