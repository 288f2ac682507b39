/* test_throttle.c - how fast the pieces of blobs leave, alone and beside other clients. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "procs/gateway/cluster/throttle.h"

#define PIECE_BYTES (64u << 10)

struct cluster {
    uint64_t taken_ns;     /* by each piece */
    uint64_t late_ns;      /* of each timer */
    unsigned other_writes; /* between two pieces */
    bool answers_others;
};

static struct throttle throttle;
static uint64_t now_ns = 100 * NS_PER_S, last_index = 1000;

/* Sends one piece at a time, for a second. Returns the MiB that were sent. */
static uint64_t upload(struct cluster cluster)
{
    uint64_t bytes = 0;
    for (uint64_t end_ns = now_ns + NS_PER_S; now_ns < end_ns; bytes += PIECE_BYTES) {
        if (throttle.due_ns > now_ns)
            now_ns = throttle.due_ns + cluster.late_ns;
        if (cluster.answers_others)
            throttle_note_company(&throttle, now_ns);
        uint64_t sent_ns = now_ns;
        throttle_on_sent(&throttle, PIECE_BYTES, sent_ns);
        now_ns += cluster.taken_ns;
        last_index += 1 + cluster.other_writes;
        throttle_on_applied(&throttle, last_index, sent_ns, now_ns);
    }
    return bytes >> 20;
}

Test(throttle, holds_nothing_back_without_other_clients)
{
    cr_assert_eq(upload((struct cluster){.taken_ns = NS_PER_MS}), 62);
}

Test(throttle, leaves_the_least_speed_although_timers_are_late)
{
    const struct cluster busy = {NS_PER_MS, .late_ns = NS_PER_MS, .answers_others = true};
    cr_assert_eq(upload(busy), THROTTLE_LEAST_SPEED >> 20);
}

Test(throttle, leaves_a_fast_cluster_a_quarter_of_its_speed)
{
    const struct cluster busy = {.taken_ns = NS_PER_MS / 10, .answers_others = true};
    cr_assert_eq(upload(busy), 625 / 4);
}

Test(throttle, notices_writes_at_other_nodes_and_their_end)
{
    cr_assert_eq(upload((struct cluster){NS_PER_MS, .other_writes = 1}), 19);
    cr_assert_geq(upload((struct cluster){.taken_ns = NS_PER_MS}), 58); /* 0.9 s at full speed */
}

Test(throttle, allows_no_burst_after_a_pause)
{
    const struct cluster busy = {.taken_ns = NS_PER_MS, .answers_others = true};
    upload(busy);
    now_ns += 60 * NS_PER_S;
    cr_assert_eq(upload(busy), 19);
}

Test(throttle, makes_up_for_a_hiccup_without_a_burst)
{
    const struct cluster busy = {.taken_ns = NS_PER_MS, .answers_others = true};
    upload(busy);
    now_ns += 2 * NS_PER_S / 3;
    cr_assert_eq(upload(busy), 25);
    cr_assert_eq(upload(busy), 25);
    cr_assert_eq(upload(busy), 19);
}

Test(throttle, makes_up_for_five_seconds_of_a_slow_time)
{
    uint64_t mib = 0;
    for (unsigned second = 0; second < 60; second++)
        upload((struct cluster){.taken_ns = 10 * NS_PER_MS, .answers_others = true});
    for (unsigned second = 0; second < 60; second++)
        mib += upload((struct cluster){.taken_ns = NS_PER_MS, .answers_others = true});
    cr_assert(mib > 64 * 19ull && mib <= 65 * 19ull, "%d MiB", (int)mib);
}

Test(throttle, does_not_make_up_for_a_time_without_other_clients)
{
    const struct cluster busy = {.taken_ns = NS_PER_MS, .answers_others = true};
    upload(busy);
    upload((struct cluster){.taken_ns = NS_PER_MS});
    cr_assert_eq(upload(busy), 19);
}
