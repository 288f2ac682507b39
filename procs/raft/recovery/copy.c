/* copy.c - see copy.h. */
#include "procs/raft/recovery/copy.h"

#include "base/log.h"
#include "procs/raft/recovery/damage.h"

#define COPY_MARK "copy"

static _Noreturn void copy_exit(struct process *process, const char *peer)
{
    LOG_ERROR("node_is_copy", LOG_STR("peer", peer),
              LOG_STR("reason", "the peer has met another running node with this node's name and "
                                "raft id; see 'A copy of a node' in the runbook"));
    process_exit(process, PROC_EXIT_STOP_NODE);
}

void copy_stop(struct process *process, const char *peer)
{
    (void)damage_mark(&process->paths, COPY_MARK, peer);
    copy_exit(process, peer);
}

void copy_stop_if_marked(struct process *process)
{
    char peer[DAMAGE_TEXT_BYTES];
    if (!damage_is_marked(&process->paths, COPY_MARK))
        return;
    damage_read_mark(&process->paths, COPY_MARK, peer);
    copy_exit(process, peer);
}
