/* pull.h - asks the nodes for the entries that an archive needs next, and stores them.
 *
 * Each request repeats the archive's last entry. A cluster whose old disks were put back has the
 * same id and may have the same terms, so only the entry's bytes show that it is the same log.
 */
#ifndef INSI_INSIC_ARCHIVE_PULL_H
#define INSI_INSIC_ARCHIVE_PULL_H

#include "insic/archive/store.h"
#include "insic/net/client.h"

struct archive_pull {
    /* Set by the caller, with everything else zeroed. */
    struct client *client;
    struct archive_store *store;
    bool awaits_copy; /* report only what has been copied off-site */

    struct archive_head head; /* the head of the last response that was accepted */
    bool was_lower;           /* the last call has seen a commit index below the archive's end */
    unsigned cut_rounds;      /* calls in a row that have found only logs that begin too late */
    char problem[CLIENT_PROBLEM_BYTES];
};

/* Asks one node after the other, until one continues the archive. If none has the next entry, it
 * warns and skips to the present. Reports no errors, but describes them in `problem`:
 *
 *     E_PEER_DOWN   no node has served the request
 *     E_DENIED      the same, and one has refused the token
 *     E_FOREIGN     this cluster must not continue this archive
 *     E_IO          the store has failed; only errno describes that
 */
int archive_pull_next(struct archive_pull *pull);

/* Each request reports up to which date the archive is complete. This does only that, once. */
void archive_pull_report(const struct archive_pull *pull);

#endif
