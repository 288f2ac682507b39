/* history.c - runs the jobs of the history, and reports their results. */
#include "procs/raft/history/history.h"

#include <errno.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/config/node_paths.h"
#include "base/error.h"
#include "base/log.h"
#include "shm/pages/metrics.h"

#define HISTORY_UPDATE_NS NS_PER_S
/* After a drop for a cause that may last, such as a program that fills the disk. */
#define HISTORY_PAUSE_NS (10 * NS_PER_S)
#define HISTORY_SHORT_LOG_NS (600 * NS_PER_S)

static void history_log_drop(enum history_drop drop, const char *folder, int cause)
{
    static const char *const reasons[] = {
        [HISTORY_DROP_OFF] = "off",         [HISTORY_DROP_SPACE] = "space",
        [HISTORY_DROP_LINK] = "link",       [HISTORY_DROP_GAP] = "gap",
        [HISTORY_DROP_DAMAGED] = "damaged", [HISTORY_DROP_STATE] = "state",
        [HISTORY_DROP_REJOIN] = "rejoin"};
    const struct log_field reason = LOG_STR("reason", reasons[drop]),
                           where = LOG_STR("folder", folder);
    if (drop == HISTORY_DROP_LINK)
        LOG_WARN("history_dropped", reason, where, LOG_ERRNO(cause));
    else
        LOG_AT(drop == HISTORY_DROP_OFF ? LOG_LEVEL_INFO : LOG_LEVEL_WARN, "history_dropped",
               reason, where);
}

void history_remove(const struct node_paths *paths)
{
    struct history_store store;
    history_store_init(&store, paths);
    if (history_store_drop(&store) != E_NOT_FOUND)
        history_log_drop(HISTORY_DROP_REJOIN, store.folder, 0);
    (void)history_store_free(&store, true);
}

/* ---- in the helper's thread ---- */

static void history_update(struct history_job *job)
{
    struct history_store *store = &job->history->store;
    if (!history_policy_has_space(&job->facts) && access(store->folder, F_OK) != 0)
        return;
    const int error = history_store_update(store, &job->live, job->facts, job->now_ms);
    job->cause = errno;
    job->is_kept = error == 0;
    if (error == E_TRUNCATED)
        job->drop = HISTORY_DROP_GAP;
    else if (error != 0)
        job->drop = error == E_CORRUPT ? HISTORY_DROP_DAMAGED : HISTORY_DROP_LINK;
}

static void history_run(struct helper_job *base)
{
    struct history_job *job = (struct history_job *)base;
    struct history_store *store = &job->history->store;
    job->facts.reserve_bytes = disk_guard_reserve(store->paths->log);
    if (path_space(store->paths->log, &job->facts.free_bytes, NULL) != 0)
        job->facts.free_bytes = PATH_UNLIMITED; /* an error proves no lack of space */
    const bool is_urgent = job->drop == HISTORY_DROP_SPACE || history_policy_is_urgent(&job->facts);
    if (is_urgent && job->drop == HISTORY_DROP_NONE)
        job->drop = HISTORY_DROP_SPACE;
    if (job->updates && job->drop == HISTORY_DROP_NONE)
        history_update(job);
    if (job->drop != HISTORY_DROP_NONE)
        job->has_dropped = history_store_drop(store) != E_NOT_FOUND;
    job->has_more = history_store_free(store, is_urgent) || store->has_garbage;
}

/* ---- in the loop's thread ---- */

static uint64_t history_now_ms(const struct history *history)
{
    const struct board *board = history->options.board;
    return board_has_cluster_time(board) ? board_cluster_time_ms(board) : 0;
}

uint64_t history_seconds(const struct history *history)
{
    const uint64_t now_ms = history_now_ms(history);
    if (history->oldest_ms == 0 || now_ms == 0)
        return UINT64_MAX;
    return now_ms > history->oldest_ms ? (now_ms - history->oldest_ms) / 1000 : 0;
}

/* A trim is judged when cluster time is known. */
static void history_report_short(struct history *history, bool is_missing)
{
    const uint64_t seconds = history_seconds(history);
    const uint64_t wanted_seconds = history->options.max_age_ms / 1000;
    const char *bound = history->store.trimmed_for;
    history->is_short |= is_missing;
    if (seconds != UINT64_MAX) {
        history->store.trimmed_for = NULL;
        history->is_short = (history->is_short || bound) && seconds < wanted_seconds;
        if (history->is_short && bound &&
            log_limit_allows(&history->short_log_limit, loop_now_ns(history->options.loop),
                             HISTORY_SHORT_LOG_NS))
            LOG_WARN("history_short", LOG_STR("reason", bound), LOG_U64("seconds", seconds),
                     LOG_U64("wanted_seconds", wanted_seconds));
    }
    metric_set(&metrics->history_short, history->is_short);
}

static void history_report(struct history *history)
{
    const struct history_job *job = &history->job;
    const char *folder = history->store.folder;
    if (job->has_dropped && job->drop != history->logged_drop) {
        history_log_drop(job->drop, folder, job->cause);
        history->logged_drop = job->drop;
    }
    const bool waits = job->updates && !job->is_kept &&
                       (job->drop == HISTORY_DROP_NONE || job->drop == HISTORY_DROP_SPACE);
    if (waits && !history->is_wait_logged)
        LOG_WARN("history_waits_for_room", LOG_STR("folder", folder),
                 LOG_U64("free_bytes", job->facts.free_bytes));
    history->is_wait_logged |= waits;
    if (history->oldest_ms == 0 && history->store.oldest_ms != 0) {
        LOG_INFO("history_kept", LOG_U64("index", history_whole_after(&history->store.list, 0)));
        history->logged_drop = HISTORY_DROP_NONE;
        history->is_wait_logged = false;
    }
    history->oldest_ms = history->store.oldest_ms;
    const uint64_t seconds = history_seconds(history);
    metric_set(&metrics->history_seconds, seconds != UINT64_MAX ? seconds : 0);
    metric_set(&metrics->history_bytes, history->store.bytes);
    history_report_short(history, waits || (job->has_dropped && history->options.max_age_ms > 0));
}

static void history_wake(struct history *history, uint64_t pause_ns)
{
    struct loop *loop = history->options.loop;
    loop_timer_set(loop, &history->timer, loop_now_ns(loop) + pause_ns);
}

static void history_on_done(struct helper_job *base)
{
    const struct history_job *job = (struct history_job *)base;
    struct history *history = job->history;
    history->is_running = false;
    history->takes_space = job->is_kept || job->has_more;
    history_report(history);
    if (job->has_dropped && (job->drop == HISTORY_DROP_SPACE || job->drop == HISTORY_DROP_LINK))
        history->resume_ns = loop_now_ns(history->options.loop) + HISTORY_PAUSE_NS;
    if (job->is_kept && !snapshots_newest(history->options.snapshots))
        snapshots_want(history->options.snapshots);
    if (job->has_more || history->wants_whole || history->wanted_drop != HISTORY_DROP_NONE)
        history_wake(history, 0);
    else if (history->options.max_age_ms > 0)
        history_wake(history, HISTORY_UPDATE_NS);
    loop_run_again(history->options.loop); /* a snapshot may have waited for the space */
}

static struct history_live history_read_live(const struct snapshot_list *list)
{
    struct history_live live = {0};
    for (size_t i = list->count < SNAPSHOT_KEEP ? list->count : SNAPSHOT_KEEP; i > 0; i--) {
        live.indexes[live.count++] = list->items[i - 1]->index;
        live.stamp_ms = list->items[i - 1]->stamp_ms;
    }
    return live;
}

/* The history may share the files of a damaged snapshot. So it keeps the newest that is left, and
 * the next that the node makes. */
static void history_note_damaged_snapshots(struct history *history)
{
    const uint64_t count = history->options.snapshots->set_aside_count;
    if (count != history->set_aside_count)
        history->wants_whole = history->awaits_replacement = true;
    history->set_aside_count = count;
}

static void history_on_timer(void *arg)
{
    struct history *history = arg;
    const struct history_options *options = &history->options;
    if (history->is_running)
        return;
    history->job = (struct history_job){
        .job = {.run = history_run, .done = history_on_done},
        .history = history,
        .drop = history->wanted_drop,
        .updates = options->max_age_ms > 0 && loop_now_ns(options->loop) >= history->resume_ns,
        .live = history_read_live(&options->snapshots->list),
        .facts = {.max_age_ms = options->max_age_ms, .max_bytes = options->max_bytes},
        .now_ms = history_now_ms(history),
        .cause = history->link_cause};
    history_note_damaged_snapshots(history);
    history->job.live.follows_damage = history->wants_whole;
    history->wants_whole = false;
    options->read_needs(options->arg, &history->job.facts);
    history->frees_space = history->wanted_drop == HISTORY_DROP_SPACE;
    history->wanted_drop = HISTORY_DROP_NONE;
    history->is_running = true;
    atomic_store(&history->store.hurries, false);
    helper_give(history->helper, &history->job.job);
}

/* ---- events ---- */

static void history_drop(struct history *history, enum history_drop drop)
{
    if (!history->helper)
        return;
    if (history->wanted_drop != HISTORY_DROP_SPACE)
        history->wanted_drop = drop;
    atomic_store(&history->store.hurries, true);
    history_wake(history, 0);
}

void history_on_snapshot(struct history *history)
{
    if (history->options.max_age_ms == 0)
        return;
    history_note_damaged_snapshots(history);
    history->wants_whole |= history->awaits_replacement;
    history->awaits_replacement = false;
    history_wake(history, 0);
}

void history_on_log_repair(struct history *history)
{
    if (history->options.max_age_ms == 0)
        return;
    history->wants_whole = true;
    history_wake(history, 0);
}

/* Without a folder the links fail too. A running job may be about to create it. */
void history_on_install(struct history *history, uint64_t index)
{
    if (history->options.max_age_ms == 0 || history_store_link_whole(&history->store, index) == 0)
        return;
    history->link_cause = errno;
    history_drop(history, HISTORY_DROP_LINK);
}

void history_on_wrong_state(struct history *history)
{
    history_drop(history, HISTORY_DROP_STATE);
}

bool history_is_freeing(const struct history *history)
{
    return history->wanted_drop == HISTORY_DROP_SPACE ||
           (history->is_running && history->frees_space);
}

bool history_free_space(struct history *history)
{
    if (history->takes_space && !history_is_freeing(history))
        history_drop(history, HISTORY_DROP_SPACE);
    return history_is_freeing(history);
}

/* ---- lifecycle ---- */

/* After a loss, or if older files were put back, the log continues with other entries than those
 * that the history's snapshots contain. */
static bool history_is_ahead(const struct history *history)
{
    const struct snapshot *newest = snapshots_newest(history->options.snapshots);
    const uint64_t last = MAX(wal_last_index(history->options.wal), newest ? newest->index : 0);
    struct history_list list = {0};
    (void)history_list_read(&list, history->store.folder); /* the first job meets an error too */
    const bool is_ahead =
        list.snapshot_count > 0 && list.snapshots[list.snapshot_count - 1].index > last;
    history_list_fini(&list);
    return is_ahead;
}

void history_open(struct history *history, const struct history_options *options)
{
    const struct snapshot_list *list = &options->snapshots->list;
    struct history_store *store = &history->store;
    *history =
        (struct history){.options = *options, .timer = {.fire = history_on_timer, .arg = history}};
    history_store_init(store, options->paths);
    history->takes_space = access(store->folder, F_OK) == 0 || access(store->dropped, F_OK) == 0;
    if (options->max_age_ms == 0 && !history->takes_space)
        return;
    /* This start may have repaired something, or a kill may have followed a repair. A repaired log
     * begins after the newest snapshot. */
    history->awaits_replacement = list->damaged > 0;
    history->wants_whole =
        list->damaged > 0 ||
        (list->count > 0 && list->items[0]->index < wal_first_index(options->wal));
    history->helper = helper_new(options->loop);
    history_wake(history, 0);
    if (options->max_age_ms == 0)
        history_drop(history, HISTORY_DROP_OFF);
    else if (list->count == 0 && list->damaged > 0) /* a kill may have prevented that drop */
        history_drop(history, HISTORY_DROP_STATE);
    else if (history_is_ahead(history))
        history_drop(history, HISTORY_DROP_GAP);
    if (options->max_age_ms > 0)
        wal_link_segments(options->wal, store->folder);
}

void history_close(struct history *history)
{
    atomic_store(&history->store.hurries, true);
    loop_timer_clear(history->options.loop, &history->timer);
    helper_free(&history->helper);
    if (history->wanted_drop != HISTORY_DROP_NONE)
        (void)history_store_drop(&history->store);
    history_store_fini(&history->store);
}
