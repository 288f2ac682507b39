/* utf8.h - validates and writes UTF-8. */
#ifndef INSI_BASE_UTF8_H
#define INSI_BASE_UTF8_H

#include <stdint.h>

#include "base/slice.h"

/* How many bytes the UTF-8 sequence at `at` has; 0 when it is not one (Unicode 15, table 3-7). */
static inline size_t utf8_sequence(const uint8_t *at, size_t left)
{
    uint8_t lead = at[0];
    size_t len = lead < 0x80                    ? 1
                 : lead >= 0xc2 && lead <= 0xdf ? 2
                 : lead >= 0xe0 && lead <= 0xef ? 3
                 : lead >= 0xf0 && lead <= 0xf4 ? 4
                                                : 0;
    if (len == 0 || len > left)
        return 0;
    for (size_t i = 1; i < len; i++) {
        if ((at[i] & 0xc0) != 0x80)
            return 0;
    }
    if ((lead == 0xe0 && at[1] < 0xa0) || (lead == 0xed && at[1] > 0x9f) ||
        (lead == 0xf0 && at[1] < 0x90) || (lead == 0xf4 && at[1] > 0x8f))
        return 0;
    return len;
}

/* Writes a code point, and returns its length: up to 4 bytes. */
static inline unsigned utf8_put(char *to, unsigned point)
{
    if (point < 0x80) {
        to[0] = (char)point;
        return 1;
    }
    unsigned len = point < 0x800 ? 2 : point < 0x10000 ? 3 : 4;
    for (unsigned i = len - 1; i > 0; i--) {
        to[i] = (char)(0x80 | (point & 0x3f));
        point >>= 6;
    }
    static const uint8_t leads[] = {0, 0, 0xc0, 0xe0, 0xf0};
    to[0] = (char)(leads[len] | point);
    return len;
}

/* Whether these bytes are UTF-8: no overlong form, no surrogate, nothing beyond U+10FFFF. */
bool utf8_is_valid(struct slice text);

/* The number of characters: that of the bytes which continue none. */
size_t utf8_count(struct slice text);

/* Returns the place at which the character with the byte at `place` begins. If a text is cut there,
 * it is valid exactly if both parts are. */
size_t utf8_boundary(struct slice text, size_t place);

/* Converts ISO 8859-1 text to UTF-8 in `out`, which must hold twice its length. */
struct slice utf8_of_latin1(struct slice text, uint8_t *out);

#endif
