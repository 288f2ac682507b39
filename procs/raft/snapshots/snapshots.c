/* snapshots.c - keeps the list of snapshots, decides when one is due, and makes it. */
#include "procs/raft/snapshots/snapshots.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "procs/raft/space/disk_guard.h"
#include "shm/pages/metrics.h"

#define SNAPSHOTS_RESERVE_BYTES (8ull << 20) /* stays free even if space is short */
/* If space is short, the log may take 1/N of it between two snapshots. */
#define SNAPSHOTS_LOG_PART 4
#define SNAPSHOTS_WORTH_BYTES                                                                      \
    (2ull * WAL_SEGMENT_BYTES) /* verifying is not worth it for less log */
/* Replaying a record takes about as long as loading twice this much of a snapshot. */
#define SNAPSHOTS_RECORD_BYTES 512
/* An early snapshot needs snapshotLogSize / N records. The default's million replays in seconds. */
#define SNAPSHOTS_EARLY_FLOOR_PART 64
#define SNAPSHOTS_FULL_TRIES 4
#define SNAPSHOTS_VERIFY_SPEED (64u << 20) /* bytes a second, at least */
/* The pause between two snapshots on a nearly full disk. It doubles while they do not shrink. */
#define SNAPSHOTS_SHRINK_MIN_NS (4000000000ull)
#define SNAPSHOTS_SHRINK_MAX_NS (600000000000ull)

/* ---- the list ---- */

const struct snapshot *snapshots_newest(const struct snapshots *snapshots)
{
    return snapshots->list.count > 0 ? snapshots->list.items[0] : NULL;
}

uint64_t snapshots_age_ms(const struct snapshots *snapshots)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    uint64_t now_ms = clock_wall_ms();
    if (!newest)
        return UINT64_MAX;
    return now_ms > newest->since_ms ? now_ms - newest->since_ms : 0;
}

uint64_t snapshots_floor(const struct snapshots *snapshots)
{
    const struct snapshot_list *list = &snapshots->list;
    size_t at = snapshots->relies ? 0 : 1;
    return list->count > at ? list->items[at]->index : 0;
}

const struct snapshot *snapshots_leading_to(const struct snapshots *snapshots, uint64_t first_index)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    return newest && newest->index + 1 >= first_index ? newest : NULL;
}

static struct snapshot *snapshots_at(const struct snapshots *snapshots, uint64_t index)
{
    for (size_t i = 0; i < snapshots->list.count; i++)
        if (snapshots->list.items[i]->index == index)
            return snapshots->list.items[i];
    return NULL;
}

const struct snapshot *snapshots_find(const struct snapshots *snapshots, uint64_t index)
{
    return snapshots_at(snapshots, index);
}

/* ---- the helper's work ---- */

static void snapshots_give(struct snapshots *snapshots, struct snapshots_job *step,
                           void (*run)(struct helper_job *), void (*done)(struct helper_job *))
{
    step->job = (struct helper_job){.run = run, .done = done};
    step->snapshots = snapshots;
    step->folder = snapshots->options.folder;
    helper_give(snapshots->helper, &step->job);
}

static void snapshots_run_begin(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    if (step->reserve_bytes == 0)
        step->reserve_bytes = disk_guard_reserve(step->folder);
    step->error =
        snapshot_store_begin(step->folder, SNAPSHOT_MAKING, step->bytes, step->reserve_bytes);
}

static void snapshots_run_finish(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    step->error = snapshot_store_finish(step->folder, SNAPSHOT_MAKING, step->snapshot);
}

static void snapshots_run_forget(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    step->error = snapshot_store_delete(step->folder, SNAPSHOT_MAKING);
}

static void snapshots_run_remove(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    if (step->index != 0 && snapshot_store_remove(step->folder, step->index) == 0)
        LOG_INFO("snapshot_removed", LOG_U64("index", step->index));
    if (step->removes_damaged)
        (void)snapshot_store_remove_damaged(step->folder);
}

static void snapshots_run_retire(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    if (snapshot_store_retire(step->folder, step->index) == 0)
        LOG_INFO("snapshot_removed", LOG_U64("index", step->index));
}

static void snapshots_run_free(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    if (step->is_urgent)
        (void)snapshot_store_delete(step->folder, SNAPSHOT_REMOVED);
    else
        duty_cycle_sleep(duty_cycle_free_pause_ns(SNAPSHOT_FREE_BYTES));
    step->has_more = !step->is_urgent && snapshot_store_free_some(step->folder);
}

static void snapshots_run_damaged(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    (void)snapshot_store_set_damaged(step->folder, step->index, step->is_wrong);
}

static struct snapshots_job *snapshots_new_job(struct snapshots *snapshots)
{
    struct snapshots_job *step = mem_alloc(sizeof(*step));
    LIST_INSERT_HEAD(&snapshots->removals, step, link);
    return step;
}

static void snapshots_free_job(struct helper_job *job)
{
    LIST_REMOVE((struct snapshots_job *)job, link);
    free(job);
}

/* ---- removing snapshots ---- */

static void snapshots_take_out(struct snapshots *snapshots, size_t at)
{
    struct snapshot_list *list = &snapshots->list;
    free(list->items[at]);
    list->count--;
    memmove(list->items + at, list->items + at + 1, (list->count - at) * sizeof(list->items[0]));
}

static void snapshots_remove(struct snapshots *snapshots, uint64_t index)
{
    struct snapshots_job *step = snapshots_new_job(snapshots);
    step->index = index;
    snapshots_give(snapshots, step, snapshots_run_remove, snapshots_free_job);
}

static void snapshots_remove_last(struct snapshots *snapshots)
{
    struct snapshot_list *list = &snapshots->list;
    snapshots_remove(snapshots, list->items[list->count - 1]->index);
    snapshots_take_out(snapshots, list->count - 1);
}

/* Each step is a job of its own, so that the next snapshot does not wait for all of them. */
static void snapshots_continue_freeing(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    struct snapshots *snapshots = step->snapshots;
    snapshots->freeing.is_running = step->has_more;
    step->is_urgent = snapshots->freeing.is_urgent;
    if (step->has_more)
        snapshots_give(snapshots, step, snapshots_run_free, snapshots_continue_freeing);
}

static void snapshots_on_retired(struct helper_job *job)
{
    struct snapshots *snapshots = ((struct snapshots_job *)job)->snapshots;
    snapshots_free_job(job);
    if (snapshots->freeing.is_running)
        return;
    snapshots->freeing.step = (struct snapshots_job){.snapshots = snapshots, .has_more = true};
    snapshots_continue_freeing(&snapshots->freeing.step.job);
}

/* Like snapshots_remove_last, but gradually while the disk has space. */
static void snapshots_retire_last(struct snapshots *snapshots)
{
    const struct snapshot *last = snapshots->list.items[snapshots->list.count - 1];
    if (snapshots->freeing.is_urgent || snapshot_bytes(last) <= SNAPSHOT_FREE_BYTES) {
        snapshots_remove_last(snapshots);
        return;
    }
    struct snapshots_job *step = snapshots_new_job(snapshots);
    step->index = last->index;
    snapshots_give(snapshots, step, snapshots_run_retire, snapshots_on_retired);
    snapshots_take_out(snapshots, snapshots->list.count - 1);
}

/* Once there are enough newer snapshots, damaged ones are not needed any more. */
static void snapshots_keep_few(struct snapshots *snapshots)
{
    struct snapshot_list *list = &snapshots->list;
    while (list->count > SNAPSHOT_KEEP)
        snapshots_retire_last(snapshots);
    if (list->count < SNAPSHOT_KEEP || list->damaged == 0)
        return;
    struct snapshots_job *step = snapshots_new_job(snapshots);
    step->removes_damaged = true;
    list->damaged = 0;
    list->has_unreadable = false;
    snapshots_give(snapshots, step, snapshots_run_remove, snapshots_free_job);
}

void snapshots_remove_below(struct snapshots *snapshots, uint64_t index)
{
    struct snapshot_list *list = &snapshots->list;
    while (list->count > 0 && list->items[list->count - 1]->index < index)
        snapshots_remove_last(snapshots);
}

static void snapshots_set_aside(struct snapshots *snapshots, uint64_t index, bool is_wrong)
{
    struct snapshot_list *list = &snapshots->list;
    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i]->index != index)
            continue;
        struct snapshots_job *step = snapshots_new_job(snapshots);
        step->index = index;
        step->is_wrong = is_wrong;
        snapshots_take_out(snapshots, i);
        list->damaged++;
        snapshots->set_aside_count++;
        snapshots->is_wanted = true;
        snapshots_give(snapshots, step, snapshots_run_damaged, snapshots_free_job);
        return;
    }
}

void snapshots_set_damaged(struct snapshots *snapshots, uint64_t index)
{
    snapshots_set_aside(snapshots, index, false);
}

void snapshots_distrust(struct snapshots *snapshots)
{
    while (snapshots->list.count > 0)
        snapshots_set_aside(snapshots, snapshots->list.items[0]->index, true);
    snapshots_drop(snapshots);
    if (snapshots->options.hooks.distrusted)
        snapshots->options.hooks.distrusted(snapshots->options.hooks.arg);
}

void snapshots_give_up_one(struct snapshots *snapshots, uint64_t index)
{
    for (size_t i = 0; i < snapshots->list.count; i++) {
        if (snapshots->list.items[i]->index != index)
            continue;
        snapshots_remove(snapshots, index);
        snapshots_take_out(snapshots, i);
        return;
    }
}

bool snapshots_add(struct snapshots *snapshots, struct snapshot *snapshot)
{
    struct snapshot_list *list = &snapshots->list;
    uint64_t index = snapshot->index;
    size_t at = list->count++;
    list->items = mem_resize(list->items, list->count * sizeof(list->items[0]));
    for (; at > 0 && list->items[at - 1]->index < snapshot->index; at--)
        list->items[at] = list->items[at - 1];
    list->items[at] = snapshot;
    snapshot->since_ms = clock_wall_ms();
    snapshots->relies = false;
    snapshots->full_tries = 0;
    snapshots->aside_bytes = 0;
    snapshots_keep_few(snapshots);
    return snapshots_find(snapshots, index) != NULL;
}

/* ---- space ---- */

/* There was no space for a snapshot. If nothing else helps, deletes may use the space that was set
 * aside, because they make the data smaller. */
static void snapshots_note_full(struct snapshots *snapshots)
{
    if (++snapshots->full_tries > SNAPSHOTS_FULL_TRIES)
        snapshots->aside_bytes = 0;
}

static uint64_t snapshots_still_needed(uint64_t bytes, uint64_t taken)
{
    return bytes > taken ? bytes - taken : 0;
}

bool snapshots_lack_space(const struct snapshots *snapshots)
{
    return snapshots->full_tries > 1; /* the first failure only drops the older one */
}

/* The next snapshot will hardly be larger than the newest one, which stays until then. */
struct disk_needs snapshots_needs(const struct snapshots *snapshots)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    uint64_t next = snapshots->relies && newest ? snapshot_bytes(newest) : 0, taken = 0;
    if (next > 0 && snapshots->state == SNAPSHOTS_COPYING)
        taken = snapshot_store_taken(snapshots->options.folder, SNAPSHOT_MAKING);
    return (struct disk_needs){.aside_bytes = snapshots_still_needed(snapshots->aside_bytes, taken),
                               .next_bytes = snapshots_still_needed(next, taken),
                               .lacks_snapshot = snapshots_lack_space(snapshots)};
}

/* ---- snapshots after deletes, which may shrink the data ---- */

static void snapshots_watch_space(struct snapshots *snapshots, const struct snapshots_space *space)
{
    if (space->free_bytes == UINT64_MAX) {
        loop_timer_clear(snapshots->loop, &snapshots->shrink.timer);
        snapshots->shrink.is_due = false;
        snapshots->shrink.wait_ns = SNAPSHOTS_SHRINK_MIN_NS;
    } else if (snapshots->shrink.timer.due_ns == 0 && !snapshots->shrink.is_due) {
        loop_timer_set(snapshots->loop, &snapshots->shrink.timer,
                       loop_now_ns(snapshots->loop) + snapshots->shrink.wait_ns);
    }
}

static void snapshots_on_shrink_timer(void *arg)
{
    struct snapshots *snapshots = arg;
    snapshots->shrink.is_due = true;
    loop_run_again(snapshots->loop);
}

/* This snapshot is about to become the newest. The next may come soon if it has become smaller. */
static void snapshots_note_made(struct snapshots *snapshots, const struct snapshot *made)
{
    const struct snapshot *before = snapshots_newest(snapshots);
    bool is_smaller = before && snapshot_bytes(made) < snapshot_bytes(before) / 16 * 15;
    uint64_t wait_ns = is_smaller ? SNAPSHOTS_SHRINK_MIN_NS : snapshots->shrink.wait_ns * 2;
    snapshots->shrink.wait_ns =
        wait_ns < SNAPSHOTS_SHRINK_MAX_NS ? wait_ns : SNAPSHOTS_SHRINK_MAX_NS;
    snapshots->shrink.is_due = false;
}

/* ---- making one ---- */

static void snapshots_set_retry(struct snapshots *snapshots)
{
    uint64_t wait_ns = snapshots->retry_wait_ns * 2;
    uint64_t max_ns = snapshots->full_tries > 0 ? SNAPSHOTS_RETRY_FULL_NS : SNAPSHOTS_RETRY_MAX_NS;
    if (wait_ns < SNAPSHOTS_RETRY_MIN_NS)
        wait_ns = SNAPSHOTS_RETRY_MIN_NS;
    if (wait_ns > max_ns)
        wait_ns = max_ns;
    snapshots->retry_wait_ns = wait_ns;
    loop_timer_set(snapshots->loop, &snapshots->retry, loop_now_ns(snapshots->loop) + wait_ns);
}

/* The folder of an unfinished snapshot has been removed. */
static void snapshots_on_forgotten(struct helper_job *job)
{
    struct snapshots *snapshots = ((struct snapshots_job *)job)->snapshots;
    snapshots->state = SNAPSHOTS_IDLE;
}

static void snapshots_forget(struct snapshots *snapshots)
{
    free(snapshots->making);
    snapshots->making = NULL;
    worker_streams_end_snapshot(snapshots->streams);
    snapshots->state = SNAPSHOTS_FINISHING;
    snapshots_give(snapshots, &snapshots->step, snapshots_run_forget, snapshots_on_forgotten);
}

static void snapshots_note_success(struct snapshots *snapshots)
{
    snapshots->retry_wait_ns = 0;
    if (snapshots->check.is_running)
        snapshots->check.is_wanted = false;
}

/* Removes the unfinished files. Another attempt follows later. */
static void snapshots_give_up(struct snapshots *snapshots, int error)
{
    bool is_news = error != E_STORAGE_FULL || !snapshots_lack_space(snapshots);
    if (error == E_STORAGE_FULL && !snapshots->check.is_optional)
        snapshots_note_full(snapshots);
    if (snapshots->state != SNAPSHOTS_PREPARING || !snapshots->is_dropped)
        metric_add(&metrics->snapshot_failures_total, 1);
    if (!snapshots->is_dropped && is_news)
        LOG_WARN("snapshot_not_made", LOG_STR("error", error_text(error)),
                 LOG_U64("index", snapshots->making ? snapshots->making->index : 0));
    snapshots->check.failures++;
    snapshots_set_retry(snapshots);
    snapshots_forget(snapshots);
}

static void snapshots_on_finished(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    struct snapshots *snapshots = step->snapshots;
    FAILPOINT("snapshot_finished");
    if (step->error != 0) {
        snapshots_give_up(snapshots, step->error);
        return;
    }
    struct snapshot *made = snapshots->making;
    if (snapshots->is_dropped) { /* it was dropped while it was being finished */
        snapshots_remove(snapshots, made->index);
        snapshots_give_up(snapshots, E_CLOSED);
        return;
    }
    LOG_INFO("snapshot_made", LOG_U64("index", made->index), LOG_U64("term", made->term),
             LOG_U64("bytes", snapshot_bytes(made)));
    snapshots->making = NULL;
    snapshots->state = SNAPSHOTS_IDLE;
    snapshots_note_success(snapshots);
    snapshots->grown.bytes -= snapshots->saved.bytes;
    snapshots->grown.records -= snapshots->saved.records;
    snapshots->is_wanted = false;
    snapshots_note_made(snapshots, made);
    (void)snapshots_add(snapshots, made);
    snapshots->options.hooks.made(snapshots->options.hooks.arg);
}

void snapshots_on_part(struct snapshots *snapshots, enum proc worker,
                       const struct msg_snapshot_made *made)
{
    if (snapshots->state != SNAPSHOTS_COPYING)
        return;
    if (made->error != 0) {
        snapshots_give_up(snapshots, (int)made->error);
        return;
    }
    struct snapshot_part *part = &snapshots->making->parts[PROC_WORKER_SLOT(worker)];
    part->bytes = made->bytes;
    part->state_hash = made->state_hash;
    memcpy(part->sum, made->sum.data, sizeof(part->sum));
    if (--snapshots->missing > 0)
        return;
    if (snapshots->check.only_reads) {
        snapshots_note_success(snapshots);
        snapshots_forget(snapshots);
        return;
    }
    FAILPOINT("snapshot_parts_made");
    worker_streams_end_snapshot(snapshots->streams);
    snapshots->state = SNAPSHOTS_FINISHING;
    snapshots->step.snapshot = snapshots->making;
    snapshots_give(snapshots, &snapshots->step, snapshots_run_finish, snapshots_on_finished);
}

static bool snapshots_ask_workers(struct snapshots *snapshots, uint64_t reserve_bytes)
{
    struct worker_streams_snapshot asked = {.index = snapshots->making->index,
                                            .reserve_bytes = reserve_bytes};
    for (unsigned part = 0; part < PROC_WORKER_COUNT; part++) {
        snapshot_part_path(snapshots->part_paths[part], snapshots->options.folder, SNAPSHOT_MAKING,
                           0, SNAPSHOT_PROC(part));
        asked.paths[part] = snapshots->check.only_reads ? "" : snapshots->part_paths[part];
    }
    return worker_streams_begin_snapshot(snapshots->streams, &asked);
}

static bool snapshots_are_behind(const struct snapshots *snapshots)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    return !newest || newest->index < snapshots->streams->commit_index;
}

static void snapshots_on_prepared(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    struct snapshots *snapshots = step->snapshots;
    const struct snapshots_hooks *hooks = &snapshots->options.hooks;
    snapshots->check.only_reads =
        snapshots->check.is_optional &&
        (step->error != 0 || snapshots->check.failures > 0 || !snapshots_are_behind(snapshots));
    if (snapshots->check.only_reads)
        step->error = 0;
    if (step->error == E_STORAGE_FULL && snapshots->full_tries == 0) {
        snapshots_note_full(snapshots);
        snapshots->state = SNAPSHOTS_IDLE;
        loop_run_again(snapshots->loop);
        return;
    }
    if (step->error != 0 || snapshots->is_dropped) {
        snapshots_give_up(snapshots, step->error);
        return;
    }
    struct snapshot *making = snapshots->making = mem_alloc(sizeof(*making));
    making->index = snapshots->streams->commit_index;
    if ((!snapshots->check.only_reads && !hooks->begin(hooks->arg, making)) ||
        !snapshots_ask_workers(snapshots, step->reserve_bytes)) {
        snapshots->is_dropped = true; /* not worth a log line: a worker is down */
        snapshots_give_up(snapshots, E_BUSY);
        return;
    }
    /* Do not log what may only be a retry. */
    if (!snapshots->check.only_reads && !snapshots_lack_space(snapshots))
        LOG_INFO("snapshot_begun", LOG_U64("index", making->index), LOG_U64("term", making->term));
    snapshots->saved = snapshots->grown;
    snapshots->missing = PROC_WORKER_COUNT;
    snapshots->state = SNAPSHOTS_COPYING;
}

enum snapshots_cause { SNAPSHOTS_DUE, SNAPSHOTS_EARLY, SNAPSHOTS_FOR_CHECK };

static void snapshots_begin(struct snapshots *snapshots, enum snapshots_cause cause)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    struct snapshots_job *step = &snapshots->step;
    snapshots->is_dropped = false;
    snapshots->state = SNAPSHOTS_PREPARING;
    snapshots->check.is_running = snapshots->check.is_wanted;
    snapshots->check.is_optional = cause == SNAPSHOTS_FOR_CHECK;
    snapshots->is_early = cause == SNAPSHOTS_EARLY;
    /* Deletes may have made the data smaller. So if space is short, only the workers check whether
     * their part fits. */
    step->bytes = newest && snapshots->full_tries == 0 ? snapshot_bytes(newest) : 0;
    step->reserve_bytes = snapshots->full_tries > 0 ? SNAPSHOTS_RESERVE_BYTES : 0;
    snapshots_give(snapshots, step, snapshots_run_begin, snapshots_on_prepared);
}

void snapshots_drop(struct snapshots *snapshots)
{
    if (snapshots->state == SNAPSHOTS_IDLE || snapshots->is_dropped)
        return;
    snapshots->is_dropped = true;
    if (snapshots->state == SNAPSHOTS_COPYING)
        snapshots_give_up(snapshots, E_CLOSED);
}

void snapshots_want(struct snapshots *snapshots)
{
    snapshots->is_wanted = true;
    loop_run_again(snapshots->loop);
}

void snapshots_check_maps(struct snapshots *snapshots)
{
    snapshots->check.is_wanted = true;
    snapshots->check.is_running = false;
    snapshots->check.failures = 0;
    loop_run_again(snapshots->loop);
}

void snapshots_note_log(struct snapshots *snapshots, const struct wal_entry *entry)
{
    const struct replay_cost cost = replay_cost_of(entry);
    snapshots->grown.bytes += cost.bytes;
    snapshots->grown.records += cost.records;
}

/* ---- verifying ---- */

void snapshots_read(struct snapshots *snapshots, struct helper_job *job)
{
    if (!snapshots->reader)
        snapshots->reader = helper_new(snapshots->loop);
    helper_give(snapshots->reader, job);
}

/* A gateway waits for its backup as long as the metric grows. */
static void snapshots_on_progress(void *arg)
{
    struct snapshots_job *step = arg;
    metric_add(&metrics->snapshot_progress_bytes_total, SNAPSHOT_READ_BYTES);
    if (!step->is_urgent)
        duty_cycle_end_step(&step->cycle, SNAPSHOT_READ_BYTES);
}

static void snapshots_run_verify(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    const struct snapshot_reading reading = {.folder = step->folder,
                                             .log_folder = step->log_folder,
                                             .progress = snapshots_on_progress,
                                             .arg = step};
    duty_cycle_init(&step->cycle, SNAPSHOTS_VERIFY_SPEED);
    step->error = snapshot_store_verify(&reading, step->index, &step->is_unreadable);
    duty_cycle_yield_disk(false);
}

static void snapshots_on_verified(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    struct snapshots *snapshots = step->snapshots;
    struct snapshot *snapshot = snapshots_at(snapshots, step->index);
    /* The snapshot may have been removed meanwhile. */
    if (snapshot && snapshot->trust == SNAPSHOT_VERIFYING) {
        snapshot->trust = step->error == 0 ? SNAPSHOT_TRUSTED : SNAPSHOT_UNVERIFIED;
        snapshots->is_wanted |= step->error != 0;
        snapshots->list.has_unreadable |= step->error == E_CORRUPT && step->is_unreadable;
        if (step->error == E_CORRUPT)
            snapshots_set_damaged(snapshots, step->index);
    }
    free(step);
    snapshots->options.hooks.verified(snapshots->options.hooks.arg);
}

void snapshots_verify(struct snapshots *snapshots, uint64_t index, bool is_urgent)
{
    struct snapshot *snapshot = snapshots_at(snapshots, index);
    if (!snapshot || snapshot->trust == SNAPSHOT_VERIFYING)
        return;
    snapshot->trust = SNAPSHOT_VERIFYING;
    struct snapshots_job *step = mem_alloc(sizeof(*step));
    *step =
        (struct snapshots_job){.job = {.run = snapshots_run_verify, .done = snapshots_on_verified},
                               .snapshots = snapshots,
                               .folder = snapshots->options.folder,
                               .log_folder = snapshots->options.log_folder,
                               .index = index,
                               .is_urgent = is_urgent};
    snapshots_read(snapshots, &step->job);
}

/* ---- relying on the newest one ---- */

static void snapshots_run_verify_newest(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    const struct snapshot_reading reading = {.folder = step->folder}; /* a stop waits for this */
    step->error = snapshot_store_verify(&reading, step->index, NULL);
}

/* The next snapshot will hardly be larger than the newest one. */
static void snapshots_rely(struct snapshots *snapshots)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    if (snapshots->list.count > 1)
        snapshots->aside_bytes = snapshot_bytes(newest);
    while (snapshots->list.count > 1)
        snapshots_retire_last(snapshots);
    snapshots->relies = true;
    LOG_INFO("snapshot_relied_on", LOG_U64("index", newest->index));
    snapshots->options.hooks.relied(snapshots->options.hooks.arg);
}

static void snapshots_on_newest_verified(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    struct snapshots *snapshots = step->snapshots;
    const struct snapshot *newest = snapshots_newest(snapshots);
    uint64_t index = step->index;
    snapshots->state = SNAPSHOTS_IDLE;
    if (step->error == E_CORRUPT) {
        snapshots_set_damaged(snapshots, index);
    } else if (step->error != 0) {
        snapshots_verify(snapshots, index, true); /* finds out whether the error lasts */
        snapshots_set_retry(snapshots);
    } else if (newest && newest->index == index) {
        snapshots_rely(snapshots);
    }
    loop_run_again(snapshots->loop);
}

static void snapshots_verify_newest(struct snapshots *snapshots)
{
    snapshots->state = SNAPSHOTS_VERIFYING;
    snapshots->step.index = snapshots_newest(snapshots)->index;
    snapshots_give(snapshots, &snapshots->step, snapshots_run_verify_newest,
                   snapshots_on_newest_verified);
}

/* ---- when one is due ---- */

uint64_t snapshots_period_bytes(const struct snapshots *snapshots)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    uint64_t half = newest ? snapshot_bytes(newest) / 2 : 0;
    return half > snapshots->options.log_bytes ? half : snapshots->options.log_bytes;
}

uint64_t snapshots_log_to_keep(const struct snapshots *snapshots)
{
    return snapshots->is_early && !snapshots->relies ? snapshots_period_bytes(snapshots) : 0;
}

/* Whether much of the snapshot's data has been deleted since it was made. */
static bool snapshots_is_outdated(const struct snapshots *snapshots,
                                  const struct snapshot *snapshot,
                                  const struct snapshots_space *space)
{
    return space->data_bytes > 0 &&
           snapshot_bytes(snapshot) > space->data_bytes / 4 * 5 + snapshots->options.log_bytes / 2;
}

static bool snapshots_only_oldest_is_outdated(const struct snapshots *snapshots,
                                              const struct snapshots_space *space)
{
    const struct snapshot_list *list = &snapshots->list;
    return list->count > 1 &&
           snapshots_is_outdated(snapshots, list->items[list->count - 1], space) &&
           !snapshots_is_outdated(snapshots, list->items[0], space);
}

/* The node has to rely on the newest snapshot in three cases: the next one needs space, the log has
 * to be cut although the cluster accepts nothing that a new snapshot could include, or the space of
 * deleted data is needed. */
static bool snapshots_must_rely(const struct snapshots *snapshots,
                                const struct snapshots_space *space)
{
    bool is_needed = snapshots->full_tries > 0 || space->is_full;
    bool frees_log = space->free_bytes != UINT64_MAX &&
                     space->log_bytes >= snapshots->grown.bytes + SNAPSHOTS_WORTH_BYTES;
    return snapshots->list.count > 0 && !snapshots->relies &&
           (is_needed || frees_log || snapshots_only_oldest_is_outdated(snapshots, space));
}

/* The newest may be larger than the data is now. */
static uint64_t snapshots_current_period_bytes(const struct snapshots *snapshots,
                                               const struct snapshots_space *space)
{
    uint64_t period = snapshots_period_bytes(snapshots), least = snapshots->options.log_bytes;
    uint64_t half = space->data_bytes / 2 > least ? space->data_bytes / 2 : least;
    return space->data_bytes > 0 && half < period ? half : period;
}

/* When there is space again, a second snapshot is made at once. */
static bool snapshots_is_due(const struct snapshots *snapshots, const struct snapshots_space *space)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    uint64_t period = snapshots_current_period_bytes(snapshots, space);
    bool is_alone = snapshots->relies && space->free_bytes == UINT64_MAX;
    if (period > space->free_bytes / SNAPSHOTS_LOG_PART)
        period = space->free_bytes / SNAPSHOTS_LOG_PART;
    return snapshots_are_behind(snapshots) &&
           (snapshots->is_wanted || is_alone || space->is_full || snapshots->shrink.is_due ||
            snapshots->grown.bytes >= period ||
            (newest && snapshots_is_outdated(snapshots, newest, space)));
}

static bool snapshots_early_is_due(const struct snapshots *snapshots,
                                   const struct snapshots_space *space)
{
    return snapshots_are_behind(snapshots) &&
           snapshots->grown.bytes >= snapshots->options.log_bytes &&
           snapshots->grown.records >= snapshots->options.log_bytes / SNAPSHOTS_EARLY_FLOOR_PART &&
           snapshots->grown.records * SNAPSHOTS_RECORD_BYTES >=
               snapshots_current_period_bytes(snapshots, space);
}

void snapshots_consider(struct snapshots *snapshots, const struct snapshots_space *space)
{
    snapshots->freeing.is_urgent = space->free_bytes != UINT64_MAX || snapshots->full_tries > 0;
    snapshots_watch_space(snapshots, space);
    if (snapshots->state != SNAPSHOTS_IDLE || snapshots->retry.due_ns != 0)
        return;
    if (snapshots_must_rely(snapshots, space))
        snapshots_verify_newest(snapshots);
    else if (snapshots_is_due(snapshots, space))
        snapshots_begin(snapshots, SNAPSHOTS_DUE);
    else if (snapshots_early_is_due(snapshots, space))
        snapshots_begin(snapshots, SNAPSHOTS_EARLY);
    else if (snapshots->check.is_wanted && snapshots->streams->is_ok &&
             snapshots->streams->commit_index > 0)
        snapshots_begin(snapshots, SNAPSHOTS_FOR_CHECK);
    else if (space->is_full)
        snapshots->aside_bytes = 0; /* a new snapshot cannot help, but deletes can */
}

/* ---- lifecycle ---- */

static void snapshots_on_retry(void *arg)
{
    struct snapshots *snapshots = arg;
    loop_run_again(snapshots->loop); /* the end of the turn decides */
}

void snapshots_init(struct snapshots *snapshots, const struct snapshots_options *options,
                    const struct snapshot_list *list)
{
    *snapshots = (struct snapshots){.options = *options, .list = *list};
    snapshots->is_wanted = list->damaged > 0 && list->count < SNAPSHOT_KEEP;
}

void snapshots_start(struct snapshots *snapshots, struct loop *loop, struct worker_streams *streams)
{
    snapshots->loop = loop;
    snapshots->streams = streams;
    snapshots->helper = helper_new(loop);
    snapshots->retry = (struct loop_timer){.fire = snapshots_on_retry, .arg = snapshots};
    snapshots->shrink.wait_ns = SNAPSHOTS_SHRINK_MIN_NS;
    snapshots->shrink.timer =
        (struct loop_timer){.fire = snapshots_on_shrink_timer, .arg = snapshots};
    snapshots_keep_few(snapshots);
}

void snapshots_close(struct snapshots *snapshots)
{
    loop_timer_clear(snapshots->loop, &snapshots->retry);
    helper_free(&snapshots->helper);
    while (!LIST_EMPTY(&snapshots->removals)) // NOLINTNEXTLINE(clang-analyzer-unix.Malloc): unlinks
        snapshots_free_job(&LIST_FIRST(&snapshots->removals)->job);
    (void)snapshot_store_delete(snapshots->options.folder, SNAPSHOT_REMOVED);
    free(snapshots->making);
    loop_timer_clear(snapshots->loop, &snapshots->shrink.timer);
    snapshot_list_fini(&snapshots->list);
}
