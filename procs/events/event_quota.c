/* event_quota.c - counts the events of each scope, and drops the oldest beyond its limit. */
#include "procs/events/event_quota.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/pages/metrics.h"
#include "shm/records/quota.h"

#define ACCOUNT_SPARE_INDEXES 8

struct event_account {
    struct table_entry entry;
    struct scope scope;
    uint64_t bytes, dropped_index;
    uint64_t *indexes; /* one for each event, from `first` to before `end` */
    size_t first, end, capacity;
    STAILQ_ENTRY(event_account) line;
    bool is_due;
};

/* ---- the table ---- */

static uint64_t event_quota_hash(const struct scope *scope)
{
    return table_hash_number(bytes_get_u64(scope->id));
}

static struct event_account *event_quota_find(const struct event_quota *quotas,
                                              const struct scope *scope)
{
    struct table_entry *at = table_first(&quotas->table, event_quota_hash(scope));

    while (at != NULL && memcmp(&((struct event_account *)at)->scope, scope, sizeof(*scope)) != 0)
        at = table_next(at);
    return (struct event_account *)at;
}

/* Finds or adds an account, and makes it due. */
static struct event_account *event_quota_touch(struct event_quota *quotas,
                                               const struct scope *scope)
{
    struct event_account *account = event_quota_find(quotas, scope);

    if (account == NULL) {
        account = mem_alloc(sizeof(*account));
        account->scope = *scope;
        table_add(&quotas->table, &account->entry, event_quota_hash(scope));
    }
    if (!account->is_due) {
        STAILQ_INSERT_TAIL(&quotas->due, account, line);
        quotas->due_count++;
        account->is_due = true;
    }
    return account;
}

static void account_free(struct table_entry *entry, void *)
{
    free(((struct event_account *)entry)->indexes);
    free(entry);
}

void event_quota_free(struct event_quota *quotas)
{
    table_visit(&quotas->table, account_free, NULL);
    table_free(&quotas->table);
    *quotas = (struct event_quota){0};
}

static bool event_quota_on_record(const struct scope *scope, const struct quota *quota, void *arg)
{
    event_quota_touch(arg, scope)->dropped_index = quota->dropped_index;
    return true;
}

static int event_quota_activate(struct event_quota *quotas, MDB_txn *txn)
{
    struct quota_backfill backfill;

    int error = quota_backfill_get(quotas->map, txn, &backfill);
    quotas->is_active = error == 0 && backfill.stage == QUOTA_BACKFILL_DONE;
    quotas->is_behind = quotas->is_active && quotas->ring->bytes > 0;
    return error;
}

int event_quota_load(struct event_quota *quotas, const struct map *map, MDB_txn *txn,
                     struct ring *ring)
{
    event_quota_free(quotas);
    quotas->map = map;
    quotas->ring = ring;
    STAILQ_INIT(&quotas->due);
    int error = event_quota_activate(quotas, txn);
    return error != 0 ? error : quota_scan(map, txn, event_quota_on_record, quotas);
}

/* ---- counting ---- */

/* Moves the indexes to the front, and sets the capacity to 1.5 times their number. */
static void account_resize(struct event_account *account)
{
    const size_t count = account->end - account->first;

    if (count > 0)
        memmove(account->indexes, account->indexes + account->first,
                count * sizeof(account->indexes[0]));
    account->first = 0;
    account->end = count;
    account->capacity = count + count / 2 + ACCOUNT_SPARE_INDEXES;
    account->indexes =
        mem_resize(account->indexes, account->capacity * sizeof(account->indexes[0]));
}

struct event_quota_step {
    struct event_quota *quotas;
    unsigned left; /* events */
    ring_visit_fn *visit;
    void *arg;
};

static int event_quota_count_event(const struct ring_event *event, void *arg)
{
    struct event_quota_step *step = arg;

    step->quotas->is_behind = step->left == 0;
    if (step->left == 0)
        return E_CLOSED;
    step->left--;
    struct event_account *account = event_quota_touch(step->quotas, &event->scope);
    if (account->end == account->capacity)
        account_resize(account);
    account->indexes[account->end++] = event->index;
    account->bytes += ring_event_bytes(event->topic.len, event->data.len);
    step->quotas->counted = ring_after(event);
    return 0;
}

void event_quota_on_remove(struct event_quota *quotas, const struct ring_event *event)
{
    if (ring_is_ahead(event, quotas->counted))
        return;
    struct event_account *account = event_quota_touch(quotas, &event->scope);
    CHECK(account->first < account->end && account->indexes[account->first] == event->index);
    account->bytes -= ring_event_bytes(event->topic.len, event->data.len);
    if (++account->first > account->capacity / 2)
        account_resize(account);
}

/* ---- limits ---- */

static int event_quota_take_first(const struct ring_event *event, void *arg)
{
    *(struct ring_event *)arg = *event;
    return E_CLOSED;
}

static int event_quota_drop_oldest(struct event_quota_step *step, MDB_txn *txn,
                                   struct event_account *account)
{
    const uint64_t index = account->indexes[account->first];
    struct ring *ring = step->quotas->ring;
    struct ring_event event = {0};

    int error = ring_scan(ring, txn, position_at(index - 1), event_quota_take_first, &event);
    if (error == 0)
        error = event.index == index ? step->visit(&event, step->arg) : E_CORRUPT;
    if (error != 0)
        return error;
    event_quota_on_remove(step->quotas, &event);
    account->dropped_index = index;
    step->left -= step->left > 0;
    metric_add(&metrics->quota_dropped_events_total, 1);
    return ring_remove(ring, txn, ring_before(&event));
}

static int event_quota_trim_one(struct event_quota_step *step, MDB_txn *txn,
                                struct event_account *account)
{
    const struct map *map = step->quotas->map;
    struct quota quota;

    int error = quota_get(map, txn, &account->scope, &quota);
    while (error == 0 && account->first < account->end) {
        const uint64_t index = account->indexes[account->first];
        bool is_enough = step->left == 0 || account->bytes <= quota.limit[QUOTA_EVENTS];
        if (index > map_applied_index(map) || (is_enough && index != account->dropped_index))
            break;
        error = event_quota_drop_oldest(step, txn, account);
    }
    return error;
}

int event_quota_trim(struct event_quota *quotas, MDB_txn *txn, ring_visit_fn *visit, void *arg)
{
    const unsigned events = EVENT_QUOTA_STEP_EVENTS + quotas->ring->appended_count;
    struct event_quota_step step = {quotas, events, visit, arg};

    int error = quotas->is_active ? 0 : event_quota_activate(quotas, txn);
    if (error != 0 || !quotas->is_active)
        return error;
    quotas->is_behind = false;
    error = ring_scan(quotas->ring, txn, quotas->counted, event_quota_count_event, &step);
    step.left = events;
    struct event_account *account = quotas->is_behind ? NULL : STAILQ_FIRST(&quotas->due);
    for (; error == 0 && account != NULL; account = STAILQ_NEXT(account, line))
        error = event_quota_trim_one(&step, txn, account);
    return error;
}

/* Stores the first account that is due. If it is still above its limit, it becomes due again. */
static int event_quota_store_first(struct event_quota *quotas, MDB_txn *txn)
{
    struct event_account *account = STAILQ_FIRST(&quotas->due);
    struct quota quota;

    STAILQ_REMOVE_HEAD(&quotas->due, line);
    quotas->due_count--;
    account->is_due = false;
    int error = quota_get(quotas->map, txn, &account->scope, &quota);
    if (error != 0)
        return error;
    quota.used[QUOTA_EVENTS] = account->bytes;
    quota.dropped_index = account->dropped_index;
    error = quota_put(quotas->map, txn, &account->scope, &quota);
    if (account->bytes > quota.limit[QUOTA_EVENTS]) {
        event_quota_touch(quotas, &account->scope);
    } else if (account->bytes == 0 && account->dropped_index == 0) {
        table_remove(&quotas->table, &account->entry);
        account_free(&account->entry, NULL);
    }
    return error;
}

int event_quota_store(struct event_quota *quotas, MDB_txn *txn)
{
    int error = 0;

    for (size_t left = quotas->is_behind ? 0 : quotas->due_count; error == 0 && left > 0; left--)
        error = event_quota_store_first(quotas, txn);
    return error;
}

bool event_quota_have_work(const struct event_quota *quotas)
{
    return quotas->is_behind || quotas->due_count > 0;
}

void event_quota_on_limit(struct event_quota *quotas, const struct scope *scope)
{
    event_quota_touch(quotas, scope);
}

int event_quota_forget(struct event_quota *quotas, MDB_txn *txn, const struct scope *scope)
{
    const struct quota blank = quota_blank();

    event_quota_touch(quotas, scope)->dropped_index = 0;
    return quota_put(quotas->map, txn, scope, &blank);
}

uint64_t event_quota_dropped_index(const struct event_quota *quotas, const struct scope *scope)
{
    const struct event_account *account = event_quota_find(quotas, scope);
    const uint64_t of_ring = quotas->ring->dropped_index;

    return account != NULL && account->dropped_index > of_ring ? account->dropped_index : of_ring;
}
