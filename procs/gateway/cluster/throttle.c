/* throttle.c - see throttle.h. */
#include "procs/gateway/cluster/throttle.h"

#include "base/clock.h"

#define THROTTLE_PAUSE_NS NS_PER_S        /* a longer gap between two pieces is not made up for */
#define THROTTLE_BEHIND_NS (5 * NS_PER_S) /* the most that is made up for */

void throttle_note_company(struct throttle *throttle, uint64_t when_ns)
{
    if (when_ns + THROTTLE_COMPANY_NS > throttle->company_until_ns)
        throttle->company_until_ns = when_ns + THROTTLE_COMPANY_NS;
}

void throttle_on_sent(struct throttle *throttle, size_t bytes, uint64_t now_ns)
{
    if (now_ns >= throttle->company_until_ns) {
        throttle->planned_ns = now_ns;
        return;
    }
    uint64_t interval_ns = bytes * NS_PER_S / THROTTLE_LEAST_SPEED;
    if (interval_ns > THROTTLE_PARTS * throttle->taken_ns)
        interval_ns = THROTTLE_PARTS * throttle->taken_ns;
    if (throttle->due_ns + THROTTLE_PAUSE_NS < now_ns)
        throttle->planned_ns = now_ns;
    else if (throttle->planned_ns + THROTTLE_BEHIND_NS < now_ns)
        throttle->planned_ns = now_ns - THROTTLE_BEHIND_NS;
    throttle->planned_ns += interval_ns;
    throttle->due_ns += interval_ns * 3 / 4;
    if (throttle->due_ns < throttle->planned_ns)
        throttle->due_ns = throttle->planned_ns;
    if (throttle->due_ns < now_ns)
        throttle->due_ns = now_ns;
}

void throttle_on_applied(struct throttle *throttle, uint64_t index, uint64_t sent_ns,
                         uint64_t now_ns)
{
    if (throttle->index != 0 && index > throttle->index + 1)
        throttle_note_company(throttle, now_ns);
    throttle->index = index;
    throttle->taken_ns = now_ns - sent_ns;
}
