/* relocation.h - keeps a copy of a whole cluster from dialing the original.
 *
 * A copy's log lists the members at the original's addresses. A node is *relocated* if its
 * configuration has no raft address in common with that list, nor with the configuration of its
 * last run. The list's addresses are *former* ones from then on, and are not dialed. The exception
 * is a node for which the configuration has only a binding to all addresses.
 *
 * Nodes that move one by one are not relocated, however outdated their files are. Nodes that all
 * move at once are, and find each other by their files. A file that a node has reloaded counts as
 * that of its last run.
 *
 * The file "addresses" in the node's folder has a line "configured ADDRESS" for each node of the
 * last run's configuration, and a line "former ADDRESS" for each former one.
 */
#ifndef INSI_RAFT_RELOCATION_H
#define INSI_RAFT_RELOCATION_H

#include "procs/process/process.h"
#include "procs/raft/wal/members.h"

struct relocation {
    const struct process *process; /* borrowed for life */
    /* The last run's configuration, or an earlier list, shows that this node is not relocated. */
    bool is_familiar;
    struct buf former; /* the "former" lines of the file */
    struct buf stored; /* the whole file, as it is on the disk */
};

/* Reads the file. Without it, only the log can confirm the configuration. */
void relocation_init(struct relocation *relocation, const struct process *process);

/* For each new list of members, and after a reload: empties the former addresses in it. Blocks if
 * the file changes. */
void relocation_filter(struct relocation *relocation, struct members *members);

/* For a member at a former address: its addresses in the configuration. False for all others. */
bool relocation_correct(const struct relocation *relocation, const struct member *member,
                        struct member *out);

#endif
