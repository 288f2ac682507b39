/* json.h - UTF-8, and JSON out. (JSON in: body.h.)
 *
 * Strings are escaped as little as JSON allows, so what came in comes back byte for byte after
 * decoding.
 */
#ifndef INSI_GATEWAY_JSON_H
#define INSI_GATEWAY_JSON_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"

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

/* Whether these bytes are UTF-8: no overlong form, no surrogate, nothing beyond U+10FFFF. */
bool utf8_is_valid(struct slice text);

/* How many bytes from `at` on are neither quotes, backslashes, control characters nor beyond ASCII.
 */
size_t json_ascii_run(const char *at, size_t left);

/* Appends a string with its quotes. The bytes must be valid UTF-8. E_TOO_LARGE. */
int json_append_string(struct buf *out, struct slice text);

/* Appends a string's content without the quotes, for pieces of a longer string. E_TOO_LARGE. */
int json_append_escaped(struct buf *out, struct slice text);

/* Appends "name": to an object that is open, after a comma unless it is the first. E_TOO_LARGE. */
int json_append_name(struct buf *out, const char *name);

#endif
