/* replica.c - starts the replica: loads it, connects its parts and opens its links. Also takes
 * the supervisor's requests. replica_state.h lists the other files. */
#include "procs/raft/replica.h"

#include "base/check.h"
#include "base/clock.h"
#include "procs/raft/replica_state.h"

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
    if (error != 0)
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
    error = worker_streams_open(&replica->streams, &streams);
    error = error != 0 ? error : gateways_open(&replica->gateways, &gateways, replica->loop);
    if (error != 0)
        replica_give_up(replica, error);
    if (replica->group.is_sealed)
        snapshots_want(&replica->snapshots);
    replica_activate(replica);
}

struct replica *replica_start(struct process *process, struct loop *loop, struct board *board,
                              uint64_t epoch)
{
    struct replica *replica = mem_alloc(sizeof(*replica));
    struct wal_state state;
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
    bool has_log = replica_load(replica, &state);
    replica_open_links(replica, &state, has_log);
    joining_begin(&replica->joining);
    return replica;
}

void replica_yield(struct replica *replica)
{
    replica->is_yielding = true;
    handover_begin(&replica->handover, false);
}

void replica_reload(struct replica *replica)
{
    (void)peers_reload(replica->peers, &replica->process->config);
    replica->members_are_new = true; /* relocation.h stores the new addresses */
    loop_run_again(replica->loop);
}

void replica_scrub(struct replica *replica)
{
    scrub_request(&replica->scrub);
}

void replica_stop(struct replica *replica)
{
    handover_begin(&replica->handover, true);
}
