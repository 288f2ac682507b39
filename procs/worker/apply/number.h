/* number.h - numbers that are stored as text in values.
 *
 * A number is what this module writes: decimal digits without leading zeros, with a minus sign if
 * it is negative, from -2^63 to 2^63-1. "007", "+1", "-0", " 1" and "" are not numbers.
 */
#ifndef INSI_PROCS_WORKER_APPLY_NUMBER_H
#define INSI_PROCS_WORKER_APPLY_NUMBER_H

#include <stdint.h>

#include "base/decimal.h"
#include "base/slice.h"

#define NUMBER_TEXT_BYTES DECIMAL_BYTES /* length of the longest number, with its sign */

/* Returns E_NOT_A_NUMBER, or E_OVERFLOW if the number is out of range. */
int number_parse(struct slice text, int64_t *out);

/* Returns the text, which is a part of `out` and has no NUL. */
struct slice number_format(int64_t number, char out[NUMBER_TEXT_BYTES]);

/* Calculates current + delta. A negative sum becomes 0, or with is_exact E_CONFLICT. Returns
 * E_OVERFLOW above 2^63-1. */
int number_bump(int64_t current, int64_t delta, bool is_exact, int64_t *out);

#endif
