/* replica_start.c - recovers the log, starts the core and opens the links. */
#include "procs/raft/replica_private.h"

#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/failpoint.h"
#include "base/log.h"
#include "base/token.h"
#include "ipc/entry.h"
#include "procs/raft/members/discard.h"
#include "procs/raft/members/found_once.h"
#include "procs/raft/recovery/recovery.h"
#include "procs/raft/recovery/recovery_log.h"
#include "procs/raft/recovery/seal.h"

#define REPLICA_LOAD_BYTES (4u << 20) /* between two looks at the supervisor's messages */

/* A restart cannot repair a damaged log, or the log of another node. */
void replica_give_up(struct replica *replica, int error)
{
    bool is_final = error == E_CORRUPT || error == E_FOREIGN || error == E_VERSION;
    LOG_ERROR("raft_failed", LOG_STR("error", error_text(error)));
    process_exit(replica->process, is_final ? PROC_EXIT_STOP_NODE : 1);
}

/* ---- the log ----------------------------------------------------------------------------------
 */

/* Answers the supervisor, which would otherwise take a long recovery for a hang. */
static void replica_on_progress(void *arg)
{
    struct replica *replica = arg;
    process_drain_control(replica->process);
}

/* A new folder has to survive a power cut, or everything in it would be lost. */
static int replica_make_folder(const struct node_paths *paths)
{
    char parent[PATH_BYTES];
    if (access(paths->log, F_OK) == 0)
        return 0;
    int error = path_make_folder(paths->log);
    error = error ? error : path_sync_folder(paths->data);
    snprintf(parent, sizeof(parent), "%s", paths->data);
    return error ? error : path_sync_folder(dirname(parent));
}

static void replica_open_log(struct replica *replica, struct wal_state *state)
{
    const struct node_paths *paths = &replica->process->paths;
    const struct wal_options options = {.folder = paths->log,
                                        .node = replica->process->node,
                                        .progress = replica_on_progress,
                                        .arg = replica};
    if (replica_make_folder(paths) != 0) {
        LOG_ERROR("log_not_made", LOG_STR("folder", paths->log), LOG_ERRNO(errno));
        replica_give_up(replica, E_IO);
    }
    int error = wal_open(&replica->wal, &options, state);
    if (error)
        replica_give_up(replica, error);
}

/* ---- the cluster ------------------------------------------------------------------------------
 */

/* A crash may have come after a new cluster got its id and before its first entry was written. No
 * other node belongs to it then (admission.c), so this node belongs to none. It keeps the id for
 * its next attempt. */
static void replica_forget_founding(struct replica *replica, struct wal_state *state)
{
    if (!state->identity.founder || state->base_index != 0 || state->last_index != 0)
        return;
    memcpy(replica->unfounded, state->identity.cluster, sizeof(replica->unfounded));
    memset(state->identity.cluster, 0, sizeof(state->identity.cluster));
    state->identity.founder = false;
}

/* An interrupted founding continues only on request: the old cluster may work again by now. */
static void replica_found_anew(struct replica *replica)
{
    struct process *process = replica->process;
    if (!process->found_anew) {
        LOG_ERROR("founding_anew_unfinished",
                  LOG_STR("reason", "--found-anew was interrupted; start this node with it again. "
                                    "If the other nodes have a leader by now, see 'A majority "
                                    "lost' in the runbook"));
        process_exit(process, PROC_EXIT_STOP_NODE);
    }
    if (recovery_from_log(process) != 0)
        process_exit(process, PROC_EXIT_STOP_NODE);
    process->found_anew = false;
    replica->group.is_sealed = seal_exists(&process->paths);
}

/* ---- the core ---------------------------------------------------------------------------------
 */

static void replica_open_snapshots(struct replica *replica, const struct wal_state *state)
{
    struct snapshots_options options = {.folder = replica->process->paths.snapshots,
                                        .log_bytes =
                                            replica->process->config.raft.snapshot_log_bytes};
    replica_hook_snapshots(replica, &options.hooks);
    int error = snapshots_open(&replica->snapshots, &options, state->identity.cluster);
    if (error)
        replica_give_up(replica, error);
}

struct replica_loader {
    struct replica *replica;
    uint64_t snapshot_index;
    uint64_t next_index, term; /* term: of the previous entry */
    uint64_t max_term;
    struct members found;
    int error;
};

static int replica_load_entry(struct replica_loader *loader, const struct wal_entry *from)
{
    struct replica *replica = loader->replica;
    struct raft_config config;
    struct raft_entry entry = {.term = from->term, .bytes = (uint32_t)from->payload.len};
    uint64_t stamp_ms;
    if (from->term < loader->term || from->term > loader->max_term)
        return E_CORRUPT;
    if (from->kind == WAL_CONFIG) {
        int error = members_decode(&loader->found, from->payload);
        if (error)
            return error;
        replica->group.members = loader->found;
        members_to_config(&replica->group.members, &config);
        entry.config = &config;
    } else if (from->kind == WAL_COMMAND) {
        int error = entry_stamp(from->payload, &stamp_ms);
        if (error)
            return error;
        cluster_time_note(&replica->time, stamp_ms);
        level_note(&replica->level, from->index, entry_level(from->payload));
    }
    raft_load(replica->raft, from->index, &entry);
    if (from->index > loader->snapshot_index)
        snapshots_note_log(&replica->snapshots, entry.bytes + WAL_ENTRY_HEAD_BYTES);
    loader->term = from->term;
    loader->next_index = from->index + 1;
    return 0;
}

static bool replica_load_visit(const struct wal_entry *from, void *arg)
{
    struct replica_loader *loader = arg;
    loader->error = replica_load_entry(loader, from);
    if (loader->error)
        LOG_ERROR("log_refused",
                  LOG_STR("reason", loader->error == E_VERSION
                                        ? "written by a newer release; install it again"
                                        : "unknown entry"),
                  LOG_U64("index", from->index), LOG_U64("term", from->term),
                  LOG_STR("error", error_text(loader->error)));
    return loader->error == 0;
}

static void replica_load(struct replica *replica, const struct wal_state *state,
                         const struct replica_base *base)
{
    struct replica_loader *loader = mem_alloc(sizeof(*loader));
    *loader = (struct replica_loader){.replica = replica,
                                      .snapshot_index = base->snapshot_index,
                                      .next_index = base->index + 1,
                                      .term = base->term,
                                      .max_term = state->term};
    int error = 0;
    while (loader->next_index <= state->last_index && !error) {
        error = wal_read(replica->wal, loader->next_index, REPLICA_LOAD_BYTES, replica_load_visit,
                         loader);
        error = error ? error : loader->error ? E_CORRUPT : 0;
        replica_on_progress(replica);
    }
    free(loader);
    if (error)
        replica_give_up(replica, error);
}

/* base: where the core's log begins. */
static void replica_make_core(struct replica *replica, const struct wal_state *state,
                              const struct replica_base *base)
{
    const struct config *config = &replica->process->config;
    struct raft_options options = {
        .self = replica->group.raft_id,
        .election_timeout_ns = config->raft.election_timeout_ms * NS_PER_MS,
        .heartbeat_ns = config->raft.heartbeat_ms * NS_PER_MS,
        .reads = config->raft.reads == CONFIG_READS_LEASE ? RAFT_READS_LEASE : RAFT_READS_INDEX,
        .first_start = state->is_new,
        .term = state->term,
        .vote = state->vote,
        .base_index = base->index,
        .base_term = base->term,
        .config_index = base->config_index,
        .snapshot_index = base->snapshot_index};
    token_random(&options.seed, sizeof(options.seed));
    members_to_config(&replica->group.members, &options.config);
    replica->group.core = replica->raft = raft_new(&options);
}

static void replica_start_core(struct replica *replica)
{
    struct raft_event start = {.kind = RAFT_EVENT_START};
    replica_step(replica, &start);
    wal_flush(replica->wal);
}

static void replica_make_cluster(struct replica *replica)
{
    char id[2 * WAL_CLUSTER_BYTES + 1];
    bool is_resumed = group_is_cluster(replica->unfounded);
    int error =
        members_of_self(&replica->group.members, replica->group.raft_id, replica->process->self);
    if (is_resumed)
        memcpy(replica->group.cluster, replica->unfounded, sizeof(replica->group.cluster));
    else
        token_random(replica->group.cluster, sizeof(replica->group.cluster));
    FAILPOINT("cluster_unnamed");
    error = error ? error : wal_set_cluster(replica->wal, replica->group.cluster, true);
    if (error)
        replica_give_up(replica, error);
    hash_hex(replica->group.cluster, WAL_CLUSTER_BYTES, id);
    LOG_INFO(is_resumed ? "cluster_founding_resumed" : "cluster_founded", LOG_STR("cluster", id));
    if (replica->process->found)
        found_once_mark(replica->process, id);
    FAILPOINT("cluster_named");
}

/* A new core replaces the one that runs. */
void replica_found(void *arg)
{
    struct replica *replica = arg;
    /* A term above 0 comes from a founding that a crash interrupted. */
    const struct wal_state state = {.is_new = replica->group.term == 0,
                                    .term = replica->group.term};
    const struct replica_base base = {0};
    CHECK(replica->write == 0 && raft_last_index(replica->raft) == 0);
    replica_make_cluster(replica);
    raft_free(&replica->raft);
    replica_make_core(replica, &state, &base);
    peers_set_cluster(replica->peers, replica->group.cluster);
    replica_start_core(replica);
    worker_streams_set_lineage(&replica->streams, replica->group.cluster);
}

/* ---- links, and the whole start ---------------------------------------------------------------
 */

/* has_log: whether there was a log when it was opened. */
static void replica_open_links(struct replica *replica, const struct wal_state *state, bool has_log)
{
    const struct process *process = replica->process;
    struct worker_streams_options streams = {.run_dir = process->paths.run,
                                             .node = process->node,
                                             .start_id = process->start_id,
                                             .stall_ns = process->config.raft.election_timeout_ms *
                                                         NS_PER_MS,
                                             .last_index = state->last_index,
                                             .board = replica->board};
    struct gateways_options gateways = {.run_dir = process->paths.run,
                                        .node = process->node,
                                        .start_id = process->start_id,
                                        .count = config_gateway_count(&process->config)};
    replica_hook_workers(replica, &streams.hooks);
    replica_hook_gateways(replica, &gateways.hooks);
    worker_streams_init(&replica->streams, &streams, replica->wal, replica->loop);
    worker_streams_set_lineage(&replica->streams, replica->group.cluster);
    snapshots_start(&replica->snapshots, replica->loop, &replica->streams);
    gateways_init(&replica->gateways, &gateways);
    int error = replica_open_peers(replica);
    if (error)
        replica_give_up(replica, error);
    const struct cluster_time_options time = {.peers = replica->peers,
                                              .loop = replica->loop,
                                              .folder = process->paths.log,
                                              .on_known = replica_on_time_known,
                                              .arg = replica};
    cluster_time_open(&replica->time, &time);
    replica_open_snapshot_transfer(replica);
    replica_make_parts(replica, has_log);
    replica_start_core(replica);
    /* Before the links' own runners, so that messages of a turn leave in the same turn. */
    CHECK(loop_add_runner(replica->loop, replica_on_turn_end, replica) == 0);
    CHECK(loop_add_fd(replica->loop, wal_fd(replica->wal), replica_on_durable, replica) == 0);
    error = worker_streams_open(&replica->streams, &streams);
    error = error ? error : gateways_open(&replica->gateways, &gateways, replica->loop);
    if (error)
        replica_give_up(replica, error);
    if (replica->group.is_sealed)
        snapshots_want(&replica->snapshots);
    else
        peers_listen(replica->peers);
}

static void replica_note_identity(struct replica *replica, const struct wal_state *state)
{
    replica->group.raft_id = state->identity.raft_id;
    memcpy(replica->group.cluster, state->identity.cluster, sizeof(replica->group.cluster));
}

struct replica *replica_start(struct process *process, struct loop *loop, struct board *board,
                              uint64_t epoch)
{
    struct replica *replica = mem_alloc(sizeof(*replica));
    struct wal_state state;
    struct replica_base base;
    uint64_t begin_ns = clock_boot_ns();
    replica->process = process;
    replica->loop = loop;
    replica->board = board;
    replica->epoch = epoch;
    struct board_lease earlier;
    if (board_read_lease(board, &earlier) == 0)
        replica->led_term = earlier.term;
    replica->timer = (struct loop_timer){.fire = replica_on_timer, .arg = replica};
    replica->stop_timer = (struct loop_timer){.fire = replica_on_stop_timer, .arg = replica};
    replica->tick_timer = (struct loop_timer){.fire = replica_on_tick_timer, .arg = replica};
    replica->metrics_timer = (struct loop_timer){.fire = replica_on_metrics_timer, .arg = replica};
    replica->load_timer = (struct loop_timer){.fire = replica_on_load_timer, .arg = replica};
    replica->trim.timer = (struct loop_timer){.fire = replica_on_trim_timer, .arg = replica};
    cluster_time_init(&replica->time, &replica->group, board);
    proposals_init(&replica->proposals);
    buf_init(&replica->scratch, LIMIT_ENTRY_BYTES);
    int error = discard_finish(&process->paths);
    error = error ? error : recovery_finish(&process->paths);
    if (error)
        replica_give_up(replica, error);
    if (survivors_have_agreed(process) || seal_exists(&process->paths))
        replica_found_anew(replica);
    replica_open_log(replica, &state);
    replica_forget_founding(replica, &state);
    replica_note_identity(replica, &state);
    bool has_log = state.last_index > 0;
    replica_open_snapshots(replica, &state);
    replica_find_base(replica, &state, &base);
    if (!group_has_cluster(&replica->group) && process->config.node_count == 1)
        replica_make_cluster(replica);
    else if (group_has_cluster(&replica->group) && process->found)
        LOG_WARN("found_ignored", LOG_STR("reason", "this node already belongs to a cluster; "
                                                    "start it without --found"));
    replica_make_core(replica, &state, &base);
    replica_load(replica, &state, &base);
    LOG_INFO("log_recovered", LOG_U64("last_index", state.last_index), LOG_U64("term", state.term),
             LOG_U64("torn_bytes", state.torn_bytes),
             LOG_U64("after_ms", (clock_boot_ns() - begin_ns) / NS_PER_MS));
    replica_open_links(replica, &state, has_log);
    joining_begin(&replica->joining);
    return replica;
}
