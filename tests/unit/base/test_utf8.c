/* test_utf8.c - the check with vectors agrees with the one that takes a character at a time. */
#include <criterion/criterion.h>

#include "base/utf8.h"

static bool is_valid_slowly(const uint8_t *at, size_t left)
{
    for (size_t len; left > 0; at += len, left -= len) {
        len = utf8_sequence(at, left);
        if (len == 0)
            return false;
    }
    return true;
}

Test(utf8, all_kinds_of_sequences_at_the_borders_of_blocks)
{
    static const uint8_t edges[16] = {0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc1,
                                      0xc2, 0xdf, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5};
    static const uint8_t places[] = {0, 1, 2, 3, 17, 63, 64, 65, 66, 127, 128, 129, 130, 131};
    unsigned wrong = 0;
    for (size_t i = 0; i < sizeof(places); i++) {
        uint8_t text[135] = {0}, *at = text + places[i];
        const struct slice whole = slice_of(text, places[i] == 127 ? 131 : sizeof(text));
        for (unsigned choice = 0; choice <= UINT16_MAX; choice++) {
            for (unsigned k = 0; k < 4; k++)
                at[k] = edges[choice >> 4 * k & 15];
            bool is_valid = is_valid_slowly(at, 4);
            size_t cut = utf8_boundary(whole, places[i] + 3u);
            wrong += utf8_is_valid(whole) != is_valid;
            wrong += is_valid && !utf8_is_valid(slice_of(text, cut));
        }
    }
    cr_expect_eq(wrong, 0);
}
