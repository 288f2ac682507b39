/* number.c - parses, formats and adds integers that are stored as text. */
#include "procs/worker/apply/number.h"

#include <stdckdint.h>

#include "base/error.h"

static bool number_is_digit(char byte)
{
    return byte >= '0' && byte <= '9';
}

int number_parse(struct slice text, int64_t *out)
{
    const char *bytes = text.data;
    size_t at = text.len > 0 && bytes[0] == '-' ? 1 : 0;
    bool is_negative = at == 1, fits = true;
    int64_t number = 0;

    if (at == text.len || (bytes[at] == '0' && text.len > 1))
        return E_NOT_A_NUMBER;
    for (; at < text.len; at++) {
        if (!number_is_digit(bytes[at]))
            return E_NOT_A_NUMBER;
        int64_t digit = is_negative ? '0' - bytes[at] : bytes[at] - '0';
        fits = fits && !ckd_mul(&number, number, 10) && !ckd_add(&number, number, digit);
    }
    *out = number;
    return fits ? 0 : E_OVERFLOW;
}

struct slice number_format(int64_t number, char out[NUMBER_TEXT_BYTES])
{
    if (number >= 0)
        return decimal_format((uint64_t)number, out);
    const size_t len = 1 + decimal_format(-(uint64_t)number, out).len;
    out[NUMBER_TEXT_BYTES - len] = '-';
    return slice_of(out + NUMBER_TEXT_BYTES - len, len);
}

int number_bump(int64_t current, int64_t delta, bool is_exact, int64_t *out)
{
    int64_t sum;

    if (ckd_add(&sum, current, delta)) {
        if (delta > 0)
            return E_OVERFLOW;
        sum = -1;
    }
    if (sum < 0 && is_exact)
        return E_CONFLICT;
    *out = sum < 0 ? 0 : sum;
    return 0;
}
