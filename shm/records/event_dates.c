/* event_dates.c - keeps the dates of retained events from going back. */
#include "shm/records/event_dates.h"

static unsigned event_dates_corrections(const struct event_dates *dates)
{
    unsigned count = 0;
    while (count < EVENT_DATES_CORRECTIONS && dates->corrections[count].index != 0)
        count++;
    return count;
}

/* Adds a correction, which replaces earlier ones with the same date or a later one. If the list is
 * full, the two oldest corrections are merged: events between them are then shown no later than the
 * events before them. */
static void event_dates_correct(struct event_dates *dates, uint64_t index, uint64_t date_ms)
{
    struct event_correction *corrections = dates->corrections;
    unsigned count = event_dates_corrections(dates);
    while (count > 0 && corrections[count - 1].date_ms >= date_ms)
        count--;
    if (count == EVENT_DATES_CORRECTIONS) {
        corrections[0].index = corrections[1].index;
        for (unsigned i = 1; i + 1 < count; i++)
            corrections[i] = corrections[i + 1];
        count--;
    }
    corrections[count] = (struct event_correction){index, date_ms};
    for (unsigned i = count + 1; i < EVENT_DATES_CORRECTIONS; i++)
        corrections[i] = (struct event_correction){0};
}

/* Applies rules 1 and 2. */
static uint64_t event_dates_follow(struct event_dates *dates, uint64_t index, uint64_t elapsed_ms,
                                   uint64_t date_ms)
{
    uint64_t least_ms = dates->emitted_ms + elapsed_ms / 2;
    if (date_ms >= least_ms)
        return date_ms;
    if (least_ms - date_ms < EVENT_DATES_STEP_MS)
        return least_ms;
    event_dates_correct(dates, index, date_ms);
    return date_ms;
}

uint64_t event_dates_next(struct event_dates *dates, uint64_t index, uint64_t stamp_ms,
                          uint64_t date_ms)
{
    if (dates->stamp_ms == 0) {
        if (date_ms == 0)
            return stamp_ms;
        dates->stamp_ms = dates->emitted_ms = stamp_ms; /* no earlier event has a later date */
    }
    uint64_t elapsed_ms = stamp_ms - dates->stamp_ms;
    dates->emitted_ms = date_ms == 0 ? dates->emitted_ms + elapsed_ms
                                     : event_dates_follow(dates, index, elapsed_ms, date_ms);
    dates->stamp_ms = stamp_ms;
    return dates->emitted_ms;
}

uint64_t event_dates_show(const struct event_dates *dates, uint64_t index, uint64_t emitted_ms)
{
    for (unsigned i = 0; i < EVENT_DATES_CORRECTIONS; i++) {
        const struct event_correction *correction = &dates->corrections[i];
        if (index < correction->index)
            return emitted_ms < correction->date_ms ? emitted_ms : correction->date_ms;
    }
    return emitted_ms;
}
