/* fillers.c - knows where a state may end (I13).
 *
 * An entry may stand for several writes, and *fillers* before it keep an index free for each
 * (ipc/merged.h). A state that ended on a filler would get writes below its own index later. A
 * reader that had seen this index would then miss them.
 *
 * So neither the commit index nor the index that workers get ever stops on a filler. Announcements,
 * read indexes, snapshots and backups all derive from these two. The fillers are committed with
 * their entry. If that is lost, they are committed with the first entry of a later term, and remain
 * as a gap.
 */
#include "procs/raft/core/state.h"

/* Two other entries have no size: the first of a term, and a config at the leader that made it. */
static bool raft_fillers_has(const struct raft *raft, uint64_t index)
{
    const struct raft_log *log = &raft->log;
    return raft_log_bytes(log, index) == 0 &&
           raft_log_term(log, index - 1) == raft_log_term(log, index) &&
           raft_conf_as_of(raft, index)->index != index;
}

uint64_t raft_fillers_stop(const struct raft *raft, uint64_t reached, uint64_t index)
{
    while (index > reached && index > raft->log.base_index && raft_fillers_has(raft, index))
        index--;
    return index > reached ? index : reached;
}
