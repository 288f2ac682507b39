/* queue_rate.c - a sliding window of deliveries, in groups. */
#include "shm/records/queue_rate.h"

#include <string.h>
#include <sys/param.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"

#define QUEUE_RATE_HEAD_BYTES 8
#define QUEUE_RATE_GROUP_BYTES 12

static_assert(LIMIT_QUEUE_RATE <= UINT32_MAX && LIMIT_QUEUE_RATE_MS <= UINT32_MAX,
              "they fit the record");

/* Numbers the fifteenths of a window, from the beginning of cluster time. */
static uint64_t queue_rate_slot(const struct queue_rate *rate, uint64_t time_ms)
{
    const uint64_t parts = QUEUE_RATE_GROUPS - 1;

    return time_ms / ((rate->per_ms + parts - 1) / parts);
}

/* Forgets the groups that have left the window, which leaves a place for a new one. */
static void queue_rate_add(struct queue_rate *rate, struct queue_rate_group added)
{
    unsigned kept = 0;

    for (unsigned i = 0; i < rate->group_count; i++) {
        const struct queue_rate_group group = rate->groups[i];
        if (group.last_ms > added.last_ms) /* a stamp must not shorten a wait */
            added.last_ms = group.last_ms;
        if (queue_rate_slot(rate, group.last_ms) == queue_rate_slot(rate, added.last_ms))
            added.count += MIN(group.count, UINT32_MAX - added.count);
        else if (added.last_ms - group.last_ms < rate->per_ms)
            rate->groups[kept++] = group;
    }
    rate->groups[kept] = added;
    rate->group_count = kept + 1;
}

void queue_rate_set(struct queue_rate *rate, uint32_t limit, uint32_t per_ms)
{
    const struct queue_rate old = *rate;

    *rate = (struct queue_rate){.limit = limit, .per_ms = per_ms};
    if (limit == 0 || old.limit == 0)
        return;
    for (unsigned i = 0; i < old.group_count; i++)
        queue_rate_add(rate, old.groups[i]);
}

uint64_t queue_rate_next_ms(const struct queue_rate *rate)
{
    uint64_t count = 0;

    for (unsigned i = rate->group_count; i > 0; i--) {
        count += rate->groups[i - 1].count;
        if (count >= rate->limit)
            return rate->groups[i - 1].last_ms + rate->per_ms;
    }
    return 0;
}

void queue_rate_count(struct queue_rate *rate, uint64_t now_ms)
{
    queue_rate_add(rate, (struct queue_rate_group){now_ms, 1});
}

size_t queue_rate_used_len(const struct queue_rate *rate)
{
    return QUEUE_RATE_HEAD_BYTES + (size_t)rate->group_count * QUEUE_RATE_GROUP_BYTES;
}

void queue_rate_write(uint8_t out[QUEUE_RATE_BYTES], const struct queue_rate *rate)
{
    uint8_t *at = out + QUEUE_RATE_HEAD_BYTES;

    memset(out, 0, QUEUE_RATE_BYTES);
    bytes_put_u32(out, rate->limit);
    bytes_put_u32(out + 4, rate->per_ms);
    for (unsigned i = 0; i < rate->group_count; i++, at += QUEUE_RATE_GROUP_BYTES) {
        bytes_put_u64(at, rate->groups[i].last_ms);
        bytes_put_u32(at + 8, rate->groups[i].count);
    }
}

/* Groups in ascending slots are what keeps queue_rate_add within its array. */
int queue_rate_read(const uint8_t bytes[QUEUE_RATE_BYTES], struct queue_rate *out)
{
    const uint8_t *at = bytes + QUEUE_RATE_HEAD_BYTES;

    out->limit = bytes_get_u32(bytes);
    out->per_ms = bytes_get_u32(bytes + 4);
    out->group_count = 0;
    if (out->limit == 0 || out->per_ms == 0)
        return E_CORRUPT;
    for (unsigned i = 0; i < QUEUE_RATE_GROUPS; i++, at += QUEUE_RATE_GROUP_BYTES) {
        const struct queue_rate_group group = {bytes_get_u64(at), bytes_get_u32(at + 8)};
        if (group.count == 0)
            break;
        if (i > 0 &&
            queue_rate_slot(out, group.last_ms) <= queue_rate_slot(out, out->groups[i - 1].last_ms))
            return E_CORRUPT;
        out->groups[out->group_count++] = group;
    }
    return 0;
}
