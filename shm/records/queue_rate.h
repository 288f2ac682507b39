/* queue_rate.h - the rate limit of a queue, as a part of its record. It touches no map.
 *
 * At most `limit` jobs are delivered in any per_ms of cluster time. The deliveries of one fifteenth
 * of that window form a *group*, which counts until its last delivery has left the window. So the
 * record has a fixed size, and a delivery is never early, and at most a fifteenth late.
 *
 *     limit(4) per_ms(4), and of each group, the oldest first: last_ms(8) count(4)
 *
 * The places of unused groups are zeros. */
#ifndef INSI_SHM_QUEUE_RATE_H
#define INSI_SHM_QUEUE_RATE_H

#include <stddef.h>
#include <stdint.h>

#define QUEUE_RATE_GROUPS 16 /* a window overlaps one more group than it has fifteenths */
#define QUEUE_RATE_BYTES (8 + 12 * QUEUE_RATE_GROUPS)

struct queue_rate {
    uint32_t limit; /* 0: there is none, and the other members are undefined */
    uint32_t per_ms;
    unsigned group_count;
    struct queue_rate_group {
        uint64_t last_ms;
        uint32_t count;
    } groups[QUEUE_RATE_GROUPS];
};

/* Sets the limit, or removes it with 0. Past deliveries count toward a changed limit. */
void queue_rate_set(struct queue_rate *rate, uint32_t limit, uint32_t per_ms);

/* These need a limit. */
uint64_t queue_rate_next_ms(const struct queue_rate *rate); /* from when it allows a delivery */
void queue_rate_count(struct queue_rate *rate, uint64_t now_ms); /* a delivery that it allows */
size_t queue_rate_used_len(const struct queue_rate *rate);       /* zeros follow this many bytes */
void queue_rate_write(uint8_t out[QUEUE_RATE_BYTES], const struct queue_rate *rate);

[[nodiscard]] int queue_rate_read(const uint8_t bytes[QUEUE_RATE_BYTES],
                                  struct queue_rate *out); /* E_CORRUPT */

#endif
