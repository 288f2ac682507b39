/* position.c - orders, formats and parses positions. */
#include "base/model/position.h"

#include <inttypes.h>
#include <stdio.h>

const char *position_format(struct position position, char out[POSITION_TEXT_BYTES])
{
    if (position.extra == 0)
        snprintf(out, POSITION_TEXT_BYTES, "%" PRIu64, position.index);
    else
        snprintf(out, POSITION_TEXT_BYTES, "%" PRIu64 "-%" PRIu64, position.index + 1,
                 position.extra);
    return out;
}

/* Reads the digits that begin at *at. Returns false if there are none, or they exceed max. */
static bool position_take_number(struct slice text, size_t *at, uint64_t max, uint64_t *out)
{
    const char *chars = text.data;
    size_t first = *at;

    for (*out = 0; *at < text.len && chars[*at] >= '0' && chars[*at] <= '9'; ++*at) {
        uint64_t digit = (uint64_t)(chars[*at] - '0');
        if (*out > (max - digit) / 10)
            return false;
        *out = *out * 10 + digit;
    }
    return *at > first;
}

bool position_parse(struct slice text, struct position *out)
{
    const char *chars = text.data;
    size_t at = 0;

    out->extra = 0;
    if (!position_take_number(text, &at, INT64_MAX, &out->index))
        return false;
    if (at == text.len)
        return true;
    if (out->index == 0 || chars[at++] != '-')
        return false;
    out->index--;
    return position_take_number(text, &at, POSITION_EXTRA_MAX, &out->extra) && at == text.len;
}
