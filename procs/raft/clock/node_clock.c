/* node_clock.c - stamps entries at the leader, and learns cluster time at every node. Pure. */
#include "procs/raft/clock/node_clock.h"

#include "procs/raft/core/mutation.h"

#include "base/clock.h"

/* ---- at the leader ---- */

void cluster_clock_note(struct cluster_clock *clock, uint64_t stamp_ms)
{
    if (stamp_ms > clock->last_ms)
        clock->last_ms = stamp_ms;
}

int64_t cluster_clock_lead(struct cluster_clock *clock, uint64_t boot_ms, uint64_t now_ms)
{
    if (now_ms <= clock->last_ms && !RAFT_MUTANT(TIME_RUNS_BACK))
        now_ms = clock->last_ms + 1;
    clock->offset_ms = (int64_t)now_ms - (int64_t)boot_ms;
    return clock->offset_ms;
}

uint64_t cluster_clock_stamp(struct cluster_clock *clock, uint64_t boot_ms)
{
    int64_t now_ms = (int64_t)boot_ms + clock->offset_ms;
    if (RAFT_MUTANT(TIME_RUNS_BACK))
        clock->last_ms = 0;
    cluster_clock_note(clock, now_ms > 0 ? (uint64_t)now_ms : 0);
    return clock->last_ms;
}

/* ---- at every node ---- */

static void node_clock_set(struct node_clock *clock, int64_t offset_ms)
{
    clock->is_known = true;
    clock->offset_ms = offset_ms;
}

void node_clock_resume(struct node_clock *clock, int64_t offset_ms)
{
    node_clock_set(clock, offset_ms);
}

void node_clock_follow(struct node_clock *clock, uint64_t leader)
{
    clock->leads = false;
    clock->leader = leader;
    clock_sync_forget(&clock->sync);
}

void node_clock_note(struct node_clock *clock, uint64_t boot_ms, uint64_t stamp_ms)
{
    int64_t offset_ms = (int64_t)stamp_ms - (int64_t)boot_ms;
    cluster_clock_note(&clock->stamps, stamp_ms);
    if (clock->is_known && !clock->leads && offset_ms > clock->offset_ms)
        clock->offset_ms = offset_ms;
}

/* ---- leading ---- */

static void node_clock_begin(struct node_clock *clock, uint64_t now_ns, int64_t offset_ms)
{
    uint64_t boot_ms = now_ns / NS_PER_MS;
    int64_t now_ms = (int64_t)boot_ms + offset_ms;
    node_clock_set(clock,
                   cluster_clock_lead(&clock->stamps, boot_ms, now_ms > 0 ? (uint64_t)now_ms : 0));
}

bool node_clock_decide(struct node_clock *clock, uint64_t now_ns,
                       const struct clock_electorate *electorate)
{
    bool is_late = now_ns - clock->lead_ns >= NODE_CLOCK_TIMEOUT_NS;
    int64_t offset_ns;
    if (!clock_poll_decide(&clock->poll, &electorate->own, electorate->others, electorate->count,
                           is_late, &offset_ns))
        return false;
    node_clock_begin(clock, now_ns, offset_ns / (int64_t)NS_PER_MS);
    return true;
}

void node_clock_lead(struct node_clock *clock, uint64_t now_ns,
                     const struct clock_electorate *electorate)
{
    clock->leads = true;
    clock->lead_ns = now_ns;
    if (clock->is_known)
        node_clock_begin(clock, now_ns, clock->offset_ms);
    else
        (void)node_clock_decide(clock, now_ns, electorate);
}

/* ---- answers ---- */

/* An answer of a node that knows cluster time, if it counts (rule 2). */
static void node_clock_take(struct node_clock *clock, const struct clock_sample *sample,
                            uint64_t now_ns, bool *ask_again)
{
    clock_sync_note(&clock->sync, sample);
    *ask_again = !clock->is_known && !clock_sync_is_good(&clock->sync, now_ns);
    if (!*ask_again)
        node_clock_set(
            clock, clock_sync_offset_ms(&clock->sync, now_ns, clock->is_known, clock->offset_ms));
}

bool node_clock_hear(struct node_clock *clock, const struct clock_answer *answer, uint64_t now_ns,
                     bool *ask_again)
{
    struct clock_sample sample;
    bool is_leaders = clock->leader != 0 && answer->id == clock->leader;
    bool accepts_any = clock->leader == 0 && !clock->is_known;
    *ask_again = false;
    if (!clock_sample_make(&sample, answer->asked_ns, now_ns, answer->cluster_ns))
        return false;
    if (!clock->is_known) {
        const struct clock_report report = {answer->id, answer->source, sample.trip_ns,
                                            clock_sample_first_ns(&sample)};
        clock_poll_note(&clock->poll, &report);
    }
    if (!clock->leads && answer->source == CLOCK_FOLLOWED && (is_leaders || accepts_any))
        node_clock_take(clock, &sample, now_ns, ask_again);
    return true;
}
