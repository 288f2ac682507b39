/* cacheq_main.c - insi-cacheq: cache entries and queues in volatile.mdb, on tmpfs. */
#include <stddef.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/node/tmpfs_budget.h"
#include "ipc/loop.h"
#include "procs/cacheq/admission.h"
#include "procs/cacheq/cacheq.h"
#include "procs/cacheq/eviction.h"
#include "procs/cacheq/queues/pops.h"
#include "procs/cacheq/queues/runs.h"
#include "procs/cacheq/state.h"
#include "procs/worker/run.h"
#include "procs/worker/worker.h"
#include "shm/pages/board.h"
#include "shm/pages/metrics.h"

#define CACHEQ_LATE_MS 1000 /* expiry waits this long, to remove many entries at once */
#define CACHEQ_SWEEP_PAUSE_MS 5
#define CACHEQ_WAKE_PAUSE_MS 2
#define CACHEQ_MEASURE_NS (5 * NS_PER_S)   /* not at each commit: it reads all quotas */
#define CACHEQ_DISCARDS_NS (60 * NS_PER_S) /* interval between log lines about discarded items */

static struct cacheq cacheq;
static struct tmpfs_retention retention;

static uint64_t cacheq_next_sweep(const void *state, struct command *command)
{
    const struct cacheq *of = state;

    *command = (struct command){.operation = COMMAND_QUEUE_SWEEP};
    return of->deleted_count > 0 ? 0 : UINT64_MAX;
}

/* Removes expired entries, and waiters whose gateway has died. */
static uint64_t cacheq_next_expiry(const void *state, struct command *command)
{
    const struct cacheq *of = state;

    *command = (struct command){.operation = COMMAND_CACHE_EXPIRE};
    uint64_t lease_end_ms = waiting_lease_end_ms(&of->waiting);
    uint64_t due_ms = lease_end_ms < of->earliest_ms ? lease_end_ms : of->earliest_ms;
    return due_ms < UINT64_MAX ? due_ms + CACHEQ_LATE_MS : UINT64_MAX;
}

/* QUEUE_WAKE is due exactly when a lease or delay ends, because a pop may wait for the item. */
static uint64_t cacheq_next_wake(const void *state, struct command *command)
{
    const struct cacheq *of = state;

    *command = (struct command){.operation = COMMAND_QUEUE_WAKE};
    return of->wake_ms;
}

static uint64_t cacheq_next_run_sweep(const void *state, struct command *command)
{
    *command = (struct command){.operation = COMMAND_RUNS_SWEEP};
    return runs_next_sweep_ms(state);
}

static void cacheq_configured(void *, const struct config *config)
{
    retention =
        (struct tmpfs_retention){config->events.retention_bytes, config->watch.retention_bytes};
}

/* ---- unevictable entries ---- */

/* Entries such as sessions may pile up for weeks until the cache refuses jobs, so the node warns
 * early. Queues do not count: their backlog comes and goes. */
static struct {
    struct loop_timer timer;
    bool is_due, has_warned;
} unevictable = {.is_due = true};

struct cacheq_sum {
    MDB_txn *txn;
    uint64_t bytes;
    int error;
};

static bool cacheq_add_unevictable(const struct scope *scope, const struct quota *quota, void *arg)
{
    struct cacheq_sum *sum = arg;
    const uint64_t bytes = quota->used[QUOTA_CACHE]; /* too few during the backfill */
    uint64_t evictable_bytes = 0;

    if (bytes > 0)
        sum->error = cache_evictable_sum(sum->txn, cacheq.evictable, scope, &evictable_bytes);
    sum->bytes += bytes - MIN(bytes, evictable_bytes);
    return sum->error == 0;
}

static void cacheq_measure_unevictable(void *, struct worker *worker)
{
    if (!unevictable.is_due)
        return;
    unevictable.is_due = false;
    struct cacheq_sum sum = {.txn = worker_read_begin(worker)};
    int error = quota_scan(cacheq.map, sum.txn, cacheq_add_unevictable, &sum);
    worker_read_end(worker);
    if (error != 0 || sum.error != 0)
        worker_fail(worker, "read", error != 0 ? error : sum.error);

    const uint64_t limit_bytes = cacheq.limit_bytes;
    const uint64_t high_bytes = limit_bytes / (unevictable.has_warned ? 3 : 2); /* no flapping */
    const bool is_high = limit_bytes != 0 && sum.bytes > high_bytes;
    if (is_high && !unevictable.has_warned)
        LOG_WARN("cache_mostly_unevictable", LOG_U64("bytes", sum.bytes),
                 LOG_U64("limit_bytes", limit_bytes));
    unevictable.has_warned = is_high;
    metric_set(&metrics->cache_unevictable_bytes, sum.bytes);
}

/* A transaction may be open, so the end of the turn measures. */
static void cacheq_on_measure_due(void *)
{
    unevictable.is_due = true;
}

/* ---- jobs that expire without a dead-letter queue ---- */

/* Its own timer calls it again, because an idle node has no further commit that would. */
static void cacheq_log_discards(void *worker)
{
    static struct loop_timer timer = {.fire = cacheq_log_discards};
    struct cacheq_discarding *last = &cacheq.discarding;
    char scope[2 * SCOPE_BYTES + 1];

    if (last->unlogged == 0 || timer.due_ns != 0)
        return;
    hash_hex(&last->scope, SCOPE_BYTES, scope);
    LOG_WARN("expired_jobs_discarded", LOG_U64("jobs", last->unlogged), LOG_STR("scope", scope),
             LOG_STR("queue", last->key));
    last->unlogged = 0;
    timer.arg = worker;
    loop_timer_set(worker_loop(worker), &timer, clock_boot_ns() + CACHEQ_DISCARDS_NS);
}

/* ---- the process ---- */

static void cacheq_on_committed(void *, struct worker *worker)
{
    cacheq_log_discards(worker);
    if (unevictable.timer.due_ns == 0)
        loop_timer_set(worker_loop(worker), &unevictable.timer,
                       clock_boot_ns() + CACHEQ_MEASURE_NS);
}

/* Publishes this node's limit of the cache. An operator may resize the tmpfs or the memory at any
 * time. Even a refused write causes a commit, and so a new measurement. */
static void cacheq_on_measured(void *, struct worker *worker, const struct tmpfs_budget *budget)
{
    worker_set_retention(worker, tmpfs_changes_bytes(budget, retention.watch_bytes));
    board_write_node_limit(worker_board(worker), tmpfs_cache_bytes(budget, &retention));
}

static const struct sweeper_job cacheq_sweepers[] = {
    {deleted_scopes_next_step, &cacheq.deleted_scopes, &cacheq.purges,
     .pause_ms = CACHEQ_SWEEP_PAUSE_MS},
    {cacheq_next_sweep, &cacheq, &cacheq.sweeps, .pause_ms = CACHEQ_SWEEP_PAUSE_MS},
    {cacheq_next_expiry, &cacheq, &cacheq.expiries, .pause_ms = CACHEQ_SWEEP_PAUSE_MS},
    {cacheq_next_wake, &cacheq, &cacheq.wakings, .pause_ms = CACHEQ_WAKE_PAUSE_MS},
    {cacheq_next_run_sweep, &cacheq, &cacheq.run_sweeps, .pause_ms = CACHEQ_SWEEP_PAUSE_MS},
    {.next = NULL},
};

int main(int argc, char **argv)
{
    static const struct worker_kind kind = {
        .proc = PROC_CACHEQ,
        .map_kind = MAP_VOLATILE,
        .is_volatile = true,
        .load = cacheq_load,
        .rewind = cacheq_rewind,
        .store = cacheq_store,
        .apply = cacheq_apply,
        .judge_part = admission_judge_part,
        .finish = eviction_finish,
        .recall = pops_recall,
        .committed = cacheq_on_committed,
        .measured = cacheq_on_measured,
        .turn_ended = cacheq_measure_unevictable,
        .sweepers = cacheq_sweepers,
        .configured = cacheq_configured,
        .arg = &cacheq,
    };

    unevictable.timer.fire = cacheq_on_measure_due;
    worker_run(&kind, argc, argv);
}
