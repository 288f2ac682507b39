/* event_dates.h - the dates that events are shown with (emitted_at): real time, in the order of the
 * log.
 *
 * Each event has the date of the node that published it (procs/raft/clock/cluster_date.h). The
 * nodes' dates differ by some milliseconds and follow wall clocks, which may be set. So:
 *
 *   1. No event is older than the one before it. If a date is behind the last one by less than
 *      EVENT_DATES_STEP_MS, dates advance at half the speed of cluster time until they are right.
 *   2. If a date is further behind, clocks were wrong and have been set right: a correction. New
 *      events get the right date at once. Earlier events, whose dates are now in the future, are
 *      shown with the date of the first event after the correction. So a subscriber that reads
 *      retained events finds their dates in order. The newest EVENT_DATES_CORRECTIONS are kept;
 *      older ones are merged.
 *   3. An event without a date comes from a release or a node that knows none. Its date continues
 *      from the last one by cluster time. If there is no last one, its date is its stamp.
 *
 * All of this is a function of the log (I2), so it is the same on every node. Pure.
 */
#ifndef INSI_SHM_EVENT_DATES_H
#define INSI_SHM_EVENT_DATES_H

#include <stdint.h>

#define EVENT_DATES_STEP_MS 60000
#define EVENT_DATES_CORRECTIONS 4

struct event_dates {               /* zeroed: no event has had a date yet */
    uint64_t stamp_ms, emitted_ms; /* cluster time and date of the last event */
    struct event_correction {      /* oldest first; index and date ascend; index 0: unused */
        uint64_t index, date_ms;   /* the first event with a correct date */
    } corrections[EVENT_DATES_CORRECTIONS];
};

/* Returns the date of the next event. date_ms: the date that it brings, or 0. */
uint64_t event_dates_next(struct event_dates *dates, uint64_t index, uint64_t stamp_ms,
                          uint64_t date_ms);

/* Returns the date to show now for an event that was given emitted_ms. */
uint64_t event_dates_show(const struct event_dates *dates, uint64_t index, uint64_t emitted_ms);

#endif
