/* purge.c - removes the events of deleted scopes from the ring, by scanning all of it in steps. A
 * deleted scope accepts no subscribers and no new events. */
#include <string.h>

#include "base/error.h"
#include "procs/events/events.h"

struct purge_walk {
    struct event_quota *shares;
    const struct scope *scope;
    struct scope_purge *step;
    struct position reached;                 /* after the last event that was read */
    struct position found[SCOPE_PURGE_KEYS]; /* before each event to remove */
    unsigned count, looked_at;
    bool is_cut; /* more events may follow */
};

static int purge_visit(const struct ring_event *event, void *arg)
{
    struct purge_walk *walk = arg;

    walk->is_cut = walk->looked_at == EVENTS_PURGE_STEP || scope_purge_is_over(walk->step);
    if (walk->is_cut)
        return E_CLOSED;
    walk->looked_at++;
    walk->reached = ring_after(event);
    if (memcmp(&event->scope, walk->scope, sizeof(event->scope)) != 0)
        return 0;
    event_quota_on_remove(walk->shares, event);
    walk->found[walk->count++] = ring_before(event);
    walk->step->removed++;
    walk->step->bytes += event->topic.len + event->data.len;
    return 0;
}

int purge_remove(void *arg, MDB_txn *txn, const struct scope *scope, struct scope_purge *step,
                 bool *is_empty)
{
    struct events *events = arg;
    struct purge_walk walk = {
        .shares = &events->shares, .scope = scope, .step = step, .reached = events->purge_after};

    int error = ring_scan(&events->ring, txn, events->purge_after, purge_visit, &walk);
    for (unsigned i = 0; error == 0 && i < walk.count; i++)
        error = ring_remove(&events->ring, txn, walk.found[i]);
    events->purge_after = walk.reached;
    *is_empty = !walk.is_cut;
    return error;
}
