/* backups.c - answers the gateways that wait, when a snapshot is new enough or has no space. */
#include "procs/raft/snapshots/backups.h"

#include "base/clock.h"
#include "base/error.h"

#define BACKUPS_POLL_NS NS_PER_S

static void backups_answer(const struct backups *backups, const struct request_origin *origin,
                           int error)
{
    const struct snapshot *newest = snapshots_newest(backups->snapshots);
    gateways_answer_backup(backups->gateways, origin, error, newest ? newest->index : 0);
}

static bool backups_have(const struct backups *backups, uint64_t index)
{
    const struct snapshot *newest = snapshots_newest(backups->snapshots);
    return newest && newest->index >= index;
}

/* Answers the gateways for which the newest snapshot will do, and asks for another for the rest. */
static void backups_serve(struct backups *backups)
{
    int error = snapshots_lack_space(backups->snapshots) ? E_STORAGE_FULL : 0;
    unsigned left = 0;
    for (unsigned i = 0; i < backups->count; i++) {
        const struct backup_params params = backups->waiting[i];
        const bool has_it = backups_have(backups, params.index);
        if (has_it && snapshots_newest(backups->snapshots)->trust != SNAPSHOT_VERIFYING)
            backups_answer(backups, &params.origin, 0);
        else if (!has_it && error != 0)
            backups_answer(backups, &params.origin, error);
        else
            backups->waiting[left++] = params;
        if (!has_it && error == 0)
            snapshots_want(backups->snapshots);
    }
    backups->count = left;
    if (left == 0)
        return;
    loop_timer_set(backups->loop, &backups->timer, loop_now_ns(backups->loop) + BACKUPS_POLL_NS);
}

static void backups_on_timer(void *arg)
{
    backups_serve(arg);
}

void backups_init(struct backups *backups)
{
    backups->timer = (struct loop_timer){.fire = backups_on_timer, .arg = backups};
}

void backups_ask(struct backups *backups, const struct request_origin *origin, uint64_t index)
{
    uint64_t commit_index = backups->streams->commit_index;
    if (backups->count == BACKUPS_MAX) {
        backups_answer(backups, origin, E_BUSY);
        return;
    }
    index = index > commit_index ? index : commit_index;
    backups->waiting[backups->count++] = (struct backup_params){*origin, index};
    if (backups_have(backups, index))
        snapshots_verify(backups->snapshots, snapshots_newest(backups->snapshots)->index, true);
    backups_serve(backups);
}

void backups_on_newest(struct backups *backups)
{
    backups_serve(backups);
}
