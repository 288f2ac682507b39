/* duty_cycle.h - lets others go first while a thread does work that is not urgent.
 *
 * After each step the thread rests REST_TIMES as long as the step took (at most REST_MAX_NS), and
 * the disk serves everyone else first. So the thread takes a quarter of disk and processor.
 *
 * A busy machine may leave it less than that. If it falls behind its least speed, it does not rest,
 * and the disk serves it like everyone else, until it has caught up.
 */
#ifndef INSI_BASE_REST_H
#define INSI_BASE_REST_H

#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"

#define REST_TIMES 3
#define REST_MAX_NS (100 * NS_PER_MS)

struct rest {
    uint64_t least_speed; /* bytes a second; 0: it is never behind */
    uint64_t begun_ns;    /* boot time, like the next one */
    uint64_t rested_ns;   /* the end of the last rest */
    uint64_t bytes;       /* done since the beginning */
    bool is_behind;
};

void rest_begin(struct rest *rest, uint64_t least_speed);
/* To be called by the thread that works, after each step: so many bytes more are done. */
void rest_after(struct rest *rest, uint64_t bytes);

/* Rests for this long, but at most REST_MAX_NS. */
void rest_for(uint64_t rest_ns);
/* The same, for a multiple of the time since then (boot time). */
void rest_since(uint64_t since_ns, unsigned times);
/* Whether the disk serves everyone else before this thread. */
void rest_yield_disk(bool yields);

#endif
