/* history_store.h - links files into the history, trims it and drops it.
 *
 * A kill may interrupt each step. A snapshot is linked with its manifest last, and dropped with its
 * manifest first. Everything before the oldest whole snapshot is garbage, which any later update
 * deletes. A history is dropped by renaming it to log/history.dropped.
 *
 * The functions block, and log nothing. One thread at a time may use a store, except for
 * history_store_link_whole and `hurries`.
 */
#ifndef INSI_RAFT_HISTORY_STORE_H
#define INSI_RAFT_HISTORY_STORE_H

#include <stdatomic.h>

#include "procs/raft/history/history_folder.h"
#include "procs/raft/history/history_policy.h"
#include "procs/raft/snapshots/snapshot_store.h"

struct history_live {                /* the node's own snapshots */
    uint64_t indexes[SNAPSHOT_KEEP]; /* ascending */
    unsigned count;
    uint64_t stamp_ms;   /* stamp of the newest snapshot */
    bool follows_damage; /* so the newest is kept whole */
};

struct history_store {
    const struct node_paths *paths; /* borrowed for life */
    char folder[PATH_JOIN_BYTES], dropped[PATH_JOIN_BYTES];
    atomic_bool hurries; /* ends paced work early */
    bool has_garbage;
    const char *trimmed_for; /* the bound of size that has caused a trim; the caller clears it */

    /* The history as the last update has left it. */
    struct history_list list;
    uint64_t bytes, log_bytes;
    uint64_t oldest_ms, second_ms, newest_ms; /* stamps of whole snapshots */
    bool is_current;                          /* all of these, as long as the next three are */
    /* The range of the node's own segments, and its newest snapshot. */
    uint64_t first_sequence, last_sequence, newest_index;
};

void history_store_init(struct history_store *store, const struct node_paths *paths);
void history_store_fini(struct history_store *store);

/* Creates the folder if it is missing, links what is new, and trims for up to a second. facts has
 * the settings and the disk; now_ms is cluster time, or 0. E_TRUNCATED: the log has continued
 * without the history. E_CORRUPT: a manifest is unreadable. E_IO with errno. After an error, the
 * history must be dropped. */
int history_store_update(struct history_store *store, const struct history_live *live,
                         struct history_facts facts, uint64_t now_ms);
/* E_IO with errno. */
int history_store_link_whole(const struct history_store *store, uint64_t index);

/* Renames the history. E_NOT_FOUND: there is none. E_IO with errno. */
int history_store_drop(struct history_store *store);
/* Deletes what was dropped: all of it, or for up to a second with pauses. Returns whether more is
 * left that it can delete. */
bool history_store_free(struct history_store *store, bool is_urgent);

#endif
