/* replica_damage.c - compares the log with the maps and the leader, and acts on damage.
 *
 * A worker applies only entries that are committed, and durable on this node (P8). So its map
 * proves that the log had them. Recovery cannot know that: it takes a lost end for a torn write.
 */
#include <inttypes.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/raft/rejoin/rejoin.h"
#include "procs/raft/replica_state.h"

/* A restart cannot repair a damaged log, or the log of another node. */
void replica_give_up(struct replica *replica, int error)
{
    bool is_final = error == E_CORRUPT || error == E_FOREIGN || error == E_VERSION;
    LOG_ERROR("raft_failed", LOG_STR("error", error_text(error)),
              LOG_STR("help", PROC_DIAGNOSE_HELP));
    process_exit(replica->process, is_final ? PROC_EXIT_STOP_NODE : 1);
}

/* ---- entries that cannot be read ---- */

/* Every start finds the damage again, so it needs no mark. A start also knows whether a snapshot
 * covers it, and waits for a read error to pass (start/opening.h). */
void replica_fail_read(struct replica *replica, int error)
{
    replica_give_up(replica, error == E_CORRUPT ? E_IO : error);
}

bool replica_may_read(struct replica *replica, uint64_t first_index)
{
    return first_index > replica->unreadable.index ||
           loop_now_ns(replica->loop) >= replica->unreadable.retry_ns;
}

/* The core may be in a step, so replica_consider_snapshot does the rest. */
void replica_note_unreadable(struct replica *replica, const struct raft_message *append, int error)
{
    struct replica_unreadable *unreadable = &replica->unreadable;
    const uint64_t commit_index = replica->streams.commit_index;
    if (append->append.prev_index >= commit_index)
        replica_fail_read(replica, error); /* no snapshot can replace these entries */
    if (unreadable->index == 0)
        scrub_soon(&replica->scrub);
    unreadable->index =
        MAX(unreadable->index, MIN(append->append.prev_index + append->append.count, commit_index));
    unreadable->retry_ns = loop_now_ns(replica->loop) + NS_PER_S;
    loop_run_again(replica->loop);
}

/* ---- the record of the log's end ---- */

void replica_check_end(struct replica *replica, const struct wal_state *state)
{
    const struct snapshot *newest = snapshots_newest(&replica->snapshots);
    if (!wal_has_lost_end(state, newest ? newest->index : 0))
        return;
    if (state->lost_index != 0)
        rejoin_mark_and_exit(replica->process, MARK_LOST,
                             "a lost end: the log ends at entry %" PRIu64
                             ", but was synced up to entry %" PRIu64,
                             state->last_index, state->lost_index);
    rejoin_mark_and_exit(replica->process, MARK_LOST,
                         "a lost end: the log lacks its last term or vote");
}

/* ---- the maps ---- */

static void replica_compare_map(struct replica *replica, enum proc worker, uint64_t applied_index)
{
    if (!raft_load_applied(replica->raft, applied_index))
        rejoin_mark_and_exit(replica->process, MARK_LOST,
                             "the log ends at entry %" PRIu64 ", but %s has applied entry %" PRIu64,
                             replica->maps.last_index, proc_name(worker), applied_index);
}

void replica_expect_maps(struct replica *replica, const struct wal_state *state)
{
    struct replica_maps *maps = &replica->maps;
    /* A founder that has lost all its entries believes that its founding was interrupted. */
    const uint8_t *cluster =
        group_is_cluster(replica->unfounded) ? replica->unfounded : state->identity.cluster;
    memcpy(maps->lineage, cluster, sizeof(maps->lineage));
    maps->last_index = state->last_index;
    /* After a crash, no map says what was committed. */
    if (state->committed.index != 0 &&
        raft_term_at(replica->raft, state->committed.index) == state->committed.term)
        (void)raft_load_applied(replica->raft, state->committed.index);
    maps->may_be_old = replica->marks.has[MARK_OLD_MAPS];
    if (maps->may_be_old || !group_is_cluster(cluster))
        return;
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        maps->awaited |= PROC_WORKER_BIT(worker);
        replica_compare_map(replica, worker, board_read_applied(replica->board, worker));
    }
}

void replica_on_worker_resumes(void *arg, enum proc worker, const struct msg_resume *resume)
{
    struct replica *replica = arg;
    struct replica_maps *maps = &replica->maps;
    if ((maps->awaited & PROC_WORKER_BIT(worker)) &&
        memcmp(resume->lineage, maps->lineage, sizeof(maps->lineage)) == 0)
        replica_compare_map(replica, worker, resume->applied_index);
    maps->awaited &= ~PROC_WORKER_BIT(worker);
    loop_run_again(replica->loop);
}

/* A worker that hangs, or has no space for a map, must not keep the node from voting. So the board
 * answers for it, if it shows the map's index or that there is no saved map. */
static bool replica_awaits_map(const struct replica *replica, enum proc worker)
{
    return (replica->maps.awaited & PROC_WORKER_BIT(worker)) &&
           board_read_applied(replica->board, worker) == 0 &&
           board_read_floor(replica->board, worker) == 0 &&
           board_read_lack(replica->board, worker) != BOARD_LACKS_ALL;
}

bool replica_check_maps(struct replica *replica)
{
    if (replica->maps.may_be_old && replica->streams.is_ok && group_has_cluster(&replica->group)) {
        replica->maps.may_be_old = false;
        (void)marks_remove(&replica->process->paths, MARK_OLD_MAPS);
    }
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        if (replica_awaits_map(replica, worker))
            return false;
    return true;
}

/* ---- the leader ---- */

void replica_check_update(struct replica *replica, const struct raft_update *update)
{
    if (update->damage == RAFT_DAMAGE_CONFLICT)
        replica_halt_for_conflict(replica, update);
    if (update->damage == RAFT_DAMAGE_LOST_ENTRIES)
        rejoin_mark_and_exit(replica->process, MARK_LOST,
                             "the log ends at entry %" PRIu64 FINDING_TEXT_FORGOTTEN "%" PRIu64,
                             raft_durable_index(replica->raft),
                             replica->received.message.append.match);
}
