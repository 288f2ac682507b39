/* replica_parts.c - creates the parts that talk to peers and gateways, and provides their hooks. */
#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "procs/raft/members/found_once.h"
#include "procs/raft/members/recovery_id.h"
#include "procs/raft/replica_state.h"

/* ---- joining ---- */

static void replica_enter(void *arg, const uint8_t cluster[WAL_CLUSTER_BYTES])
{
    struct replica *replica = arg;
    char id[2 * WAL_CLUSTER_BYTES + 1];
    FAILPOINT("join_accepted");
    replica->maps.may_be_old = true;
    int error = marks_write(&replica->process->paths, MARK_OLD_MAPS, slice_text(""));
    error = error != 0 ? error : wal_set_cluster(replica->wal, cluster, false);
    if (error != 0)
        replica_give_up(replica, error);
    memcpy(replica->group.cluster, cluster, WAL_CLUSTER_BYTES);
    replica_note_root_prefix(replica);
    hash_hex(cluster, WAL_CLUSTER_BYTES, id);
    LOG_INFO("cluster_joined", LOG_STR("cluster", id));
    peers_set_cluster(replica->peers, cluster);
    worker_streams_set_lineage(&replica->streams, cluster);
}

static void replica_set_standing(void *arg, enum board_standing standing, uint64_t missing)
{
    struct replica *replica = arg;
    replica_publish_absent(replica);
    board_write_refusals(replica->board, peers_are_refused(replica->peers));
    if (replica->lease.standing == standing && replica->lease.missing == missing)
        return;
    if (standing == BOARD_STANDING_MINORITY && replica->lease.standing != standing)
        board_write_minority_since(replica->board, clock_wall_ms());
    replica->lease.standing = standing;
    replica->lease.missing = missing;
    board_write_lease(replica->board, &replica->lease);
}

/* The raft process continues, to commit what it has accepted. It accepts nothing new. */
static void replica_stand_apart(void *arg)
{
    struct replica *replica = arg;
    replica->group.is_apart = true;
    board_drop_lease(replica->board);
    replica->lease.lease_end_ns = 0;
    forwarding_notify(&replica->forwarding);
}

static void replica_log_replaced(const struct replica *replica, const uint8_t *by, const char *peer)
{
    char own[2 * WAL_CLUSTER_BYTES + 1], other[2 * WAL_CLUSTER_BYTES + 1];
    hash_hex(replica->group.cluster, WAL_CLUSTER_BYTES, own);
    hash_hex(by, WAL_CLUSTER_BYTES, other);
    LOG_ERROR("cluster_replaced", LOG_STR("cluster", own), LOG_STR("by", other),
              LOG_STR("peer", peer),
              LOG_STR("reason", "an operator has replaced this node's cluster with --restore or "
                                "--found-anew. This node serves nobody, and keeps its data, which "
                                "may have writes that the new cluster lacks; see 'A cluster was "
                                "replaced' in the runbook"),
              LOG_STR("help", PROC_DIAGNOSE_HELP));
}

static void replica_end_cluster(void *arg, const uint8_t by[WAL_CLUSTER_BYTES], const char *peer)
{
    struct replica *replica = arg;
    replica_stand_apart(replica);
    replica_log_replaced(replica, by, peer);
    (void)marks_write(&replica->process->paths, MARK_REPLACED, slice_of(by, WAL_CLUSTER_BYTES));
}

static void replica_want_discard(void *arg)
{
    struct replica *replica = arg;
    replica->discards_log = true;
}

/* --found is only for a first start. If the board shows cluster time, an earlier raft process
 * belonged to a cluster. That cluster still exists, whatever has happened to this node's log. A
 * founding that a crash interrupted continues. */
static bool replica_is_forced(const struct replica *replica)
{
    return replica->process->found && !board_has_cluster_time(replica->board) &&
           (group_has_cluster(&replica->group) || group_is_cluster(replica->unfounded) ||
            !found_once_is_over(replica->process));
}

static void replica_make_joining(struct replica *replica, bool has_log)
{
    bool is_replaced = recovery_id_replaces(replica->marks.replaced_by, replica->group.cluster);
    if (is_replaced)
        replica_log_replaced(replica, replica->marks.replaced_by, "");
    replica->group.is_apart = is_replaced || replica->group.is_sealed;
    const struct joining_options options = {.config = &replica->process->config,
                                            .node = replica->process->node,
                                            .group = &replica->group,
                                            .peers = replica->peers,
                                            .loop = replica->loop,
                                            .has_log = has_log,
                                            .misses_log = replica->marks.has[MARK_OLD_MAPS],
                                            .is_forced = replica_is_forced(replica),
                                            .is_replaced = is_replaced,
                                            .hooks = {.found = replica_found,
                                                      .enter = replica_enter,
                                                      .set_standing = replica_set_standing,
                                                      .stand_apart = replica_stand_apart,
                                                      .end = replica_end_cluster,
                                                      .discard = replica_want_discard,
                                                      .arg = replica}};
    joining_init(&replica->joining, &options);
}

static void replica_restart(void *arg)
{
    struct replica *replica = arg;
    process_exit(replica->process, 1); /* the supervisor restarts this process */
}

static void replica_make_survivors(struct replica *replica, bool has_log)
{
    const struct survivors_options options = {.process = replica->process,
                                              .marks = &replica->marks,
                                              .group = &replica->group,
                                              .peers = replica->peers,
                                              .loop = replica->loop,
                                              .has_log = has_log,
                                              .restart = replica_restart,
                                              .arg = replica};
    survivors_init(&replica->survivors, &options);
}

/* ---- requests of operators ---- */

static bool replica_can_take_over(void *arg, uint64_t id)
{
    struct replica *replica = arg;
    return handover_can_take_over(&replica->handover, id);
}

static void replica_make_admin(struct replica *replica)
{
    const struct admin_status_options status = {.group = &replica->group,
                                                .peers = replica->peers,
                                                .streams = &replica->streams,
                                                .figures = &replica->figures,
                                                .gateways = &replica->gateways,
                                                .loop = replica->loop};
    const struct admin_changes_options changes = {
        .config = &replica->process->config,
        .group = &replica->group,
        .peers = replica->peers,
        .gateways = &replica->gateways,
        .loop = replica->loop,
        .hooks = {replica_change, replica_hand_over, replica_can_take_over, replica}};
    replica->figures = (struct figures){.group = &replica->group,
                                        .peers = replica->peers,
                                        .loop = replica->loop,
                                        .read_own = replica_read_figures,
                                        .arg = replica};
    admin_status_init(&replica->status, &status);
    admin_changes_init(&replica->changes, &changes);
    replica->excerpts = (struct excerpts){.streams = &replica->streams,
                                          .wal = replica->wal,
                                          .gateways = &replica->gateways,
                                          .board = replica->board,
                                          .loop = replica->loop};
    excerpts_init(&replica->excerpts);
}

/* ---- handing over ---- */

static void replica_on_handover_ended(void *arg, bool then_stop)
{
    struct replica *replica = arg;
    struct raft_event event = {.kind = RAFT_EVENT_STOP};
    if (then_stop)
        replica_finish_work(replica);
    else
        replica_step(replica, &event); /* process_yielded follows when the core may stop */
}

static void replica_make_handover(struct replica *replica)
{
    const struct handover_options options = {
        .config = &replica->process->config,
        .group = &replica->group,
        .loop = replica->loop,
        .hooks = {replica_hand_over, replica_on_handover_ended, replica}};
    handover_init(&replica->handover, &options);
}

/* ---- all parts ---- */

static void replica_take_forwarded(void *arg, const struct proposal_origin *origin,
                                   struct slice entry)
{
    replica_take_proposal(arg, origin, entry);
}

void replica_make_parts(struct replica *replica, bool has_log)
{
    struct members self; /* peers_new has printed the same addresses */
    CHECK(members_of_self(&self, replica->group.raft_id, replica->process->self) == 0);
    relocation_init(&replica->relocation, replica->process);
    replica->admission = (struct admission){.self = self.list[0],
                                            .group = &replica->group,
                                            .founding = &replica->joining.founding,
                                            .relocation = &replica->relocation,
                                            .peers = replica->peers,
                                            .records = &replica->copies.records,
                                            .change = replica_change,
                                            .renew = replica_renew,
                                            .arg = replica};
    replica->forwarding = (struct forwarding){.group = &replica->group,
                                              .peers = replica->peers,
                                              .gateways = &replica->gateways,
                                              .take = replica_take_forwarded,
                                              .arg = replica};
    cluster_space_init(&replica->space,
                       &(struct cluster_space_options){.folder = replica->process->paths.data,
                                                       .group = &replica->group,
                                                       .wal = replica->wal,
                                                       .board = replica->board,
                                                       .loop = replica->loop,
                                                       .needs = replica_snapshot_needs,
                                                       .free_space = replica_free_space,
                                                       .arg = replica});
    cache_limits_init(&replica->limits, &replica->group, replica->board,
                      replica->process->config.cache.max_bytes);
    const struct level_options level = {.group = &replica->group,
                                        .peers = replica->peers,
                                        .board = replica->board,
                                        .loop = replica->loop,
                                        .propose = replica_propose_own,
                                        .arg = replica};
    level_start(&replica->level, &level, has_log);
    replica_make_joining(replica, has_log);
    replica_make_survivors(replica, has_log);
    replica_make_admin(replica);
    replica_make_handover(replica);
    replica->backups = (struct backups){.snapshots = &replica->snapshots,
                                        .streams = &replica->streams,
                                        .gateways = &replica->gateways,
                                        .loop = replica->loop};
    backups_init(&replica->backups);
}
