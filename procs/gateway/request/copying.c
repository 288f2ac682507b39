/* copying.c - estimates from the maps what a command will copy, and counts it meanwhile. */
#include "procs/gateway/request/copying.h"

#include <sys/param.h>

#include "ipc/popped.h"
#include "procs/gateway/request/answer.h"
#include "shm/pages/metrics.h"
#include "shm/records/eras.h"
#include "shm/records/queue_items.h"
#include "shm/records/volatile.h"

#define COPYING_FROM_BYTES (64u << 10)
#define COPYING_BYTES (512ull << 20) /* per node, divided equally among its gateways */
#define COPYING_MISSING_BYTES (1u << 20)

struct copying {
    struct share_claim bytes;
};

/* ---- the estimate ---- */

struct copying_measure {
    const struct command *command;
    uint64_t missing_bytes; /* estimate for a job that is not found */
    uint64_t bytes;
};

static int copying_measure_value(struct map *map, MDB_txn *txn, void *arg)
{
    struct copying_measure *measure = arg;
    const struct command *command = measure->command;
    MDB_dbi values = map_database(map, MAP_VALUES_DB);
    struct value_view value;
    if (value_get(txn, values, &command->scope, command->key, &value) == 0)
        measure->bytes = value.data.len;
    return 0;
}

static int copying_measure_cache(struct map *map, MDB_txn *txn, void *arg)
{
    struct copying_measure *measure = arg;
    const struct command *command = measure->command;
    struct cache_view entry;
    if (cache_get(txn, map_database(map, MAP_CACHE), &command->scope, command->key, 0, &entry) == 0)
        measure->bytes = entry.data.len;
    return 0;
}

static bool copying_find_queue(struct map *map, MDB_txn *txn, const struct command *command,
                               struct queue_view *out)
{
    return queue_get(txn, map_database(map, MAP_QUEUES), &command->scope, command->key, out) == 0;
}

static int copying_measure_first(struct map *map, MDB_txn *txn, void *arg)
{
    struct copying_measure *measure = arg;
    struct queue_view queue;
    struct queue_item item;
    if (copying_find_queue(map, txn, measure->command, &queue) &&
        queue_peek(map, txn, &queue, &item) == 0)
        measure->bytes = queue_item_payload_len(&item);
    return 0;
}

/* The items that the command names: by their leases, or by a unique name. */
static int copying_measure_named(struct map *map, MDB_txn *txn, void *arg)
{
    struct copying_measure *measure = arg;
    const bool keeps_lease = measure->command->lease_ms != 0; /* an extend or a step */
    struct slice leases = measure->command->leases;
    struct queue_view queue;
    struct queue_job job;
    struct eras eras;

    measure->bytes = 0;
    if (!copying_find_queue(map, txn, measure->command, &queue))
        return 0;
    if (queue_find_unique(map, txn, &queue, measure->command->unique, &job) == 0)
        measure->bytes = queue_item_payload_len(&job.item);
    if (leases.len == 0 || eras_load(&eras, map, txn) != 0)
        return 0;
    while (leases.len > 0 && measure->bytes < QUEUE_SETTLE_BYTES) {
        const struct lease_id id = lease_id_get(slice_cut(&leases, LEASE_ID_BYTES).data);
        if (queue_find_number(map, txn, &queue, id.number - eras_offset(&eras, id.hand), &job) == 0)
            measure->bytes +=
                keeps_lease ? queue_item_stored_len(&job.item) : queue_item_payload_len(&job.item);
    }
    return 0;
}

/* Moves in flight may still bring any job into the queue. So a missing job counts as a large one,
 * and a move that names none as a whole step. A missing job has usually just ended: if it counted
 * as the largest value, few such moves would fit. */
static int copying_measure_moved(struct map *map, MDB_txn *txn, void *arg)
{
    struct copying_measure *measure = arg;
    struct slice ids = measure->command->jobs;
    struct queue_view queue;
    struct queue_job job;
    struct job_id id;

    measure->bytes = ids.len == 0 ? QUEUE_MOVE_BYTES : 0;
    const bool has_queue = copying_find_queue(map, txn, measure->command, &queue);
    while (measure->bytes < QUEUE_MOVE_BYTES && job_id_next(&ids, &id)) {
        const bool is_there = has_queue && queue_find_job(map, txn, &queue, &id, &job) == 0;
        measure->bytes += is_there ? queue_item_payload_len(&job.item) : measure->missing_bytes;
    }
    return 0;
}

uint64_t copying_estimate(const struct request *request, const struct command *command)
{
    static read_visit_fn *const visits[] = {
        [COMMAND_COPIES_VALUE] = copying_measure_value,
        [COMMAND_COPIES_ENTRY] = copying_measure_cache,
        [COMMAND_COPIES_ITEM] = copying_measure_first,
        [COMMAND_COPIES_NAMED] = copying_measure_named,
        [COMMAND_COPIES_MOVED] = copying_measure_moved,
    };
    struct request_shared *shared = request->shared;
    const uint64_t largest_bytes = shared->process->config.limits.max_value_bytes;
    struct copying_measure measure = {.command = command,
                                      .missing_bytes = MIN(largest_bytes, COPYING_MISSING_BYTES)};
    const enum command_copies copies = command_row((int)command->operation)->copies;
    const bool names_none = command->leases.len == 0 && command->unique.len == 0;
    if (visits[copies] == NULL || (copies == COMMAND_COPIES_NAMED && names_none))
        return 0;
    (void)read_now(request_reads(shared, request->route->worker), READ_STALE, 0, visits[copies],
                   &measure);
    return measure.bytes;
}

/* ---- the share ---- */

void copying_end(struct copying *copying)
{
    if (copying != NULL)
        share_give_back(&copying->bytes);
}

static void copying_on_gone(void *memory)
{
    copying_end(memory);
}

bool copying_begin(struct request *request, uint64_t bytes, const char *message,
                   struct copying **out)
{
    struct request_shared *shared = request->shared;
    *out = NULL;
    if (bytes < COPYING_FROM_BYTES)
        return true;
    struct share share = share_of(COPYING_BYTES / config_gateway_count(&shared->process->config));
    /* With many gateways, a quiet scope could otherwise not even extend one large job. */
    share.little = MAX(share.little, QUEUE_MOVE_BYTES);
    share.spare = MAX(share.spare, share.little);
    if (!share_ledger_admits(&shared->copying, share, &request->who.scope, bytes)) {
        request_refuse_shared(request, METRICS_BOUND_COPIES, message);
        return false;
    }
    *out = http_alloc_with_fini(request->http, sizeof(**out), copying_on_gone);
    (*out)->bytes = share_take(&shared->copying, &request->who.scope, bytes);
    return true;
}
