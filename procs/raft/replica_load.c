/* replica_load.c - reads log and snapshots at a start, makes the core, and founds a cluster. */
#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/model/token.h"
#include "base/node/root_scope_file.h"
#include "base/os/failpoint.h"
#include "ipc/entry.h"
#include "procs/raft/diagnose/last_copy.h"
#include "procs/raft/members/found_once.h"
#include "procs/raft/recovery/recovery.h"
#include "procs/raft/recovery/recovery_log.h"
#include "procs/raft/rejoin/rejoin.h"
#include "procs/raft/replica_state.h"
#include "procs/raft/start/damage.h"
#include "procs/raft/start/discard.h"
#include "procs/raft/start/opening.h"
#include "procs/raft/start/rescue_mark.h"

#define REPLICA_LOAD_BYTES (4u << 20) /* bytes between checks for supervisor messages */

/* ---- the log ---- */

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
    error = error != 0 ? error : path_sync_folder(paths->data);
    snprintf(parent, sizeof(parent), "%s", paths->data);
    return error != 0 ? error : path_sync_folder(dirname(parent));
}

/* Without a log, the node would found an empty cluster, or help to found one. */
[[noreturn]] static void replica_refuse_unfinished_restore(struct process *process)
{
    LOG_ERROR("restore_unfinished",
              LOG_STR("reason", "insid --restore or --rescue has not finished; repeat it. To start "
                                "without its data, run insid --resolve start-empty"),
              LOG_STR("help", PROC_DIAGNOSE_HELP));
    process_exit(process, PROC_EXIT_STOP_NODE);
}

/* An empty cluster would hide the loss. */
[[noreturn]] static void replica_refuse_missing_log(struct process *process)
{
    marks_report_missing_log(&process->paths);
    process_exit(process, PROC_EXIT_STOP_NODE);
}

/* The node may join a cluster, but not found one. A new log overwrites the proof, so a mark keeps
 * it. */
static void replica_note_missing_log(struct replica *replica)
{
    if (replica->process->config.node_count == 1)
        replica_refuse_missing_log(replica->process);
    const int error = marks_write(&replica->process->paths, MARK_OLD_MAPS, slice_text(""));
    if (error != 0)
        replica_give_up(replica, error);
    replica->marks.has[MARK_OLD_MAPS] = true;
}

/* Returns whether it had to be repaired. */
static bool replica_open_log(struct replica *replica, struct wal_state *state)
{
    const struct node_paths *paths = &replica->process->paths;
    enum opening_damage damage;
    if (replica_make_folder(paths) != 0) {
        LOG_ERROR("log_not_made", LOG_STR("folder", paths->log), LOG_ERRNO(errno));
        replica_give_up(replica, E_IO);
    }
    if (marks_prove_missing_log(paths))
        replica_note_missing_log(replica);
    /* The mark has the proof from now on, and the operator accepts the loss by deleting it. An
     * outdated disk keeps log-end, so that deleting the mark alone does not let it vote. */
    if (replica->marks.loss == FINDING_DAMAGE || replica->marks.loss == FINDING_FORGOTTEN)
        (void)unlink(paths->log_end);
    rejoin_if_recorded(replica->process, &replica->marks, replica->board);
    int error = opening_log(replica->process, replica->board, &replica->wal, state, &damage);
    if (error == 0)
        return damage == OPENING_REPAIRED;
    if (damage == OPENING_DAMAGED)
        rejoin_if_damaged(replica->process, &replica->marks, replica->board, error);
    replica_give_up(replica, error);
}

/* ---- the cluster ---- */

void replica_note_root_prefix(const struct replica *replica)
{
    root_scope_file_note(replica->process->paths.data, replica->process->config.root_prefix);
}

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
static void replica_recover(struct replica *replica)
{
    struct process *process = replica->process;
    if (!process->found_anew) {
        LOG_ERROR("founding_anew_unfinished",
                  LOG_STR("reason", "--found-anew was interrupted; start this node with it again. "
                                    "If the other nodes have a leader by now, see 'A majority "
                                    "lost' in the runbook"),
                  LOG_STR("help", PROC_DIAGNOSE_HELP));
        process_exit(process, PROC_EXIT_STOP_NODE);
    }
    if (recovery_from_log(process, &replica->marks) != 0 ||
        marks_read(&replica->marks, &process->paths) != 0)
        process_exit(process, PROC_EXIT_STOP_NODE);
    process->found_anew = false;
    replica->group.is_sealed = replica->marks.has[MARK_SEALED];
}

/* ---- where log and snapshots meet ---- */

/* 1. The log leads to the newest snapshot if it holds the entry of that index with the same term.
 *    If it does not, a crash came after a snapshot was received and before the log was reset.
 *    Then the log is reset now (N3).
 * 2. The core gets the log from the oldest good snapshot in it on, because the members are known
 *    there. If the log is complete, the core gets all of it.
 * 3. If the log begins after every good snapshot, the entries before it are lost. A node that is
 *    alone then stops. A node of a cluster continues with its log. Unless that has a config,
 *    it knows no members, and does not stand for election. docs/internals/snapshots.md says how it
 *    learns each fact of the lost manifest.
 * 4. On a rescue node, the entries before the point are committed, and only the workers read them.
 *    The core begins after them, because it needs memory for each entry.
 */

struct replica_base { /* where the core's log begins */
    uint64_t index, term;
    uint64_t config_index;
    uint64_t snapshot_index;
};

static bool replica_take_term(const struct wal_entry *entry, void *arg)
{
    uint64_t *term = arg;
    *term = entry->term;
    return false;
}

/* Returns 0 if the log does not hold the entry. */
static uint64_t replica_log_term(struct replica *replica, const struct wal_state *state,
                                 uint64_t index)
{
    uint64_t term = 0;
    if (index == state->base_index)
        return state->base_term;
    if (index < state->base_index || index > state->last_index)
        return 0;
    int error = wal_read(replica->wal, index, 1, replica_take_term, &term);
    if (error != 0)
        replica_give_up(replica, error);
    return term;
}

/* Rule 1: starts an empty log after the newest snapshot. */
static void replica_reset_log(struct replica *replica, struct wal_state *state,
                              const struct snapshot *newest)
{
    LOG_WARN("log_begun_anew", LOG_U64("snapshot_index", newest->index),
             LOG_U64("snapshot_term", newest->term), LOG_U64("last_index", state->last_index));
    history_on_install(&replica->history, newest->index);
    wal_reset(replica->wal, newest->index, newest->term);
    state->base_index = state->last_index = newest->index;
    state->base_term = state->last_term = newest->term;
}

/* The crash may have lost term and vote of the update that contained the install. No message that
 * depends on them has left. */
static void replica_repair_term(struct wal_state *state)
{
    if (state->term >= state->base_term)
        return;
    state->term = state->base_term;
    state->vote = 0;
}

/* Rule 3: reports that no good snapshot reaches the start of the log. */
static void replica_miss_snapshots(struct replica *replica, const struct wal_state *state)
{
    bool is_alone = replica->process->config.node_count == 1;
    const char *folder = replica->process->paths.snapshots;
    const char *reason = "no usable snapshot reaches the beginning of the log";
    if (is_alone) {
        LOG_ERROR("snapshots_missing", LOG_STR("reason", reason), LOG_STR("folder", folder),
                  LOG_U64("first_index", state->base_index + 1));
        replica_give_up(replica, replica->snapshots.list.has_unreadable ? E_IO : E_CORRUPT);
    }
    LOG_WARN("snapshots_missing", LOG_STR("reason", reason), LOG_STR("folder", folder),
             LOG_U64("first_index", state->base_index + 1));
}

/* Rule 2: the snapshot at which the core's log begins. */
static const struct snapshot *replica_oldest_in_log(struct replica *replica,
                                                    const struct wal_state *state)
{
    const struct snapshot_list *list = &replica->snapshots.list;
    for (size_t i = list->count; i > 0; i--) {
        const struct snapshot *snapshot = list->items[i - 1];
        if (replica_log_term(replica, state, snapshot->index) == snapshot->term)
            return snapshot;
    }
    return NULL;
}

/* Finds the snapshot that the log continues from, and takes over its members. Resets the log if it
 * does not lead to the newest snapshot. */
static void replica_find_base(struct replica *replica, struct wal_state *state,
                              struct replica_base *base)
{
    const struct snapshot *newest = snapshots_newest(&replica->snapshots);
    if (newest && newest->index >= state->base_index &&
        replica_log_term(replica, state, newest->index) != newest->term)
        replica_reset_log(replica, state, newest);
    replica_repair_term(state);
    *base = (struct replica_base){.index = state->base_index, .term = state->base_term};
    if (newest && newest->index >= state->base_index)
        base->snapshot_index = newest->index;
    if (state->base_index == 0)
        return;
    const struct snapshot *oldest = replica_oldest_in_log(replica, state);
    if (!oldest) {
        base->snapshot_index = base->index;
        replica_miss_snapshots(replica, state);
        level_note_base(&replica->level, base->index, 0);
        return;
    }
    base->index = oldest->index;
    base->term = oldest->term;
    base->config_index = oldest->config_index;
    replica->group.members = oldest->members;
    cluster_time_note(&replica->time, oldest->stamp_ms);
    level_note_base(&replica->level, oldest->index, oldest->level);
}

/* Rule 4. */
static void replica_take_rescue_mark(struct replica *replica, struct replica_base *base)
{
    const char *folder = replica->process->paths.log;
    struct rescue_mark mark;
    int error = rescue_mark_load(&replica->process->paths, &mark);
    if (error == E_NOT_FOUND)
        return;
    if (error == 0 && mark.last.index > wal_last_index(replica->wal))
        error = E_CORRUPT;
    if (error != 0) {
        LOG_ERROR("log_refused", LOG_STR("reason", "the mark of a rescue node is unusable"),
                  LOG_STR("folder", folder), LOG_CAUSE(error, errno));
        replica_give_up(replica, error);
    }
    replica->group.is_rescue = true;
    cluster_time_stop(&replica->time, mark.last.index + 1, mark.time_ms, mark.date_shift_ms);
    LOG_INFO("rescue_opened", LOG_U64("before", mark.last.index + 1));
    if (base->index >= mark.last.index)
        return;
    replica->snapshots.is_wanted |= base->snapshot_index < mark.last.index;
    base->index = mark.last.index;
    base->term = mark.last.term;
    base->snapshot_index = MAX(base->snapshot_index, base->index);
    level_note(&replica->level, base->index, mark.level);
}

/* ---- the core ---- */

static void replica_open_snapshots(struct replica *replica, const struct wal_state *state)
{
    struct snapshots_options options = {.folder = replica->process->paths.snapshots,
                                        .log_folder = replica->process->paths.log,
                                        .log_bytes =
                                            replica->process->config.raft.snapshot_log_bytes};
    struct snapshot_list list = {0};
    replica_hook_snapshots(replica, &options.hooks);
    int error = opening_snapshots(replica->process, state->identity.cluster, &list);
    if (error != 0)
        replica_give_up(replica, error);
    snapshots_init(&replica->snapshots, &options, &list);
}

struct replica_loader {
    struct replica *replica;
    uint64_t snapshot_index;
    uint64_t next_index, term; /* term is the previous entry's */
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
        if (error != 0)
            return error;
        replica->group.members = loader->found;
        members_to_config(&replica->group.members, &config);
        entry.config = &config;
    } else if (from->kind == WAL_COMMAND) {
        int error = entry_stamp(from->payload, &stamp_ms);
        if (error != 0)
            return error;
        cluster_time_note(&replica->time, stamp_ms);
        level_note(&replica->level, from->index, entry_level(from->payload));
    }
    raft_load(replica->raft, from->index, &entry);
    records_note_entry(&replica->copies.records, from->index, from->kind == WAL_COMMAND);
    if (from->index > loader->snapshot_index)
        snapshots_note_log(&replica->snapshots, from);
    loader->term = from->term;
    loader->next_index = from->index + 1;
    return 0;
}

static bool replica_load_visit(const struct wal_entry *from, void *arg)
{
    struct replica_loader *loader = arg;
    loader->error = replica_load_entry(loader, from);
    if (loader->error != 0)
        LOG_ERROR("log_refused",
                  LOG_STR("reason", loader->error == E_VERSION
                                        ? "written by a newer release; install it again"
                                        : "unknown entry"),
                  LOG_U64("index", from->index), LOG_U64("term", from->term),
                  LOG_STR("error", error_text(loader->error)), LOG_STR("help", PROC_DIAGNOSE_HELP));
    return loader->error == 0;
}

static void replica_load_entries(struct replica *replica, const struct wal_state *state,
                                 const struct replica_base *base)
{
    struct replica_loader *loader = mem_alloc(sizeof(*loader));
    *loader = (struct replica_loader){.replica = replica,
                                      .snapshot_index = base->snapshot_index,
                                      .next_index = base->index + 1,
                                      .term = base->term,
                                      .max_term = state->term};
    int error = 0;
    while (loader->next_index <= state->last_index && error == 0) {
        error = wal_read(replica->wal, loader->next_index, REPLICA_LOAD_BYTES, replica_load_visit,
                         loader);
        error = error != 0 ? error : loader->error != 0 ? E_CORRUPT : 0;
        replica_on_progress(replica);
    }
    free(loader);
    if (error != 0)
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
        .reads = config->raft.reads == CONFIG_READS_READINDEX ? RAFT_READS_INDEX : RAFT_READS_LEASE,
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

void replica_start_core(struct replica *replica)
{
    struct raft_event start = {.kind = RAFT_EVENT_START};
    replica_step(replica, &start);
    wal_flush(replica->wal);
}

static void replica_make_cluster(struct replica *replica)
{
    char id[2 * WAL_CLUSTER_BYTES + 1];
    bool is_resumed = group_is_cluster(replica->unfounded);
    if (replica->marks.has[MARK_OLD_MAPS])
        replica_refuse_missing_log(replica->process);
    int error =
        members_of_self(&replica->group.members, replica->group.raft_id, replica->process->self);
    if (is_resumed)
        memcpy(replica->group.cluster, replica->unfounded, sizeof(replica->group.cluster));
    else
        token_random(replica->group.cluster, sizeof(replica->group.cluster));
    FAILPOINT("cluster_unnamed");
    error = error != 0 ? error : wal_set_cluster(replica->wal, replica->group.cluster, true);
    if (error != 0)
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
    replica_note_root_prefix(replica);
    raft_free(&replica->raft);
    replica_make_core(replica, &state, &base);
    peers_set_cluster(replica->peers, replica->group.cluster);
    replica_start_core(replica);
    worker_streams_set_lineage(&replica->streams, replica->group.cluster);
}

/* ---- the whole load ---- */

static void replica_note_identity(struct replica *replica, const struct wal_state *state)
{
    replica->group.raft_id = state->identity.raft_id;
    memcpy(replica->group.cluster, state->identity.cluster, sizeof(replica->group.cluster));
}

bool replica_load(struct replica *replica, struct wal_state *state)
{
    struct process *process = replica->process;
    const uint64_t begin_ns = clock_boot_ns();
    struct replica_base base;
    last_copy_guard(process, replica->board);
    int error = discard_finish(&process->paths);
    error = error != 0 ? error : damage_finish(&process->paths);
    error = error != 0 ? error : recovery_finish(&process->paths);
    error = error != 0 ? error : marks_read(&replica->marks, &process->paths);
    if (error != 0)
        replica_give_up(replica, error);
    if (replica->marks.has[MARK_RESTORING])
        replica_refuse_unfinished_restore(process);
    /* The mark is valid for one start only. */
    (void)marks_remove(&process->paths, MARK_RECOVERY_WANTED);
    if ((replica->marks.has[MARK_RECOVERY_WANTED] && process->found_anew) ||
        replica->marks.has[MARK_SEALED])
        replica_recover(replica);
    const bool was_repaired = replica_open_log(replica, state);
    replica_forget_founding(replica, state);
    replica_note_identity(replica, state);
    bool has_log = state->last_index > 0;
    replica_open_snapshots(replica, state);
    replica_check_end(replica, state);
    replica->snapshots.is_wanted |= was_repaired; /* the log continues from only one now */
    replica_open_history(replica);
    replica_find_base(replica, state, &base);
    replica_take_rescue_mark(replica, &base);
    if (!group_has_cluster(&replica->group) && process->config.node_count == 1)
        replica_make_cluster(replica);
    else if (group_has_cluster(&replica->group) && process->found)
        LOG_WARN("found_ignored", LOG_STR("reason", "this node already belongs to a cluster; "
                                                    "start it without --found"));
    if (group_has_cluster(&replica->group))
        replica_note_root_prefix(replica);
    replica_make_core(replica, state, &base);
    replica_load_entries(replica, state, &base);
    replica_note_start(replica, state);
    replica_expect_maps(replica, state);
    LOG_INFO("log_recovered", LOG_U64("last_index", state->last_index),
             LOG_U64("term", state->term), LOG_U64("torn_bytes", state->torn_bytes),
             LOG_U64("after_ms", (clock_boot_ns() - begin_ns) / NS_PER_MS));
    return has_log;
}
