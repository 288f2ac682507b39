/* chores.h - takes the backups of an archive, and prunes it. Either may take hours, so a child
 * process does one at a time, while the archiver keeps asking for entries.
 *
 * A backup is due if the archive is not whole, after a day (or keep_ms, if that is shorter), or
 * when the entries since the last one exceed both its size and 1 GiB. Errors are reported.
 */
#ifndef INSI_INSIC_ARCHIVE_CHORES_H
#define INSI_INSIC_ARCHIVE_CHORES_H

#include "insic/archive/store.h"
#include "insic/net/client.h"

struct archive_chores {
    /* Set by the caller, with everything else zeroed. */
    struct client *client;
    struct archive_store *store;
    uint64_t keep_ms;
    bool is_once;     /* one backup is enough */
    bool wants_prune; /* may be set again at any time */

    bool has_failed; /* any chore so far */
    pid_t child;     /* 0: none */
    bool is_pruning;
    uint64_t downloaded_index;          /* the index of a backup that waits for its name; 0: none */
    uint64_t backup_due_ms, gap_due_ms; /* boot time: no backup before, and none for a gap */
    uint64_t retry_ms;
};

/* Call it once the store is open, with the valid text of --keep. Warns if that may be meant as
 * months. If the archive then has a long past to lose, it raises keep_ms: nothing expires. */
void archive_chores_check_keep(struct archive_chores *chores, const char *keep);
/* Call it after each response of the cluster, with its date. Returns whether work remains. */
bool archive_chores_turn(struct archive_chores *chores, uint64_t date_ms);
/* Ends the child, and removes an unfinished backup, also that of an earlier archiver. */
void archive_chores_cancel(struct archive_chores *chores);

#endif
