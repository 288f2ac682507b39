/* decimal.h - formats numbers on hot paths, where snprintf takes several percent of a request. */
#ifndef INSI_BASE_DECIMAL_H
#define INSI_BASE_DECIMAL_H

#include <stdint.h>

#include "base/slice.h"

#define DECIMAL_BYTES 20 /* length of the largest number */

/* Writes the digits at the end of `out`, without a NUL, and returns them. */
static inline struct slice decimal_format(uint64_t number, char out[DECIMAL_BYTES])
{
    char *end = out + DECIMAL_BYTES, *first = end;

    do
        *--first = (char)('0' + number % 10);
    while ((number /= 10) > 0);
    return slice_of(first, (size_t)(end - first));
}

#endif
