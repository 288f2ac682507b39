/* event_quota.c - see event_quota.h. */
#include "procs/events/event_quota.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/metrics.h"
#include "shm/quota.h"

#define SHARE_SPARE_INDEXES 8

struct share {
    struct table_entry entry;
    struct scope scope;
    uint64_t bytes, dropped_index;
    uint64_t *indexes; /* one for each event, from `first` to before `end` */
    size_t first, end, room;
    STAILQ_ENTRY(share) line;
    bool is_due;
};

/* ---- the table ---- */

static uint64_t event_quota_hash(const struct scope *scope)
{
    return table_hash_number(bytes_get_u64(scope->id));
}

static struct share *event_quota_find(const struct event_quota *shares, const struct scope *scope)
{
    struct table_entry *at = table_first(&shares->table, event_quota_hash(scope));

    while (at != NULL && memcmp(&((struct share *)at)->scope, scope, sizeof(*scope)) != 0)
        at = table_next(at);
    return (struct share *)at;
}

/* Finds or adds a share, and makes it due. */
static struct share *event_quota_touch(struct event_quota *shares, const struct scope *scope)
{
    struct share *share = event_quota_find(shares, scope);

    if (share == NULL) {
        share = mem_alloc(sizeof(*share));
        share->scope = *scope;
        table_add(&shares->table, &share->entry, event_quota_hash(scope));
    }
    if (!share->is_due) {
        STAILQ_INSERT_TAIL(&shares->due, share, line);
        shares->due_count++;
        share->is_due = true;
    }
    return share;
}

static void share_free(struct table_entry *entry, void *arg)
{
    (void)arg;
    free(((struct share *)entry)->indexes);
    free(entry);
}

void event_quota_free(struct event_quota *shares)
{
    table_visit(&shares->table, share_free, NULL);
    table_free(&shares->table);
    *shares = (struct event_quota){0};
}

static bool event_quota_on_record(const struct scope *scope, const struct quota *quota, void *arg)
{
    event_quota_touch(arg, scope)->dropped_index = quota->dropped_index;
    return true;
}

static int event_quota_activate(struct event_quota *shares, MDB_txn *txn)
{
    struct quota_backfill backfill;

    int error = quota_backfill_get(shares->map, txn, &backfill);
    shares->is_active = error == 0 && backfill.stage == QUOTA_BACKFILL_DONE;
    shares->is_behind = shares->is_active && shares->ring->bytes > 0;
    return error;
}

int event_quota_load(struct event_quota *shares, const struct map *map, MDB_txn *txn,
                     struct ring *ring)
{
    event_quota_free(shares);
    shares->map = map;
    shares->ring = ring;
    STAILQ_INIT(&shares->due);
    int error = event_quota_activate(shares, txn);
    return error != 0 ? error : quota_scan(map, txn, event_quota_on_record, shares);
}

/* ---- counting ---- */

/* Moves the indexes to the front, and leaves room for half as many again. */
static void share_resize(struct share *share)
{
    const size_t count = share->end - share->first;

    if (count > 0)
        memmove(share->indexes, share->indexes + share->first, count * sizeof(share->indexes[0]));
    share->first = 0;
    share->end = count;
    share->room = count + count / 2 + SHARE_SPARE_INDEXES;
    share->indexes = mem_resize(share->indexes, share->room * sizeof(share->indexes[0]));
}

struct event_quota_step {
    struct event_quota *shares;
    unsigned left; /* events */
    ring_visit_fn *visit;
    void *arg;
};

static int event_quota_count_event(const struct ring_event *event, void *arg)
{
    struct event_quota_step *step = arg;

    step->shares->is_behind = step->left == 0;
    if (step->left == 0)
        return E_CLOSED;
    step->left--;
    struct share *share = event_quota_touch(step->shares, &event->scope);
    if (share->end == share->room)
        share_resize(share);
    share->indexes[share->end++] = event->index;
    share->bytes += ring_event_bytes(event->topic.len, event->data.len);
    step->shares->counted = ring_after(event);
    return 0;
}

void event_quota_on_remove(struct event_quota *shares, const struct ring_event *event)
{
    if (ring_is_ahead(event, shares->counted))
        return;
    struct share *share = event_quota_touch(shares, &event->scope);
    CHECK(share->first < share->end && share->indexes[share->first] == event->index);
    share->bytes -= ring_event_bytes(event->topic.len, event->data.len);
    if (++share->first > share->room / 2)
        share_resize(share);
}

/* ---- limits ---- */

static int event_quota_take_first(const struct ring_event *event, void *arg)
{
    *(struct ring_event *)arg = *event;
    return E_CLOSED;
}

static int event_quota_drop_oldest(struct event_quota_step *step, MDB_txn *txn, struct share *share)
{
    const uint64_t index = share->indexes[share->first];
    struct ring *ring = step->shares->ring;
    struct ring_event event = {0};

    int error = ring_scan(ring, txn, position_at(index - 1), event_quota_take_first, &event);
    if (error == 0)
        error = event.index == index ? step->visit(&event, step->arg) : E_CORRUPT;
    if (error != 0)
        return error;
    event_quota_on_remove(step->shares, &event);
    share->dropped_index = index;
    step->left -= step->left > 0;
    metric_add(&metrics->quota_dropped_events_total, 1);
    return ring_remove(ring, txn, ring_before(&event));
}

static int event_quota_trim_one(struct event_quota_step *step, MDB_txn *txn, struct share *share)
{
    const struct map *map = step->shares->map;
    struct quota quota;

    int error = quota_get(map, txn, &share->scope, &quota);
    while (error == 0 && share->first < share->end) {
        const uint64_t index = share->indexes[share->first];
        bool is_enough = step->left == 0 || share->bytes <= quota.limit[QUOTA_EVENTS];
        if (index > map_applied_index(map) || (is_enough && index != share->dropped_index))
            break;
        error = event_quota_drop_oldest(step, txn, share);
    }
    return error;
}

int event_quota_trim(struct event_quota *shares, MDB_txn *txn, ring_visit_fn *visit, void *arg)
{
    const unsigned events = EVENT_QUOTA_STEP_EVENTS + shares->ring->appended_count;
    struct event_quota_step step = {shares, events, visit, arg};

    int error = shares->is_active ? 0 : event_quota_activate(shares, txn);
    if (error != 0 || !shares->is_active)
        return error;
    shares->is_behind = false;
    error = ring_scan(shares->ring, txn, shares->counted, event_quota_count_event, &step);
    step.left = events;
    struct share *share = shares->is_behind ? NULL : STAILQ_FIRST(&shares->due);
    for (; error == 0 && share != NULL; share = STAILQ_NEXT(share, line))
        error = event_quota_trim_one(&step, txn, share);
    return error;
}

/* A share that is still above its limit gets in line again. */
static int event_quota_store_first(struct event_quota *shares, MDB_txn *txn)
{
    struct share *share = STAILQ_FIRST(&shares->due);
    struct quota quota;

    STAILQ_REMOVE_HEAD(&shares->due, line);
    shares->due_count--;
    share->is_due = false;
    int error = quota_get(shares->map, txn, &share->scope, &quota);
    if (error != 0)
        return error;
    quota.used[QUOTA_EVENTS] = share->bytes;
    quota.dropped_index = share->dropped_index;
    error = quota_put(shares->map, txn, &share->scope, &quota);
    if (share->bytes > quota.limit[QUOTA_EVENTS]) {
        event_quota_touch(shares, &share->scope);
    } else if (share->bytes == 0 && share->dropped_index == 0) {
        table_remove(&shares->table, &share->entry);
        share_free(&share->entry, NULL);
    }
    return error;
}

int event_quota_store(struct event_quota *shares, MDB_txn *txn)
{
    int error = 0;

    for (size_t left = shares->is_behind ? 0 : shares->due_count; error == 0 && left > 0; left--)
        error = event_quota_store_first(shares, txn);
    return error;
}

bool event_quota_have_work(const struct event_quota *shares)
{
    return shares->is_behind || shares->due_count > 0;
}

void event_quota_on_limit(struct event_quota *shares, const struct scope *scope)
{
    event_quota_touch(shares, scope);
}

int event_quota_forget(struct event_quota *shares, MDB_txn *txn, const struct scope *scope)
{
    const struct quota blank = quota_blank();

    event_quota_touch(shares, scope)->dropped_index = 0;
    return quota_put(shares->map, txn, scope, &blank);
}

uint64_t event_quota_dropped_index(const struct event_quota *shares, const struct scope *scope)
{
    const struct share *share = event_quota_find(shares, scope);
    const uint64_t of_ring = shares->ring->dropped_index;

    return share != NULL && share->dropped_index > of_ring ? share->dropped_index : of_ring;
}
