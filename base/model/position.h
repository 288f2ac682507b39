/* position.h - how far a subscriber has read.
 *
 * Mostly, a position is an index of the log, such as "25". But the events of a transaction share
 * one index, and a subscriber may stop between them. "25-2" is the position after the first two
 * events of index 25, whatever their topics. It lies between "24" and "25".
 */
#ifndef INSI_BASE_POSITION_H
#define INSI_BASE_POSITION_H

#include <stdint.h>

#include "base/slice.h"

#define POSITION_EXTRA_MAX UINT16_MAX
#define POSITION_TEXT_BYTES 42 /* two numbers, a dash and a NUL */

struct position {
    uint64_t index; /* everything up to this index, */
    uint64_t extra; /* and this many events of the next one */
};

static inline struct position position_at(uint64_t index)
{
    return (struct position){.index = index};
}

static inline bool position_is_before(struct position a, struct position b)
{
    return a.index < b.index || (a.index == b.index && a.extra < b.extra);
}

static inline struct position position_max(struct position a, struct position b)
{
    return position_is_before(a, b) ? b : a;
}

/* Returns `out`. */
const char *position_format(struct position position, char out[POSITION_TEXT_BYTES]);

/* Returns false unless the whole text is a position, with an index of at most INT64_MAX. */
bool position_parse(struct slice text, struct position *out);

#endif
