/* clock_sync.c - a follower's queries for cluster time. */
#include "procs/raft/clock/clock_sync.h"

#include <stddef.h>

#include "base/check.h"
#include "base/clock.h"

void clock_sync_forget(struct clock_sync *sync)
{
    sync->count = sync->next = 0;
}

bool clock_sample_make(struct clock_sample *sample, uint64_t asked_ns, uint64_t now_ns,
                       uint64_t cluster_ns)
{
    if (asked_ns > now_ns || cluster_ns > INT64_MAX || now_ns > INT64_MAX)
        return false;
    uint64_t trip_ns = now_ns - asked_ns;
    *sample = (struct clock_sample){.heard_ns = now_ns,
                                    .trip_ns = trip_ns,
                                    .offset_ns = (int64_t)cluster_ns + (int64_t)(trip_ns / 2) -
                                                 (int64_t)now_ns};
    return true;
}

int64_t clock_sample_first_ns(const struct clock_sample *sample)
{
    uint64_t slow_ns =
        sample->trip_ns > CLOCK_SYNC_FAST_NS ? sample->trip_ns - CLOCK_SYNC_FAST_NS : 0;
    return sample->offset_ns - (int64_t)(slow_ns / 2);
}

const struct clock_sample *clock_sync_best(const struct clock_sync *sync, uint64_t now_ns)
{
    const struct clock_sample *best = NULL;
    for (uint32_t i = 0; i < sync->count; i++) {
        const struct clock_sample *sample =
            &sync->samples[(sync->next + CLOCK_SYNC_SAMPLES - 1 - i) % CLOCK_SYNC_SAMPLES];
        bool is_old = now_ns - sample->heard_ns > CLOCK_SYNC_KEEP_NS;
        if (!best || (!is_old && sample->trip_ns < best->trip_ns))
            best = sample;
    }
    return best;
}

/* Each sample is wrong by at most half of its round trip. */
static bool clock_samples_agree(const struct clock_sample *a, const struct clock_sample *b)
{
    uint64_t apart_ns = a->offset_ns > b->offset_ns
                            ? (uint64_t)a->offset_ns - (uint64_t)b->offset_ns
                            : (uint64_t)b->offset_ns - (uint64_t)a->offset_ns;
    return apart_ns <= a->trip_ns / 2 + b->trip_ns / 2 + CLOCK_SYNC_DRIFT_NS;
}

void clock_sync_note(struct clock_sync *sync, const struct clock_sample *sample)
{
    const struct clock_sample *best = clock_sync_best(sync, sample->heard_ns);
    if (best && !clock_samples_agree(best, sample))
        clock_sync_forget(sync);
    sync->samples[sync->next] = *sample;
    sync->next = (sync->next + 1) % CLOCK_SYNC_SAMPLES;
    sync->count += sync->count < CLOCK_SYNC_SAMPLES;
}

bool clock_sync_is_good(const struct clock_sync *sync, uint64_t now_ns)
{
    const struct clock_sample *best = clock_sync_best(sync, now_ns);
    if (!best)
        return false;
    uint32_t first = (sync->next + CLOCK_SYNC_SAMPLES - sync->count) % CLOCK_SYNC_SAMPLES;
    return best->trip_ns <= CLOCK_SYNC_FAST_NS || sync->count >= CLOCK_SYNC_TRIES ||
           now_ns - sync->samples[first].heard_ns >= CLOCK_SYNC_WAIT_NS;
}

static int64_t clock_sync_nearest(int64_t value, int64_t least, int64_t most)
{
    return value < least ? least : value > most ? most : value;
}

int64_t clock_sync_offset_ms(const struct clock_sync *sync, uint64_t now_ns, bool is_shown,
                             int64_t shown_ms)
{
    const int64_t ms = (int64_t)NS_PER_MS;
    const struct clock_sample *best = clock_sync_best(sync, now_ns);
    CHECK(best);
    int64_t offset_ns = is_shown ? best->offset_ns : clock_sample_first_ns(best);
    int64_t offset_ms = offset_ns / ms - (offset_ns % ms < 0);
    int64_t error_ms = (int64_t)(best->trip_ns / 2) / ms;
    if (is_shown)
        offset_ms = clock_sync_nearest(shown_ms, offset_ms - error_ms, offset_ms + error_ms);
    if (!is_shown || offset_ms >= shown_ms || shown_ms - offset_ms <= CLOCK_SYNC_BACK_MS)
        return offset_ms;
    return shown_ms - CLOCK_SYNC_BACK_MS;
}
