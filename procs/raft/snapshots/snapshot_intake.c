/* snapshot_intake.c - takes a leader's offers and chunks, and hands the snapshot to the core. */
#include "procs/raft/snapshots/snapshot_intake.h"

#include <stdlib.h>
#include <sys/param.h>

#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"

/* ---- messages to senders ---- */

static void intake_on_acks(void *arg, uint64_t to, const struct peer_snapshot_ack *ack)
{
    struct snapshot_intake *intake = arg;
    if (peer_send_snapshot_ack(peers_by_id(intake->options.peers, to), ack) == 0)
        loop_run_again(intake->options.loop);
}

static void intake_on_aborts(void *arg, uint64_t to, const struct peer_snapshot_abort *abort)
{
    struct snapshot_intake *intake = arg;
    if (abort->error == E_STORAGE_FULL)
        (void)intake->options.hooks.free_space(intake->options.hooks.arg);
    (void)peer_send_snapshot_abort(peers_by_id(intake->options.peers, to), abort);
    loop_run_again(intake->options.loop);
}

/* ---- decisions ---- */

static bool intake_has_voter(const struct members *members)
{
    for (uint32_t i = 0; i < members->count; i++)
        if (members->list[i].voter)
            return true;
    return false;
}

static int intake_judge(void *arg, uint64_t from, uint64_t term, const struct snapshot *snapshot)
{
    const struct snapshot_intake *intake = arg;
    bool is_led = group_leads(intake->options.group) && intake->options.group->term >= term;
    if (from == RAFT_NONE || from == intake->options.group->raft_id ||
        !intake_has_voter(&snapshot->members))
        return E_INVALID;
    if (!group_is_of(intake->options.group, snapshot->cluster))
        return E_FOREIGN;
    if (term < intake->options.group->term || is_led)
        return E_NO_LEADER;
    if (intake->options.group->is_stopping ||
        intake->options.hooks.is_installing(intake->options.hooks.arg))
        return E_BUSY;
    if (snapshots_find(intake->options.snapshots, snapshot->index))
        return E_EXISTS;
    if (snapshot->index > intake->options.streams->commit_index)
        return 0;
    if (!worker_streams_lacks_snapshot(intake->options.streams) && intake->wanted_index == 0)
        return E_EXISTS; /* this node already has later entries */
    return snapshot->index >= raft_base_index(intake->options.group->core) ? 0 : E_NOT_FOUND;
}

/* The log begins after all snapshots, so the core knows no members and would never stand for
 * election. This snapshot names them, and the next start reads them (replica_load.c). */
static void intake_learn_members(struct snapshot_intake *intake)
{
    if (intake->options.group->members.count > 0 || intake->options.group->is_stopping)
        return;
    LOG_WARN("raft_restarts", LOG_STR("reason", "received the member list with a snapshot"));
    intake->options.hooks.restart(intake->options.hooks.arg);
}

static void intake_on_received(void *arg, uint64_t from, uint64_t term, struct snapshot *snapshot)
{
    struct snapshot_intake *intake = arg;
    uint64_t index = snapshot->index, snapshot_term = snapshot->term;
    FAILPOINT("received_named");
    if (snapshots_find(intake->options.snapshots, index)) {
        free(snapshot); /* this node has made the same one in the meantime */
        return;
    }
    if (!snapshots_add(intake->options.snapshots, snapshot))
        return;
    bool is_installed =
        (!group_leads(intake->options.group) || intake->options.group->term < term) &&
        intake->options.hooks.received(intake->options.hooks.arg, from, term, snapshot);
    loop_run_again(intake->options.loop);
    if (is_installed)
        return;
    if (raft_term_at(intake->options.group->core, index) == snapshot_term) {
        worker_streams_offer_snapshot(intake->options.streams);
        intake_learn_members(intake);
        return;
    }
    LOG_INFO("snapshot_of_no_use", LOG_U64("index", index), LOG_U64("term", snapshot_term));
    snapshots_give_up_one(intake->options.snapshots, index);
}

/* The log's files may have entries that the core has dropped. The core could not use a snapshot at
 * one of these. */
void snapshot_intake_ask(struct snapshot_intake *intake)
{
    struct peer *leader = peers_by_id(intake->options.peers, intake->options.group->leader);
    const uint64_t index = MAX(raft_base_index(intake->options.group->core), intake->wanted_index);
    if (group_leads(intake->options.group) || snapshot_receive_is_busy(&intake->receive) ||
        peer_send_snapshot_wanted(leader, index) != 0)
        return; /* asked again in a second */
    loop_run_again(intake->options.loop);
}

void snapshot_intake_want(struct snapshot_intake *intake, uint64_t index)
{
    intake->wanted_index = index;
}

void snapshot_intake_on_newest(struct snapshot_intake *intake)
{
    snapshot_receive_clean(&intake->receive);
}

/* ---- messages of senders ---- */

void snapshot_intake_on_offer(struct snapshot_intake *intake, uint64_t from,
                              const struct peer_snapshot_offer *offer)
{
    snapshot_receive_on_offer(&intake->receive, from, offer);
}

void snapshot_intake_on_chunk(struct snapshot_intake *intake, uint64_t from,
                              const struct peer_snapshot_chunk *chunk)
{
    intake->bytes += chunk->bytes.len;
    (void)snapshot_receive_on_chunk(&intake->receive, from, chunk); /* the sender gets an answer */
}

void snapshot_intake_on_abort(struct snapshot_intake *intake, uint64_t from,
                              const struct peer_snapshot_abort *abort)
{
    snapshot_receive_on_abort(&intake->receive, from, abort);
}

void snapshot_intake_on_peer_gone(struct snapshot_intake *intake, uint64_t id)
{
    snapshot_receive_on_peer_gone(&intake->receive, id);
}

/* ---- lifecycle ---- */

void snapshot_intake_init(struct snapshot_intake *intake,
                          const struct snapshot_intake_options *options)
{
    const struct snapshot_receive_hooks hooks = {.ack = intake_on_acks,
                                                 .abort = intake_on_aborts,
                                                 .judge = intake_judge,
                                                 .received = intake_on_received,
                                                 .arg = intake};
    *intake = (struct snapshot_intake){.options = *options};
    snapshot_receive_init(&intake->receive, options->folder, options->loop, &hooks);
}

void snapshot_intake_close(struct snapshot_intake *intake)
{
    snapshot_receive_fini(&intake->receive);
}
