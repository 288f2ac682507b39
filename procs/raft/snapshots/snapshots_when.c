/* snapshots_when.c - decides when to make a snapshot, and how to get room for it on a nearly full
 * disk. */
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/raft/snapshots/snapshots_private.h"

/* If room is short, one part in this many is for the log between two snapshots. */
#define WHEN_ROOM_PART 4
#define WHEN_WORTH_BYTES (2ull * WAL_SEGMENT_BYTES) /* verifying is not worth it for less log */
#define WHEN_FULL_TRIES 4
/* The pause between two snapshots on a nearly full disk. It doubles while snapshots do not become
 * smaller. */
#define WHEN_HOPE_MIN_NS (4000000000ull)
#define WHEN_HOPE_MAX_NS (600000000000ull)

/* ---- relying on the newest one ----------------------------------------------------------------
 */

static void when_run_verify(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    step->error = 0;
    for (unsigned part = 0; part < PROC_WORKER_COUNT && !step->error; part++)
        step->error =
            snapshot_store_verify(step->folder, NULL, step->verified, SNAPSHOT_PROC(part));
}

/* The next snapshot will hardly be larger than the newest one. */
static void when_rely(struct snapshots *snapshots)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    if (snapshots->list.count > 1)
        snapshots->aside_bytes = snapshot_bytes(newest);
    while (snapshots->list.count > 1)
        snapshots_remove_last(snapshots);
    snapshots->relies = true;
    LOG_INFO("snapshot_relied_on", LOG_U64("index", newest->index));
    snapshots->options.hooks.relied(snapshots->options.hooks.arg);
}

static void when_on_verified(struct helper_job *job)
{
    struct snapshots_job *step = (struct snapshots_job *)job;
    struct snapshots *snapshots = step->snapshots;
    const struct snapshot *newest = snapshots_newest(snapshots);
    uint64_t index = step->verified->index;
    free(step->verified);
    step->verified = NULL;
    snapshots->state = SNAPSHOTS_IDLE;
    if (step->error == E_CORRUPT)
        snapshots_set_damaged(snapshots, index);
    else if (step->error)
        snapshots_set_retry(snapshots);
    else if (newest && newest->index == index)
        when_rely(snapshots);
    loop_run_again(snapshots->loop);
}

static void when_verify(struct snapshots *snapshots)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    snapshots->state = SNAPSHOTS_VERIFYING;
    snapshots->step.verified = mem_copy(newest, sizeof(*newest));
    snapshots_give(snapshots, &snapshots->step, when_run_verify, when_on_verified);
}

/* ---- room -------------------------------------------------------------------------------------
 */

/* If nothing else helps, deletes may use the room that was set aside, because they make the data
 * smaller. */
void snapshots_note_full(struct snapshots *snapshots)
{
    if (++snapshots->full_tries > WHEN_FULL_TRIES)
        snapshots->aside_bytes = 0;
}

static uint64_t when_still_needed(uint64_t bytes, uint64_t taken)
{
    return bytes > taken ? bytes - taken : 0;
}

/* The next snapshot will hardly be larger than the newest one, which stays until then. */
struct disk_needs snapshots_needs(const struct snapshots *snapshots)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    uint64_t next = snapshots->relies && newest ? snapshot_bytes(newest) : 0, taken = 0;
    if (next > 0 && snapshots->state == SNAPSHOTS_COPYING)
        taken = snapshot_store_taken(snapshots->options.folder, SNAPSHOT_MAKING);
    return (struct disk_needs){.aside_bytes = when_still_needed(snapshots->aside_bytes, taken),
                               .next_bytes = when_still_needed(next, taken),
                               .lacks_snapshot = snapshots_lack_room(snapshots)};
}

bool snapshots_lack_room(const struct snapshots *snapshots)
{
    return snapshots->full_tries > 1; /* after the first attempt, the newest one counts alone */
}

/* ---- hope: deletes may have made the data smaller ---------------------------------------------
 */

static void when_watch_room(struct snapshots *snapshots, const struct snapshots_room *room)
{
    if (room->free_bytes == UINT64_MAX) {
        loop_timer_clear(snapshots->loop, &snapshots->hope.timer);
        snapshots->hope.is_due = false;
        snapshots->hope.wait_ns = WHEN_HOPE_MIN_NS;
    } else if (snapshots->hope.timer.due_ns == 0 && !snapshots->hope.is_due) {
        loop_timer_set(snapshots->loop, &snapshots->hope.timer,
                       loop_now_ns(snapshots->loop) + snapshots->hope.wait_ns);
    }
}

static void when_on_hope(void *arg)
{
    struct snapshots *snapshots = arg;
    snapshots->hope.is_due = true;
    loop_run_again(snapshots->loop);
}

/* The next one may come soon if this one has become smaller. */
void snapshots_note_made(struct snapshots *snapshots, const struct snapshot *made)
{
    const struct snapshot *before = snapshots_newest(snapshots);
    bool is_smaller = before && snapshot_bytes(made) < snapshot_bytes(before) / 16 * 15;
    uint64_t wait_ns = is_smaller ? WHEN_HOPE_MIN_NS : snapshots->hope.wait_ns * 2;
    snapshots->hope.wait_ns = wait_ns < WHEN_HOPE_MAX_NS ? wait_ns : WHEN_HOPE_MAX_NS;
    snapshots->hope.is_due = false;
}

/* ---- when -------------------------------------------------------------------------------------
 */

uint64_t snapshots_period_bytes(const struct snapshots *snapshots)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    uint64_t half = newest ? snapshot_bytes(newest) / 2 : 0;
    return half > snapshots->options.log_bytes ? half : snapshots->options.log_bytes;
}

/* A good part of its data has been deleted since. */
static bool when_is_outdated(const struct snapshots *snapshots, const struct snapshot *snapshot,
                             const struct snapshots_room *room)
{
    return room->data_bytes > 0 &&
           snapshot_bytes(snapshot) > room->data_bytes / 4 * 5 + snapshots->options.log_bytes / 2;
}

static bool when_only_oldest_is_outdated(const struct snapshots *snapshots,
                                         const struct snapshots_room *room)
{
    const struct snapshot_list *list = &snapshots->list;
    return list->count > 1 && when_is_outdated(snapshots, list->items[list->count - 1], room) &&
           !when_is_outdated(snapshots, list->items[0], room);
}

/* The node has to rely on the newest snapshot in three cases: the next one needs room, the log has
 * to be cut although the cluster accepts nothing that a new snapshot could include, or the room of
 * deleted data is needed. */
static bool when_must_rely(const struct snapshots *snapshots, const struct snapshots_room *room)
{
    bool is_needed = snapshots->full_tries > 0 || room->is_full;
    bool frees_log = room->free_bytes != UINT64_MAX &&
                     room->log_bytes >= snapshots->grown_bytes + WHEN_WORTH_BYTES;
    return snapshots->list.count > 0 && !snapshots->relies &&
           (is_needed || frees_log || when_only_oldest_is_outdated(snapshots, room));
}

/* The newest may be larger than the data is now. */
static uint64_t when_period_bytes(const struct snapshots *snapshots,
                                  const struct snapshots_room *room)
{
    uint64_t period = snapshots_period_bytes(snapshots), least = snapshots->options.log_bytes;
    uint64_t half = room->data_bytes / 2 > least ? room->data_bytes / 2 : least;
    return room->data_bytes > 0 && half < period ? half : period;
}

/* When there is room again, a second snapshot is made at once. */
static bool when_is_due(const struct snapshots *snapshots, const struct snapshots_room *room)
{
    const struct snapshot *newest = snapshots_newest(snapshots);
    uint64_t period = when_period_bytes(snapshots, room);
    bool is_alone = snapshots->relies && room->free_bytes == UINT64_MAX;
    if (period > room->free_bytes / WHEN_ROOM_PART)
        period = room->free_bytes / WHEN_ROOM_PART;
    return (!newest || newest->index < snapshots->streams->commit_index) &&
           (snapshots->is_wanted || is_alone || room->is_full || snapshots->hope.is_due ||
            snapshots->grown_bytes >= period ||
            (newest && when_is_outdated(snapshots, newest, room)));
}

void snapshots_consider(struct snapshots *snapshots, const struct snapshots_room *room)
{
    when_watch_room(snapshots, room);
    if (snapshots->state != SNAPSHOTS_IDLE || snapshots->retry.due_ns != 0)
        return;
    if (when_must_rely(snapshots, room))
        when_verify(snapshots);
    else if (when_is_due(snapshots, room))
        snapshots_begin(snapshots);
    else if (room->is_full)
        snapshots->aside_bytes = 0; /* a new snapshot cannot help, but deletes can */
}

/* ---- life -------------------------------------------------------------------------------------
 */

void snapshots_when_init(struct snapshots *snapshots)
{
    snapshots->hope.wait_ns = WHEN_HOPE_MIN_NS;
    snapshots->hope.timer = (struct loop_timer){.fire = when_on_hope, .arg = snapshots};
}

/* To be called after the helper has ended. */
void snapshots_when_fini(struct snapshots *snapshots)
{
    loop_timer_clear(snapshots->loop, &snapshots->hope.timer);
    free(snapshots->step.verified);
}
