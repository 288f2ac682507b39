/* workers.c - GET /queue/workers: the consumers that hold the leases of a queue, or wait at it.
 * Nothing is stored for this, so a consumer between two pops is missing. */
#include <stdlib.h>
#include <sys/param.h>

#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/queues.h"
#include "procs/gateway/json/job.h"
#include "procs/gateway/json/write.h"
#include "shm/records/queue_items.h"
#include "shm/records/waiters.h"

#define WORKERS_SIGHTINGS 20000 /* waiting pops and leases that one call reads: a few ms */

struct workers_sighting {
    struct slice consumer;
    bool is_lease;
    uint64_t since_ms; /* of the lease; 0: not known */
};

struct workers_list {
    size_t count;
    struct workers_sighting all[WORKERS_SIGHTINGS];
};

static bool workers_note(struct workers_list *list, struct workers_sighting sighting)
{
    if (list->count == WORKERS_SIGHTINGS)
        return false;
    list->all[list->count++] = sighting;
    return true;
}

static void workers_note_waiter(const struct waiter_view *waiter, void *arg)
{
    struct slice consumer = waiter->params;
    slice_cut(&consumer, QUEUE_WAITER_CONSUMER_AT);
    (void)workers_note(arg, (struct workers_sighting){.consumer = consumer});
}

static bool workers_note_lease(const struct queue_job *job, void *arg)
{
    return workers_note(arg, (struct workers_sighting){job->item.consumer, true, job->since_ms});
}

static int workers_compare(const void *one, const void *other)
{
    return slice_compare(((const struct workers_sighting *)one)->consumer,
                         ((const struct workers_sighting *)other)->consumer);
}

/* Writes the consumer of the first sighting, and returns the first one of the next. */
static const struct workers_sighting *workers_put_one(struct buf *out,
                                                      const struct workers_sighting *at,
                                                      const struct workers_sighting *end,
                                                      uint64_t now_ms)
{
    const struct slice consumer = at->consumer;
    uint64_t leased = 0, waiting = 0, since_ms = UINT64_MAX;
    for (; at < end && slice_equal(at->consumer, consumer); at++) {
        ++*(at->is_lease ? &leased : &waiting);
        since_ms = at->since_ms != 0 ? MIN(since_ms, at->since_ms) : since_ms;
    }
    json_open_object(out, nullptr);
    if (consumer.len > 0)
        json_put_string(out, "consumer", consumer);
    json_put_uint(out, "leased", leased);
    json_put_uint(out, "waiting", waiting);
    if (since_ms != UINT64_MAX)
        json_put_span(out, "held", since_ms, now_ms);
    json_close_object(out);
    return at;
}

static void workers_answer(struct request *request, struct workers_list *list, bool has_more,
                           uint64_t now_ms)
{
    const struct workers_sighting *end = list->all + list->count;
    struct buf *out = response_begin(request);
    qsort(list->all, list->count, sizeof(list->all[0]), workers_compare);
    json_begin(out);
    json_open_array(out, "data");
    for (const struct workers_sighting *at = list->all; at < end;)
        at = workers_put_one(out, at, end, now_ms);
    json_close_array(out);
    if (has_more)
        json_put_bool(out, "more", true);
    json_end(out);
    response_ok(request);
}

int call_workers_list(struct request *request, struct map *map, MDB_txn *txn)
{
    const struct waiters_reader reader = {
        txn, map_database(map, MAP_WAITERS), map_database(map, MAP_WAITING),
        board_cluster_time_ms(request->shared->board), QUEUE_WAIT_LEASE_MS};
    struct queue_view queue;
    bool found, has_more = false;
    int error = queues_find(request, map, txn, &queue, &found);
    if (!found)
        return error;
    struct workers_list *list = http_alloc(request->http, sizeof(*list));
    list->count = 0;
    error = waiters_scan(&reader, queue.line, workers_note_waiter, list);
    if (error == 0)
        error = queue_scan_items(map, txn, &queue, QUEUE_LEASED, &(struct queue_place){},
                                 workers_note_lease, list, &has_more);
    if (error == 0)
        workers_answer(request, list, has_more, reader.now_ms);
    return error;
}
