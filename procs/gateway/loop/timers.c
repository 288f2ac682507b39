/* timers.c - timers in a binary heap. A run first moves all that are due to a list, and then fires
 * them. So a callback may set, clear or free any timer, and a run always ends. */
#include "procs/gateway/loop/timers.h"

#include <sys/param.h>

#include "base/clock.h"

void timers_init(struct timers *timers, uint64_t (*now_ns)(void))
{
    *timers = (struct timers){.now_ns = now_ns, .last_deadline_ns = TIMER_NEVER};
    TAILQ_INIT(&timers->firing);
}

void timers_fini(struct timers *timers)
{
    heap_free(&timers->heap);
}

uint64_t timers_next_ns(const struct timers *timers)
{
    const struct heap_entry *first = heap_first(&timers->heap);
    return first != NULL ? first->key : TIMER_NEVER;
}

void timers_run(struct timers *timers)
{
    const uint64_t now_ns = timers_now(timers);
    struct timer *timer;
    while (timers_next_ns(timers) <= now_ns) {
        timer = heap_first(&timers->heap)->item;
        heap_remove(&timers->heap, &timer->slot);
        TAILQ_INSERT_TAIL(&timers->firing, timer, firing);
    }
    while ((timer = TAILQ_FIRST(&timers->firing)) != NULL) {
        timer_clear(timer);
        timer->fire(timer->arg);
    }
}

/* An earlier time moves a timer only towards the front, past those that were visited already. */
void timers_cut_deadlines(struct timers *timers, uint64_t last_ns)
{
    timers->last_deadline_ns = last_ns;
    for (unsigned i = 0; i < timers->heap.count; i++) {
        struct timer *timer = timers->heap.entries[i].item;
        if (timer->is_deadline && timer->due_ns > last_ns) {
            timer->due_ns = last_ns;
            heap_set(&timers->heap, timer, &timer->slot, last_ns);
        }
    }
}

void timer_init(struct timer *timer, struct timers *timers, timer_fn *fire, void *arg)
{
    *timer = (struct timer){.timers = timers, .fire = fire, .arg = arg, .due_ns = TIMER_NEVER};
}

void timer_clear(struct timer *timer)
{
    if (timer->slot != 0)
        heap_remove(&timer->timers->heap, &timer->slot);
    else if (timer_is_set(timer))
        TAILQ_REMOVE(&timer->timers->firing, timer, firing);
    timer->due_ns = TIMER_NEVER;
}

void timer_set(struct timer *timer, uint64_t due_ns)
{
    timer_clear(timer);
    if (due_ns == TIMER_NEVER)
        return;
    timer->due_ns = timer->is_deadline ? MIN(due_ns, timer->timers->last_deadline_ns) : due_ns;
    heap_set(&timer->timers->heap, timer, &timer->slot, timer->due_ns);
}

void timer_set_by(struct timer *timer, uint64_t due_ns)
{
    if (due_ns < timer->due_ns && (timer->slot != 0 || !timer_is_set(timer)))
        timer_set(timer, due_ns);
}

void timer_set_in(struct timer *timer, uint64_t ms)
{
    timer_set(timer, timers_now(timer->timers) + ms * NS_PER_MS);
}
