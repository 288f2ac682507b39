/* seal.c - ends the log of a cluster that is about to be replaced. */
#include "procs/raft/start/seal.h"

#include <errno.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "procs/raft/members/recovery_id.h"
#include "procs/raft/start/marks.h"
#include "procs/raft/wal/members.h"

int seal_mark(const struct node_paths *paths, const uint8_t cluster[WAL_CLUSTER_BYTES],
              uint8_t successor[WAL_CLUSTER_BYTES])
{
    recovery_id_make(successor, cluster, clock_wall_ms() / 1000);
    return marks_write(paths, MARK_SEALED, slice_of(successor, WAL_CLUSTER_BYTES));
}

static void seal_write(struct wal *wal, const struct wal_state *state, struct slice config)
{
    uint64_t term = (state->term > state->last_term ? state->term : state->last_term) + 1;
    const struct wal_entry entry = {state->last_index + 1, term, WAL_CONFIG, config};
    FAILPOINT("seal_unwritten");
    wal_begin_write(wal, 1);
    wal_add_hard_state(wal, term, state->identity.raft_id);
    wal_add_entry(wal, &entry);
    wal_end_write(wal);
    LOG_INFO("log_sealed", LOG_U64("last_index", state->last_index));
}

int seal_append(const struct process *process, struct wal *wal, const struct wal_state *state)
{
    struct members *members = mem_alloc(sizeof(*members));
    struct buf config;
    buf_init(&config, MEMBERS_BYTES);
    int error = members_of_self(members, state->identity.raft_id, process->self);
    error = error != 0 ? error : members_encode(&config, members);
    if (error != 0)
        LOG_ERROR("anew_failed", LOG_STR("path", process->paths.log), LOG_CAUSE(error, errno));
    else
        seal_write(wal, state, buf_slice(&config));
    buf_fini(&config);
    free(members);
    return error;
}
