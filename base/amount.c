/* amount.c - formats durations and sizes. */
#include "base/amount.h"

#include <inttypes.h>
#include <stdio.h>

void amount_print_duration(char out[AMOUNT_BYTES], uint64_t seconds)
{
    uint64_t hours = seconds / 3600, minutes = seconds / 60 % 60;
    if (hours > 0)
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 "h%" PRIu64 "m%" PRIu64 "s", hours, minutes,
                 seconds % 60);
    else if (minutes > 0)
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 "m%" PRIu64 "s", minutes, seconds % 60);
    else
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 "s", seconds);
}

void amount_print_latency(char out[AMOUNT_BYTES], uint64_t us)
{
    if (us < 1000)
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 "us", us);
    else if (us < 10000)
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 ".%" PRIu64 "ms", us / 1000, us / 100 % 10);
    else if (us < 1000000)
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 "ms", us / 1000);
    else
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 ".%" PRIu64 "s", us / 1000000, us / 100000 % 10);
}

void amount_print_size(char out[AMOUNT_BYTES], uint64_t bytes)
{
    static const char *const units[] = {"KiB", "MiB", "GiB", "TiB"};
    double size = (double)bytes / 1024;
    unsigned unit = 0;
    if (bytes < 1024) {
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 "B", bytes);
        return;
    }
    for (; size >= 1023.95 && unit + 1 < sizeof(units) / sizeof(units[0]); unit++)
        size /= 1024;
    snprintf(out, AMOUNT_BYTES, "%.1f%s", size, units[unit]);
}
