/* hex.c - compares bytes with their expected hex. */
#include "tests/unit/lib/hex.h"

#include <criterion/criterion.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

void expect_hex(struct slice bytes, const char *hex, const char *name)
{
    const uint8_t *at = bytes.data;
    char *got = calloc(2, bytes.len + 1);
    for (size_t i = 0; i < bytes.len; i++)
        snprintf(got + 2 * i, 3, "%02x", at[i]);
    cr_expect_str_eq(got, hex, "%s: %s", name, got);
    free(got);
}
