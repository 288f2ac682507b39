/* marks.h - the files that tell a start what an earlier process has begun or found
 * (docs/internals/start.md).
 *
 *   1. A mark is present, absent, or unreadable. An unreadable one is logged with its path.
 *   2. If it could forbid serving or voting, the start fails.
 *   3. But log/sealed, log/halted and log/lost forbid both by being there. So a start does without
 *      their content, and a bad sector in log/lost does not prevent the rejoin (I12).
 *   4. Marks in log/ go away with their log, in the same step.
 *   5. damaged/log/next never replaces a log. So if the node has one, it need not be readable.
 *
 * Everything blocks, and logs its errors.
 */
#ifndef INSI_RAFT_MARKS_H
#define INSI_RAFT_MARKS_H

#include "base/buf.h"
#include "base/config/node_paths.h"
#include "base/os/path.h"
#include "procs/raft/wal/wal_format.h"

enum mark {
    MARK_DISCARD,   /* discard.h */
    MARK_SET_ASIDE, /* the old log is in damaged/, and the next one is still inside it */
    MARK_RECOVERED, /* recovery/recovery.h */
    MARK_SEALED,    /* seal.h */
    MARK_HALTED,    /* the node waits for the operator */
    MARK_LOST,      /* the log lacks entries, although it may open */
    MARK_COPY,      /* the mark of release 0.8.0 for an outdated disk */
    MARK_NEXT,      /* a rejoin has stored the new identity (damage.h) */
    MARK_OLD_MAPS,  /* this log is new, and the maps may still be those of an earlier one */
    MARK_RESCUE,    /* rescue_mark.h */
    MARK_REPLACED,  /* keeps an old member from serving while no node of the new cluster runs */
    MARK_RESTORING, /* recovery/restore_mark.h */
    MARK_RECOVERY_WANTED, /* recovery/survivors.h. Rule 2 applies to no mark from here on */
    MARK_RECOVERY_USED,   /* the same */
    MARK_EARLIER_LOSS,    /* MARK_LOST of the log that was set aside last */
    MARK_RESTORED_FROM    /* the backup that insid --restore has read */
};
#define MARKS (MARK_RESTORED_FROM + 1)

/* Why a log must not be opened. The marks store it as a sentence, so these words are a format. */
#define FINDING_TEXT_OUTDATED "an outdated disk"
#define FINDING_TEXT_ALONE FINDING_TEXT_OUTDATED " from when this node was the only voter"
#define FINDING_TEXT_FORGOTTEN ", but this node has acknowledged entry "
#define FINDING_TEXT_CONFLICT "a conflict"
#define FINDING_TEXT_BYTES 256

enum finding {
    FINDING_NONE,
    FINDING_UNREADABLE, /* rule 3 */
    FINDING_DAMAGE,     /* any other sentence */
    /* Only a peer can find the following ones. The node's own files agree with each other. */
    FINDING_FORGOTTEN, /* the leader remembers a later acknowledgement */
    FINDING_OUTDATED,
    FINDING_ALONE, /* outdated, and its log has no other voter */
    FINDING_CONFLICT
};

struct marks {
    bool has[MARKS];
    enum finding finding; /* the finding of the first present mark of MARK_HALTED to MARK_NEXT */
    enum finding loss, earlier_loss; /* the findings of MARK_LOST and MARK_EARLIER_LOSS */
    char text[FINDING_TEXT_BYTES];   /* the finding, or why marks_read has failed */
    /* The clusters that the marks name. Zeros: absent or unreadable. */
    uint8_t sealed_for[WAL_CLUSTER_BYTES], replaced_by[WAL_CLUSTER_BYTES];
    char recovery_used_for[2 * WAL_CLUSTER_BYTES + 1];
};

int marks_read(struct marks *out, const struct node_paths *paths); /* rule 2: E_IO, E_CORRUPT */
/* Checks one mark, and appends its content unless that is NULL. E_NOT_FOUND, E_IO with errno,
 * E_CORRUPT: it does not fit. */
int marks_find(const struct node_paths *paths, enum mark mark, struct buf *content);
/* E_IO. Only the first one syncs. */
int marks_write(const struct node_paths *paths, enum mark mark, struct slice content);
int marks_remove(const struct node_paths *paths, enum mark mark);
const char *marks_path(char out[PATH_JOIN_BYTES], const struct node_paths *paths, enum mark mark);
/* Whether a record of the log's end proves that the node has run with a log. */
bool marks_prove_log(const struct node_paths *paths);
/* Whether log/ is empty or missing in spite of that. */
bool marks_prove_missing_log(const struct node_paths *paths);
/* Logs that the node stops for this reason. */
void marks_report_missing_log(const struct node_paths *paths);
/* Whether a discard, a rejoin or a recovery has one step left, which the next start takes. */
bool marks_have_new_log(const struct marks *marks, const struct node_paths *paths);

bool finding_is_from_peer(enum finding finding);
bool finding_is_outdated(enum finding finding);

#endif
