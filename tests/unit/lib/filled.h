/* filled.h - checks large values at the speed of memcmp. An assertion for each byte is slow. */
#ifndef INSI_TESTS_UNIT_LIB_FILLED_H
#define INSI_TESTS_UNIT_LIB_FILLED_H

#include <stdint.h>
#include <string.h>

/* Whether each of the bytes has this value. */
static inline bool filled_with(const void *data, size_t len, uint8_t value)
{
    const uint8_t *bytes = data;
    return len == 0 || (bytes[0] == value && memcmp(bytes, bytes + 1, len - 1) == 0);
}

#endif
