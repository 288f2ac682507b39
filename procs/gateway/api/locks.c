/* locks.c - locks and semaphores: each holder has a fence, and a time to live that it renews. */

#include "shm/records/locks.h"
#include "base/bytes.h"
#include "base/error.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/page.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/request/take.h"
#include "shm/records/waiters.h"

#define LOCKS_WAITERS_SHOWN 100

/* ---- reads: they skip expired holders and waiters, which the worker removes later ---- */

struct locks_reading {
    struct waiters_reader reader;
    /* These describe the lock that was read last. */
    struct lock_view lock;
    uint64_t holding, waiting; /* current holders and waiters */
    uint64_t records;          /* holder and waiter records, including ended ones */
    struct buf *line;          /* takes the first waiters as JSON; NULL: they are only counted */
};

static struct locks_reading locks_begin_reading(const struct request *request,
                                                const struct map *map, MDB_txn *txn)
{
    return (struct locks_reading){
        .reader = {.txn = txn,
                   .waiters = map_database(map, MAP_WAITERS),
                   .waiting = map_database(map, MAP_WAITING),
                   .now_ms = board_cluster_time_ms(request->shared->board),
                   .lease_ms = QUEUE_WAIT_LEASE_MS}};
}

static void locks_on_waiter(const struct waiter_view *waiter, void *arg)
{
    struct locks_reading *reading = arg;
    if (++reading->waiting > LOCKS_WAITERS_SHOWN || reading->line == NULL)
        return;
    json_open_object(reading->line, NULL);
    json_put_string(reading->line, "owner", lock_waiter_owner(waiter->params));
    json_put_seconds(reading->line, "wait", waiter->deadline_ms - reading->reader.now_ms);
    json_close_object(reading->line);
}

static int locks_count(struct locks_reading *reading, const struct lock_view *lock)
{
    struct lock_holder holder;
    reading->lock = *lock;
    reading->holding = reading->waiting = 0;
    reading->records = lock->waiters;
    for (struct slice rest = lock->holders; lock_holder_next(&rest, &holder); reading->records++)
        reading->holding += holder.deadline_ms > reading->reader.now_ms;
    return lock->waiters > 0 ? waiters_scan(&reading->reader, lock->line, locks_on_waiter, reading)
                             : 0;
}

static void locks_put_members(struct buf *out, const void *item)
{
    const struct locks_reading *reading = item;
    const uint64_t now_ms = reading->reader.now_ms;
    struct lock_holder holder;
    json_open_array(out, "holders");
    for (struct slice rest = reading->lock.holders; lock_holder_next(&rest, &holder);) {
        if (holder.deadline_ms <= now_ms)
            continue;
        json_open_object(out, NULL);
        json_put_string(out, "owner", holder.owner);
        json_put_uint(out, "fence", holder.fence);
        json_put_seconds(out, "ttl", holder.deadline_ms - now_ms);
        json_close_object(out);
    }
    json_close_array(out);
    json_put_uint(out, "waiting", reading->waiting);
}

int call_locks_get(struct request *request, struct map *map, MDB_txn *txn)
{
    struct locks_reading reading = locks_begin_reading(request, map, txn);
    struct lock_view lock = {0};
    struct slice key;
    bool with_details;
    if (!params_query_key(request, "key", &key) || !params_flag(request, "details", &with_details))
        return 0;
    int error = lock_get(txn, map_database(map, MAP_LOCKS), &request->who.scope, key, &lock);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    struct buf *out = response_begin(request);
    json_begin(out);
    json_put_string(out, "key", key);
    if (with_details) {
        json_open_array(out, "waiters");
        reading.line = out;
    }
    error = locks_count(&reading, &lock);
    if (error != 0)
        return error;
    if (with_details)
        json_close_array(out);
    locks_put_members(out, &reading);
    json_end(out);
    response_ok(request);
    return 0;
}

struct locks_list {
    struct page page;
    struct locks_reading reading;
};

static bool locks_list_one(struct slice key, const struct lock_view *lock, void *arg)
{
    struct locks_list *list = arg;
    struct locks_reading *reading = &list->reading;
    list->page.error = locks_count(reading, lock);
    if (list->page.error != 0)
        return false;
    if (reading->holding + reading->waiting > 0 &&
        !page_add(&list->page, key, lock->holders.len, locks_put_members, reading))
        return false;
    return page_count_records(&list->page, key, reading->records);
}

int call_locks_list(struct request *request, struct map *map, MDB_txn *txn)
{
    struct locks_list list = {.reading = locks_begin_reading(request, map, txn)};
    if (!page_begin(&list.page, request))
        return 0;
    int error = lock_scan(txn, map_database(map, MAP_LOCKS), &request->who.scope, &list.page.range,
                          locks_list_one, &list);
    return page_end(&list.page, request, error);
}

/* ---- writes ---- */

/* A stopping process does not let the request wait. */
void call_locks_acquire(struct request *request)
{
    struct command command;
    if (!write_take(request, &command))
        return;
    if (command.owner.len > LOCK_OWNER_BYTES) {
        request_refuse(request, REPLY_BAD_REQUEST, "'owner' is longer than 256 bytes");
        return;
    }
    bool may_wait = command.wait_ms > 0;
    if (request->shared->process->stopping)
        command.wait_ms = 0;
    if (request->idempotency_key == NULL || may_wait) {
        take_propose(request, &command);
        return;
    }
    /* The client can ask again, so the lock stays its own if it leaves. */
    write_propose(request, &command);
}

/* Reads the time to live from the outcome. A repeated request gets the first outcome, so a part of
 * that time is over. Returns false after a refusal if nothing is left. A call gets 0 instead: a
 * refusal would imply that its transaction was not applied. */
static bool locks_take_ttl(struct request *request, const struct inflight_outcome *outcome,
                           uint64_t *ttl_ms)
{
    *ttl_ms = bytes_get_u64(outcome->detail.data);
    bool is_lost = request->write.age_ms >= *ttl_ms && request->call == NULL;
    if (is_lost)
        request_refuse(request, REPLY_LOCK_LOST,
                       "the first request with this key succeeded, but the time to live is over");
    else
        *ttl_ms -= request->write.age_ms < *ttl_ms ? request->write.age_ms : *ttl_ms;
    return !is_lost;
}

void call_locks_acquired(struct request *request, const struct inflight_outcome *outcome)
{
    uint64_t ttl_ms;
    if (!locks_take_ttl(request, outcome, &ttl_ms))
        return;
    if (!take_hand_over(request, outcome)) {
        request_refuse(request, REPLY_CONFLICT_HELD, "the client has left");
        return;
    }
    struct buf *out = response_begin(request);
    json_begin(out);
    json_put_string(out, "key", request->write.key);
    json_put_uint(out, "fence", outcome->index);
    json_put_seconds(out, "ttl", ttl_ms);
    json_end(out);
    response_ok(request);
}

/* There is no detail if a repeated request took its place, or if its wait was cancelled first. */
void call_locks_refused(struct request *request, const struct inflight_outcome *outcome)
{
    const uint8_t *detail = outcome->detail.data;
    if (outcome->detail.len == 0 && outcome->error == E_CONFLICT) {
        request_refuse_outcome(request, E_CONFLICT);
        return;
    }
    if (outcome->detail.len == 0) {
        request_refuse(request, REPLY_CONFLICT_HELD, "the wait for the lock has ended");
        return;
    }
    uint64_t ttl_ms = bytes_get_u64(detail);
    ttl_ms -= request->write.age_ms < ttl_ms ? request->write.age_ms : ttl_ms;
    request_refuse(request, REPLY_CONFLICT_HELD, "somebody else holds the lock");
    struct buf *out = response_reopen(request);
    json_put_string(out, "owner", slice_of(detail + 8, outcome->detail.len - 8));
    json_put_seconds(out, "ttl", ttl_ms);
    response_close(request);
}

void call_locks_renewed(struct request *request, const struct inflight_outcome *outcome)
{
    uint64_t ttl_ms;
    if (!locks_take_ttl(request, outcome, &ttl_ms))
        return;
    struct buf *out = response_begin(request);
    json_begin(out);
    write_put_index(request, out, outcome->index);
    json_put_seconds(out, "ttl", ttl_ms);
    json_end(out);
    response_ok(request);
}
