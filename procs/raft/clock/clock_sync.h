/* clock_sync.h - finds out how far this node's boot clock is from cluster time, by asking the
 * leader (I8).
 *
 *   1. A request names this node's boot time. The answer repeats it and adds cluster time at the
 *      leader. Cluster time on arrival is that plus half of the round trip, with an error of at
 *      most that half. So the fastest answer of the last CLOCK_SYNC_KEEP_NS counts. Boot clocks
 *      drift but do not jump. The exception is a virtual machine that is paused, here or at the
 *      leader: its clock stands still. An answer that proves this makes all earlier answers void.
 *   2. The time on the board moves forward at once, and back by at most CLOCK_SYNC_BACK_MS per
 *      answer. Readers never see it run backwards (shm/pages/board.h): it stands still for that
 *      long.
 *   3. An answer moves that time only as far as the answer proves it wrong. After a change of
 *      leaders, the only answer may have been on its way for long, and the time on the board is
 *      better.
 *   4. A node that shows no time yet asks again until an answer was fast enough. If none is fast,
 *      it takes the best of CLOCK_SYNC_TRIES answers, or the best one within CLOCK_SYNC_WAIT_NS.
 *   5. The whole delay of a slow answer may have been the request's, for example a lost packet.
 *      Deadlines must not come early, so a first time adds at most half of CLOCK_SYNC_FAST_NS for
 *      the way back. It may be late by the round trip, until a faster answer proves that.
 *
 * Pure: times are passed in.
 */
#ifndef INSI_RAFT_CLOCK_SYNC_H
#define INSI_RAFT_CLOCK_SYNC_H

#include <stdint.h>

#define CLOCK_SYNC_KEEP_NS 30000000000ull
#define CLOCK_SYNC_DRIFT_NS 50000000ull /* more than two clocks drift apart in CLOCK_SYNC_KEEP_NS */
#define CLOCK_SYNC_SAMPLES 32
#define CLOCK_SYNC_BACK_MS 50
#define CLOCK_SYNC_FAST_NS 10000000ull
#define CLOCK_SYNC_TRIES 8
#define CLOCK_SYNC_WAIT_NS 500000000ull

struct clock_sample {
    uint64_t heard_ns; /* boot time of the answer */
    uint64_t trip_ns;
    int64_t offset_ns; /* cluster time - boot time */
};

struct clock_sync {                                  /* zeroed before first use */
    struct clock_sample samples[CLOCK_SYNC_SAMPLES]; /* ring */
    uint32_t count, next;
};

/* There is another leader. The last one's answers no longer count. */
void clock_sync_forget(struct clock_sync *sync);

/* An answer arrived at now_ns to the request of asked_ns. False: it is impossible. */
bool clock_sample_make(struct clock_sample *sample, uint64_t asked_ns, uint64_t now_ns,
                       uint64_t cluster_ns);
/* Rule 5: the offset for a node that shows no time yet. */
int64_t clock_sample_first_ns(const struct clock_sample *sample);
void clock_sync_note(struct clock_sync *sync, const struct clock_sample *sample);

/* Rule 1: the answer that counts; NULL: there is none. */
const struct clock_sample *clock_sync_best(const struct clock_sync *sync, uint64_t now_ns);
/* Rule 4: whether the answers are good enough to show a time for the first time. */
bool clock_sync_is_good(const struct clock_sync *sync, uint64_t now_ns);

/* The offset to show from now on, after at least one answer. shown_ms: the offset that is shown
 * now, if is_shown. */
int64_t clock_sync_offset_ms(const struct clock_sync *sync, uint64_t now_ns, bool is_shown,
                             int64_t shown_ms);

#endif
