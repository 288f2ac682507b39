/* clock_poll.c - a new leader's poll for cluster time. */
#include "procs/raft/clock/clock_poll.h"

#include <stdlib.h>
#include <sys/param.h>

#include "procs/raft/core/mutation.h"

/* The position of the node's report; count: there is none. */
static uint32_t clock_poll_place(const struct clock_poll *poll, uint64_t id)
{
    uint32_t place = 0;
    while (place < poll->count && poll->reports[place].id != id)
        place++;
    return place;
}

static bool clock_report_is_better(const struct clock_report *a, const struct clock_report *b)
{
    return a->source != b->source ? a->source > b->source : a->trip_ns < b->trip_ns;
}

/* Whether the node's wall clock was set between two guesses, as NTP does after a boot. */
static bool clock_report_is_corrected(const struct clock_report *old,
                                      const struct clock_report *report)
{
    const uint64_t apart_ns = (uint64_t)MAX(old->offset_ns, report->offset_ns) -
                              (uint64_t)MIN(old->offset_ns, report->offset_ns);
    return old->source == CLOCK_GUESSED && apart_ns > old->trip_ns + report->trip_ns;
}

void clock_poll_note(struct clock_poll *poll, const struct clock_report *report)
{
    uint32_t place = clock_poll_place(poll, report->id);
    bool is_new = place == poll->count;
    if (place == LIMIT_NODES)
        return;
    struct clock_report *kept = &poll->reports[place];
    if (is_new || !clock_report_is_better(kept, report) || clock_report_is_corrected(kept, report))
        *kept = *report;
    poll->count += is_new;
}

static const struct clock_report *clock_poll_best(const struct clock_poll *poll,
                                                  const struct clock_report *own)
{
    const struct clock_report *best = own;
    for (uint32_t i = 0; i < poll->count; i++)
        if (clock_report_is_better(&poll->reports[i], best))
            best = &poll->reports[i];
    return best;
}

static int clock_compare_offsets(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

/* Rule 3: the earlier median of the voters' guesses. */
static int64_t clock_poll_median(int64_t *offsets, uint32_t count)
{
    qsort(offsets, count, sizeof(*offsets), clock_compare_offsets);
    return offsets[(count - 1) / 2];
}

bool clock_poll_decide(const struct clock_poll *poll, const struct clock_report *own,
                       const struct clock_voter *others, uint32_t count, bool is_late,
                       int64_t *offset_ns)
{
    int64_t guesses[LIMIT_NODES + 1] = {own->offset_ns};
    uint32_t guess_count = 1;
    bool is_complete = true;
    const struct clock_report *best = clock_poll_best(poll, own);
    *offset_ns = best->offset_ns;
    if (best->source == CLOCK_FOLLOWED || RAFT_MUTANT(TIME_OF_OWN_CLOCK))
        return true;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t place = clock_poll_place(poll, others[i].id);
        bool has_reported = place < poll->count;
        is_complete &= has_reported || !others[i].can_answer;
        if (has_reported)
            guesses[guess_count++] = poll->reports[place].offset_ns;
    }
    if (!is_complete && !is_late)
        return false;
    if (best->source == CLOCK_REMEMBERED)
        return true;
    *offset_ns = clock_poll_median(guesses, guess_count);
    return guess_count > (count + 1) / 2;
}
