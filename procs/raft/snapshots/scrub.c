/* scrub.c - when a scrub is due, its repairs, and its result. */
#include "procs/raft/snapshots/scrub.h"

#include <errno.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/os/file.h"
#include "shm/pages/metrics.h"

#define SCRUB_HOUR_S 3600ull
#define SCRUB_PERIOD_S (24 * SCRUB_HOUR_S)
#define SCRUB_STEP_NS (100 * NS_PER_MS)
#define SCRUB_TRIES 5         /* failed snapshots, after which a scrub reports a failure */
#define SCRUB_MARK "scrubbed" /* a file in the log's folder; it has the time of the last scrub */

/* ---- the schedule ---- */

/* Each node has its own period, so that they do not all scrub at once. */
static void scrub_schedule(struct scrub *scrub, uint64_t last_s)
{
    const uint64_t period_s = SCRUB_PERIOD_S - scrub->options.group->raft_id % SCRUB_HOUR_S;
    const uint64_t now_s = clock_wall_ms() / 1000, age_s = now_s - MIN(now_s, last_s);
    loop_timer_set(scrub->options.loop, &scrub->due_timer,
                   clock_boot_ns() + (period_s - MIN(period_s, age_s)) * NS_PER_S);
}

static void scrub_on_due(void *arg)
{
    scrub_soon(arg);
}

/* ---- the result ---- */

static void scrub_note_log_repairs(struct scrub *scrub, unsigned count)
{
    scrub->run.result.log_repairs += count;
    metric_add(&metrics->log_repairs_total, count);
}

/* Notes the health of all maps, and returns whether one has to be checked or rebuilt. */
static bool scrub_note_maps(struct scrub *scrub)
{
    bool awaits = false;
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        const enum board_health health = board_read_health(scrub->options.board, worker);
        scrub_result_note_map(&scrub->run.result, worker, health);
        awaits |= scrub_result_awaits_map(health);
    }
    return awaits;
}

static void scrub_answer(struct scrub *scrub, enum proc_control result)
{
    if (!scrub->is_awaited || scrub->is_due)
        return;
    scrub->is_awaited = false;
    process_send(scrub->options.process, result);
}

static void scrub_fail(struct scrub *scrub, const char *reason)
{
    if (scrub->run.has_failed)
        return;
    scrub->run.has_failed = true;
    LOG_ERROR("scrub_failed", LOG_STR("reason", reason));
    metric_add(&metrics->repair_failures_total, 1);
    scrub_answer(scrub, PROC_CONTROL_SCRUB_FAILED);
    loop_timer_set(scrub->options.loop, &scrub->due_timer,
                   clock_boot_ns() + SCRUB_HOUR_S * NS_PER_S);
}

static void scrub_finish(struct scrub *scrub)
{
    struct scrub_result *result = &scrub->run.result;
    result->snapshot_repairs =
        scrub->options.snapshots->set_aside_count - scrub->run.set_aside_count;
    const uint64_t repairs = scrub_result_repairs(result), now_s = clock_wall_ms() / 1000;
    const char *failure = scrub_result_failure(result);
    char path[PATH_JOIN_BYTES];
    scrub->state = SCRUB_IDLE;
    if (failure) {
        scrub_fail(scrub, failure);
        return;
    }
    path_join(path, scrub->options.process->paths.log, SCRUB_MARK);
    if (file_touch(path) != 0)
        LOG_WARN("scrub_not_noted", LOG_STR("path", path), LOG_ERRNO(errno));
    metric_set(&metrics->scrub_timestamp_seconds, now_s);
    LOG_INFO("scrub_done", LOG_U64("repairs", repairs),
             LOG_U64("ms", (clock_boot_ns() - scrub->run.begun_ns) / NS_PER_MS));
    scrub_answer(scrub, repairs > 0 ? PROC_CONTROL_SCRUB_REPAIRED : PROC_CONTROL_SCRUB_CLEAN);
    scrub_schedule(scrub, now_s);
}

/* ---- repairs ---- */

static bool scrub_has_damaged_map(const struct scrub *scrub)
{
    bool has = false;
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        has |= board_read_health(scrub->options.board, worker) == BOARD_MAP_DAMAGED;
    return has;
}

/* The newest snapshot, if it is verified and has everything up to this index. */
static const struct snapshot *scrub_find_source(const struct scrub *scrub, uint64_t index)
{
    const struct snapshot *newest = snapshots_newest(scrub->options.snapshots);
    return newest && newest->trust == SNAPSHOT_TRUSTED && newest->index >= index ? newest : NULL;
}

/* Cuts the log past its damage. Returns the index after which the log is complete and intact. */
static uint64_t scrub_repair_log(struct scrub *scrub)
{
    const struct scrub_options *options = &scrub->options;
    uint64_t index;
    if (!wal_find_damage(options->wal, &index)) {
        scrub_note_log_repairs(scrub, scrub->run.log_is_damaged);
        scrub->run.log_is_damaged = false;
        return wal_first_index(options->wal) - 1;
    }
    scrub->run.log_is_damaged = true;
    const struct snapshot *source = scrub_find_source(scrub, index);
    if (source) {
        options->hooks.cut_log(options->hooks.arg, source->index);
        snapshots_remove_below(options->snapshots, wal_first_index(options->wal) - 1);
    }
    if (index != UINT64_MAX) /* a first one, or a second one after the cut */
        snapshots_want(options->snapshots);
    else if (!wal_has_reserve(options->wal))
        scrub_fail(scrub, "the log is damaged, and the disk has no space for a new segment");
    return index;
}

/* Only a leader sends snapshots. It hands over once, because the others may be no better off. */
static void scrub_fetch_source(struct scrub *scrub, uint64_t index)
{
    const struct scrub_options *options = &scrub->options;
    if (options->group->members.count == 1) {
        scrub_fail(scrub, "a map is damaged, and no intact snapshot and log can rebuild it");
        return;
    }
    if (group_leads(options->group) && !scrub->run.has_handed_over)
        scrub->run.has_handed_over =
            options->hooks.hand_over(options->hooks.arg, RAFT_NONE) == RAFT_TAKEN;
    snapshot_intake_want(options->intake, MAX(index, 1));
    snapshot_intake_ask(options->intake);
}

/* The log is complete and intact after this index. */
static void scrub_repair_maps(struct scrub *scrub, uint64_t index)
{
    const struct scrub_options *options = &scrub->options;
    const bool has_whole_log = index == 0 && !scrub->run.log_is_damaged;
    if (!has_whole_log && !scrub_find_source(scrub, index)) {
        scrub_fetch_source(scrub, index);
        return;
    }
    if (scrub->run.log_is_damaged || !scrub->run.result.has_read_all)
        return;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        if (!options->streams->list[i].cursor.is_flowing)
            return; /* that worker would keep the outcomes that the damage has caused */
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        if (board_read_health(options->board, worker) == BOARD_MAP_DAMAGED)
            (void)worker_streams_rebuild(options->streams, worker, 0); /* the next step retries */
}

static void scrub_step(void *arg)
{
    struct scrub *scrub = arg;
    const struct scrub_options *options = &scrub->options;
    struct snapshots *snapshots = options->snapshots;
    if (scrub->state != SCRUB_REPAIRING || options->group->is_stopping)
        return;
    const uint64_t index = scrub_repair_log(scrub);
    snapshot_intake_want(options->intake, 0);
    if (index != UINT64_MAX && scrub_has_damaged_map(scrub))
        scrub_repair_maps(scrub, index);
    if (scrub_note_maps(scrub) && !snapshots->check.is_wanted)
        snapshots_check_maps(snapshots);
    if (!snapshots->check.is_wanted && !scrub->run.log_is_damaged) {
        scrub_finish(scrub);
        return;
    }
    if (snapshots->check.failures >= SCRUB_TRIES)
        scrub_fail(scrub, "snapshots keep failing; see snapshot_not_made");
    loop_timer_set(options->loop, &scrub->step_timer,
                   clock_boot_ns() + (scrub->run.has_failed ? NS_PER_S : SCRUB_STEP_NS));
}

/* ---- reading ---- */

static void scrub_read_log(struct helper_job *job)
{
    wal_scrub_run(&((struct scrub *)job)->log);
}

static void scrub_on_read(struct helper_job *job)
{
    struct scrub *scrub = (struct scrub *)job;
    const struct snapshot_list *list = &scrub->options.snapshots->list;
    scrub->run.result.has_read_all = wal_scrub_end(&scrub->log, scrub->options.wal) == 0;
    scrub_note_log_repairs(scrub, scrub->log.rewritten);
    for (size_t i = 0; i < list->count; i++)
        scrub->run.result.has_read_all &= list->items[i]->trust != SNAPSHOT_UNVERIFIED;
    if (!scrub->run.result.has_read_all) /* its repairs may need that file, and wait for long */
        scrub_fail(scrub, scrub_result_failure(&scrub->run.result));
    scrub->state = SCRUB_REPAIRING;
    snapshots_check_maps(scrub->options.snapshots);
    scrub_step(scrub);
}

/* Clients read a map that is not trusted, so then the reading makes no pauses. */
static void scrub_begin(struct scrub *scrub, bool is_urgent)
{
    struct snapshots *snapshots = scrub->options.snapshots;
    LOG_INFO("scrub_begun");
    scrub->state = SCRUB_READING;
    scrub->is_due = false;
    scrub->run = (struct scrub_run){.begun_ns = clock_boot_ns(),
                                    .set_aside_count = snapshots->set_aside_count};
    (void)scrub_note_maps(scrub);
    for (size_t i = 0; i < snapshots->list.count; i++)
        snapshots_verify(snapshots, snapshots->list.items[i]->index, is_urgent);
    wal_scrub_begin(&scrub->log, scrub->options.wal);
    snapshots_read(snapshots, &scrub->job);
}

/* ---- calls of the replica ---- */

/* Maps are checked at a committed index. */
static bool scrub_can_begin(const struct scrub *scrub)
{
    return scrub->options.streams->commit_index > 0 && !scrub->options.group->is_sealed;
}

void scrub_turn(struct scrub *scrub)
{
    const bool is_urgent = scrub_note_maps(scrub);
    const bool is_stuck = scrub->state == SCRUB_REPAIRING && scrub->run.has_failed;
    const bool begins =
        scrub->state == SCRUB_IDLE ? scrub->is_due || is_urgent : scrub->is_due && is_stuck;
    if (begins && scrub_can_begin(scrub))
        scrub_begin(scrub, is_urgent);
}

void scrub_soon(struct scrub *scrub)
{
    scrub->is_due = true;
}

void scrub_request(struct scrub *scrub)
{
    if (scrub_can_begin(scrub)) {
        scrub->is_due = scrub->is_awaited = true;
        return;
    }
    LOG_WARN("scrub_failed", LOG_STR("reason", "this node has had no leader since its start"));
    process_send(scrub->options.process, PROC_CONTROL_SCRUB_FAILED);
}

/* Before the first scrub, the age of the log counts. So restarts never postpone one. */
void scrub_init(struct scrub *scrub, const struct scrub_options *options)
{
    char mark[PATH_JOIN_BYTES], identity[PATH_JOIN_BYTES];
    struct stat status = {0};
    *scrub = (struct scrub){.job = {.run = scrub_read_log, .done = scrub_on_read},
                            .options = *options,
                            .due_timer = {.fire = scrub_on_due, .arg = scrub},
                            .step_timer = {.fire = scrub_step, .arg = scrub}};
    path_join(mark, scrub->options.process->paths.log, SCRUB_MARK);
    path_join(identity, scrub->options.process->paths.log, "identity");
    if (stat(mark, &status) == 0)
        metric_set(&metrics->scrub_timestamp_seconds, (uint64_t)status.st_mtime);
    else
        (void)stat(identity, &status);
    scrub_schedule(scrub, (uint64_t)status.st_mtime);
}
