/* level.h - the cluster's level: reads it from the log, raises it at the leader, and keeps out
 * nodes that do not know it (docs/internals/architecture.md).
 *
 *   1. An entry raises the level (ipc/entry.h). The log is at the new level from that entry on. The
 *      cluster is at it when the entry is committed. Snapshots store the level of their state.
 *   2. The leader proposes to raise the level to the lowest one that its members know, when it
 *      begins to lead and then once a second. A member that is not connected counts as
 *      INSI_LOWEST_LEVEL, because it may come back with any release that peers accept. The leader
 *      also counts connected nodes that belong to no cluster: they are about to join, and a higher
 *      level would keep them out.
 *   3. Nodes disconnect peers that do not know the cluster's level (peers_set_level). The leader
 *      also disconnects peers that do not know the level that its log will raise the cluster to.
 *   4. If the log was cut and its snapshot is lost, the level is not known until a worker reports
 *      that of its state. The same holds for a snapshot of level 0, because releases up to 1.0.0
 *      wrote 0 after such a loss. A leader does not wait, because workers ignore a needless raise.
 *
 * Everything in the options is borrowed for life.
 */
#ifndef INSI_RAFT_LEVEL_H
#define INSI_RAFT_LEVEL_H

#include "base/buf.h"
#include "base/version.h"
#include "ipc/loop.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peers.h"
#include "shm/pages/board.h"

struct level_options {
    const struct group *group;
    struct peers *peers;
    struct board *board;
    struct loop *loop;
    /* Proposes a borrowed entry. It may be dropped: this module proposes it again. */
    void (*propose)(void *arg, struct slice entry);
    void *arg;
};

struct level { /* zeroed before first use */
    struct level_options options;
    struct loop_timer timer;            /* runs while the leader's last check is recent */
    uint64_t raised_at[INSI_LEVEL + 1]; /* where each level began; 0: the log is not at it */
    uint32_t known;                     /* the cluster's level */
    uint32_t logged_level;              /* the last proposed level that was logged */
    bool awaits_state;                  /* rule 4: the cluster may be above `known` */
    uint64_t state_index; /* index of the state that has ended this wait; it is committed */
};

/* ---- rules 1 and 4: every change of the log, from its loading on ---- */

/* The log now begins after this index, with a snapshot of this level. 0: the snapshot is lost, or
 * does not prove a level. */
void level_note_base(struct level *level, uint64_t index, uint32_t at);
/* The log continues a worker's state, which has this level. E_VERSION: that level is needed, and
 * this release does not know it. */
int level_note_state(struct level *level, uint64_t index, uint64_t at);
/* The log is at least at this level from this index on. Most entries have level 0. */
void level_note(struct level *level, uint64_t index, uint32_t to);
/* The log now ends here. */
void level_note_end(struct level *level, uint64_t last_index);
uint32_t level_at(const struct level *level, uint64_t index);

/* ---- rules 2 and 3 ---- */

/* has_log: without a log, the level on the board may belong to another cluster. */
void level_start(struct level *level, const struct level_options *options, bool has_log);
/* At the end of each turn, before entries are sent anywhere. */
void level_turn(struct level *level, uint64_t commit_index);
/* The leader, the members or their releases may have changed. The next turn checks them. */
void level_recheck(struct level *level);

#endif
