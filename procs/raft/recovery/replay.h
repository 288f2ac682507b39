/* replay.h - turns a point of an archive into a backup, for insid --restore.
 *
 * Commands name indexes, so entries cannot move into the new cluster's log (recovery_log.h). The
 * temporary node applies them at their own indexes. The functions block, and log restore_refused
 * when they return an error.
 */
#ifndef INSI_RAFT_REPLAY_H
#define INSI_RAFT_REPLAY_H

#include "base/temporary/node.h"
#include "procs/process/process.h"
#include "procs/raft/history/rescue_archive.h"

struct replay { /* zeroed before first use */
    const struct process *process;
    struct rescue_archive source;
    struct temporary_node node;
    bool has_node;
    int fd; /* reads the backup */
};

/* Reads the archive's cluster. replay_close has to follow in any case. */
int replay_open(struct replay *replay, const struct process *process);
/* Sets source.before. */
int replay_find(struct replay *replay);
/* Sets fd. */
int replay_run(struct replay *replay);
/* Returns why that backup has ended early. */
const char *replay_explain(struct replay *replay);
void replay_close(struct replay *replay);

#endif
